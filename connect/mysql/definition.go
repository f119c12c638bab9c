package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	logged "github.com/go-mysql-org/go-mysql/mysql"
)

// definition is what a capture has to know about an upstream table to decode its row events. It is stored in the table's state, because by default the binary
// log has neither the names of columns nor their labels and character sets.
type definition struct {
	Columns []origin   `json:"columns"`
	Keys    [][]string `json:"keys"` // unique indexes over NOT NULL columns, the primary key first
	Engine  string     `json:"engine"`
	Parents []parent   `json:"parents,omitempty"`
}

// ordinal returns the index of a column, or -1. The receiver may be nil.
func (d *definition) ordinal(name string) int {
	if d == nil {
		return -1
	}
	return slices.IndexFunc(d.Columns, func(o origin) bool { return strings.EqualFold(o.Name, name) })
}

func (d *definition) column(name string) *origin {
	if i := d.ordinal(name); i >= 0 {
		return &d.Columns[i]
	}
	return nil
}

// index returns the unique index that has exactly the given columns, or nil.
func (d *definition) index(columns []string) []string {
	for _, key := range d.Keys {
		if len(key) == len(columns) && !slices.ContainsFunc(key, func(k string) bool { return !containsFold(columns, k) }) {
			return key
		}
	}
	return nil
}

// isDefault reports whether a table that declares no columns gets this column.
func (d *definition) isDefault(o *origin) bool {
	return !o.Virtual && (!o.Invisible || len(d.Keys) > 0 && containsFold(d.Keys[0], o.Name))
}

// errLocked means that another session holds a lock on the table. The operation is retried later.
var errLocked = errors.New("the table is locked")

// missingTableError means that the upstream table does not exist.
type missingTableError struct{ error }

func (e *missingTableError) Unwrap() error { return e.error }

func isLockTimeout(err error) bool {
	return codeOf(err) == logged.ER_LOCK_WAIT_TIMEOUT || codeOf(err) == logged.ER_LOCK_DEADLOCK
}

// define reads a table's definition, and returns the place in the log at which the definition is valid. The place is also returned with an error that concerns
// only this table.
func (s *server) define(ctx context.Context, name tableName) (*definition, coordinates, error) {
	// The transaction holds a shared metadata lock for a few milliseconds, so no DDL on the table can finish between these queries.
	if _, err := s.run(ctx, "START TRANSACTION READ ONLY"); err != nil {
		return nil, coordinates{}, explain(err, "cannot start a transaction")
	}
	d, err := s.readDefinition(ctx, name)
	end, endErr := s.logEnd(ctx, name.Database)
	if _, commitErr := s.run(ctx, "COMMIT"); commitErr != nil {
		return nil, end, explain(commitErr, "cannot read the definition of table %s", name)
	}
	switch {
	case endErr != nil:
		return nil, end, endErr
	case isLockTimeout(err):
		return nil, end, errLocked
	}
	return d, end, explain(err, "cannot read the definition of table %s", name)
}

func (s *server) readDefinition(ctx context.Context, name tableName) (*definition, error) {
	if _, err := s.query(ctx, "SELECT * FROM "+name.String()+" LIMIT 0"); err != nil {
		return nil, s.explainUnreadable(ctx, name, err)
	}
	rows, err := s.query(ctx, "SELECT TABLE_TYPE, COALESCE(ENGINE, '') FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?", name.Database, name.Table)
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, wrong("name a table of a user database", "%s cannot be captured", name)
	}
	d := &definition{Engine: rows[0][1]}
	switch kind := rows[0][0]; {
	case kind == "SYSTEM VERSIONED":
		return nil, wrong(fmt.Sprintf("run ALTER TABLE %s DROP SYSTEM VERSIONING, or capture another table", name),
			"table %s is system-versioned, and the binary log mixes its history with its current rows", name)
	case kind != "BASE TABLE":
		return nil, wrong("name a table", "%s is a %s", name, strings.ToLower(kind))
	case containsFold([]string{"BLACKHOLE", "FEDERATED", "MRG_MyISAM", "CONNECT", "SPIDER"}, d.Engine):
		return nil, wrong("capture the table that stores the rows", "table %s uses the engine %s, so the binary log does not describe its rows", name, d.Engine)
	}
	if d.Columns, err = s.readColumns(ctx, name); err != nil {
		return nil, err
	}
	if d.Keys, err = s.readKeys(ctx, name); err != nil {
		return nil, err
	}
	ddl, err := s.showCreate(ctx, name)
	if err != nil {
		return nil, err
	}
	for t := ddl; s.mariadb && t.find("CHECK", "(", "JSON_VALID", "("); {
		if o := d.column(t.next().text); o != nil && o.Type == "text" && t.skip(")", ")") {
			o.Type = "json"
		}
	}
	if s.settings["innodb_native_foreign_keys"] != "OFF" { // since MySQL 9.6, cascades are logged by default
		d.Parents, err = s.readParents(ctx, name, ddl)
	}
	return d, err
}

// showCreate returns a table's CREATE statement. MariaDB hides constraints in information_schema from a user who has only SELECT.
func (s *server) showCreate(ctx context.Context, name tableName) (tokens, error) {
	rows, err := s.query(ctx, "SHOW CREATE TABLE "+name.String())
	if err != nil {
		return tokens{}, err
	}
	return tokens{rest: rows[0][1]}, nil
}

func (s *server) readColumns(ctx context.Context, name tableName) (columns []origin, err error) {
	rows, err := s.query(ctx, `SELECT COLUMN_NAME, COLUMN_TYPE, CHARACTER_SET_NAME, COLLATION_NAME, IS_NULLABLE, GENERATION_EXPRESSION, UPPER(EXTRA)
FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION`, name.Database, name.Table)
	for _, r := range rows {
		o := parseType(r[1])
		o.Name, o.Charset, o.Collation, o.Nullable = r[0], r[2], r[3], r[4] == "YES"
		if strings.Contains(r[6], "STORED") {
			o.Expression = strings.ToValidUTF8(r[5], "?")
		}
		o.Virtual, o.Invisible, o.Serial = strings.Contains(r[6], "VIRTUAL"), strings.Contains(r[6], "INVISIBLE"), strings.Contains(r[6], "AUTO_INCREMENT")
		for i, label := range o.Labels {
			o.Labels[i] = strings.ToValidUTF8(label, "?")
		}
		switch {
		case o.Labels != nil:
		case strings.Contains(r[1], "COMPRESSED"):
			return nil, wrong("remove the COMPRESSED attribute from the column", "column %s of table %s is compressed, which is not supported", quote(o.Name), name)
		case strings.Contains(r[1], "/*") && o.isTemporal() && (o.Size > 0 || o.Type == "time"):
			return nil, wrong(fmt.Sprintf("run ALTER TABLE %s FORCE", name), "column %s of table %s has an obsolete storage format", quote(o.Name), name)
		}
		columns = append(columns, o)
	}
	return columns, err
}

func (s *server) readKeys(ctx context.Context, name tableName) (keys [][]string, err error) {
	rows, err := s.query(ctx, `SELECT INDEX_NAME, COLUMN_NAME, NULLABLE FROM information_schema.STATISTICS
WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND NON_UNIQUE = 0 ORDER BY INDEX_NAME <> 'PRIMARY', INDEX_NAME, SEQ_IN_INDEX`, name.Database, name.Table)
	for i, r := range rows {
		if i == 0 || r[0] != rows[i-1][0] {
			keys = append(keys, nil)
		}
		if r[2] == "YES" {
			r[1] = "" // like an expression, a nullable column does not identify a row
		}
		keys[len(keys)-1] = append(keys[len(keys)-1], r[1])
	}
	return slices.DeleteFunc(keys, func(key []string) bool { return slices.Contains(key, "") }), err
}

// explainUnreadable adds the remedy to the error of a SELECT on a table.
func (s *server) explainUnreadable(ctx context.Context, name tableName, err error) error {
	switch codeOf(err) {
	case logged.ER_TABLEACCESS_DENIED_ERROR, logged.ER_COLUMNACCESS_DENIED_ERROR, logged.ER_DBACCESS_DENIED_ERROR:
		return wrong(fmt.Sprintf("run GRANT SELECT ON %s TO %s", name, s.user(ctx)), "the user may not read table %s", name)
	case logged.ER_NO_SUCH_TABLE, logged.ER_BAD_DB_ERROR:
		hint := "create it upstream, or correct the name"
		alike, _ := s.query(ctx, "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND LOWER(TABLE_NAME) = LOWER(?)", name.Database, name.Table)
		if len(alike) > 0 { // a failed query only loses the suggestion
			hint = "did you mean " + quote(alike[0][0]) + "? Table names are case-sensitive on this server"
		}
		return &missingTableError{wrong(hint, "table %s does not exist", name)}
	}
	return err
}
