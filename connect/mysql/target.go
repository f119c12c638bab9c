package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// column is one of a table's.
type column struct {
	name, typ string // type as information_schema has it in DATA_TYPE
	must      bool   // it must have a value, and has no default
	generated bool
}

type table struct {
	schema, name string
	engine       string
	transactions bool // the engine has them
	columns      []column
	others       bool // there is a unique index besides that of the sink's key
}

func (t *table) sql() string { return quote(t.schema) + "." + quote(t.name) }

func (t *table) column(name string) *column {
	i := slices.IndexFunc(t.columns, func(c column) bool { return strings.EqualFold(c.name, name) })
	if i < 0 {
		return nil
	}
	return &t.columns[i]
}

func wrong(hint, format string, args ...any) error {
	return &connect.OptionError{Option: "table", Message: fmt.Sprintf(format, args...), Hint: hint}
}

// parseTable reads orders, shop.orders, or names in `...`.
func parseTable(text string) (schema, name string, err error) {
	var parts []string
	for rest := text; rest != ""; {
		end := strings.IndexByte(rest, '.')
		if rest[0] == '`' {
			if end = strings.IndexByte(rest[1:], '`'); end < 0 {
				break
			}
			parts, rest = append(parts, rest[1:end+1]), rest[end+2:]
		} else if end < 0 {
			parts, rest = append(parts, rest), ""
		} else {
			parts, rest = append(parts, rest[:end]), rest[end:]
		}
		if rest != "" && (rest[0] != '.' || len(rest) == 1) {
			parts = nil
			break
		}
		rest = strings.TrimPrefix(rest, ".")
	}
	if len(parts) == 0 || len(parts) > 2 || slices.Contains(parts, "") {
		return "", "", wrong("write 'orders', 'shop.orders' or '`odd.name`'", "option table: %q is no name of a table", text)
	}
	if len(parts) == 2 {
		schema = parts[0]
	}
	return schema, parts[len(parts)-1], nil
}

// lookUp finds a table without its columns; nil: there is none that the user may use. A view is refused.
func (c *conn) lookUp(ctx context.Context, schema, name string) (*table, error) {
	found, err := c.query(ctx, `SELECT t.TABLE_SCHEMA, t.TABLE_NAME, t.TABLE_TYPE, COALESCE(e.TRANSACTIONS, ''), COALESCE(t.ENGINE, '') FROM information_schema.TABLES t
LEFT JOIN information_schema.ENGINES e ON e.ENGINE = t.ENGINE WHERE t.TABLE_SCHEMA = COALESCE(NULLIF(?, ''), DATABASE()) AND t.TABLE_NAME = ?`, schema, name)
	if err != nil || len(found) == 0 {
		return nil, explain(err, "the table %s can't be looked up", quote(name))
	}
	t := &table{schema: found[0][0], name: found[0][1], transactions: found[0][3] == "YES", engine: found[0][4]}
	if strings.Contains(found[0][2], "VIEW") {
		return nil, wrong("name a table", "%s is a view", t.sql())
	}
	return t, nil
}

// findTable returns a table; nil: there is none. The schema is that of the connection where none is given.
func (c *conn) findTable(ctx context.Context, schema, name string) (*table, error) {
	t, err := c.lookUp(ctx, schema, name)
	if t == nil || err != nil {
		return nil, err
	}
	if !t.transactions {
		return nil, wrong("ALTER TABLE "+t.sql()+" ENGINE = InnoDB", "table %s has the engine %s, which has no transactions", t.sql(), t.engine)
	}
	rows, err := c.query(ctx, `SELECT COLUMN_NAME, DATA_TYPE, IS_NULLABLE = 'NO' AND COLUMN_DEFAULT IS NULL AND EXTRA NOT LIKE '%auto_increment%', EXTRA LIKE '%GENERATED%' AND EXTRA NOT LIKE '%DEFAULT_GENERATED%'
FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION`, t.schema, t.name)
	for _, r := range rows {
		t.columns = append(t.columns, column{r[0], r[1], r[2] == "1" && r[3] != "1", r[3] == "1"})
	}
	return t, explain(err, "the columns of %s can't be looked up", t.sql())
}

// fits refuses what the view has and the table lacks, and the other way round.
func (t *table) fits(columns record.Schema) error {
	for _, f := range columns {
		switch c := t.column(f.Name); {
		case c == nil:
			return wrong(fmt.Sprintf("ALTER TABLE %s ADD %s %s", t.sql(), quote(f.Name), typeOf(f, false)), "table %s has no column %s", t.sql(), quote(f.Name))
		case c.generated:
			return wrong("leave it out of what the sink reads", "column %s of table %s is generated, so it can't be written", quote(f.Name), t.sql())
		case !c.takes(f.Type):
			return wrong("cast it in the view, or change the table", "column %s of table %s is of type %s, which can't take %s", quote(f.Name), t.sql(), c.typ, f.TypeName())
		}
	}
	for _, c := range t.columns {
		if c.must && !slices.ContainsFunc(columns, func(f record.Field) bool { return strings.EqualFold(f.Name, c.name) }) {
			return wrong("give it a DEFAULT, or add it to the view", "column %s of table %s must not be NULL, has no default, and what the sink reads lacks it", quote(c.name), t.sql())
		}
	}
	return nil
}

// The kinds of columns, by their types.
var (
	numbers  = []string{"tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double", "bit"}
	times    = []string{"datetime", "timestamp", "date"}
	binaries = []string{"binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob"}
)

func (c *column) takes(t record.Type) bool {
	number, instant, raw := slices.Contains(numbers, c.typ), slices.Contains(times, c.typ), slices.Contains(binaries, c.typ)
	switch t {
	case record.Boolean, record.BigInt, record.Double, record.Numeric:
		return !instant && c.typ != "time"
	case record.TimestampTZ, record.Timestamp, record.Date:
		return !number && c.typ != "time" && c.typ != "year"
	case record.Bytea:
		return raw
	case record.Text:
		return true
	case record.Time:
		return !number && !instant
	}
	return !number && !instant && c.typ != "time"
}

// typeOf is the type of the column that holds a view's column. One of a key has a length, as an index needs one, and tells all texts apart.
func typeOf(f record.Field, key bool) string {
	d := f.Declared
	if f.Type.IsArray() || f.Type == record.Row || f.Type == record.JSONB {
		return "JSON"
	}
	switch f.Type {
	case record.Boolean:
		return "BOOLEAN"
	case record.BigInt:
		return map[record.DeclaredKind]string{record.DeclaredInteger: "INT", record.DeclaredSmallint: "SMALLINT", record.DeclaredNothing: "BIGINT"}[d.Kind]
	case record.Double:
		return "DOUBLE"
	case record.Numeric:
		if d.Kind == record.DeclaredNumeric && d.Size <= 65 && d.Scale >= 0 && d.Scale <= min(30, d.Size) {
			return fmt.Sprintf("DECIMAL(%d,%d)", d.Size, d.Scale)
		}
		return "DECIMAL(65,30)"
	case record.TimestampTZ, record.Timestamp:
		return "DATETIME(6)"
	case record.Date:
		return "DATE"
	case record.Time:
		return "TIME(6)"
	case record.UUID:
		return "CHAR(36)"
	case record.IntervalT:
		return "VARCHAR(100)"
	case record.Bytea:
		if key {
			return "VARBINARY(255)"
		}
		return "LONGBLOB"
	}
	if key {
		return "VARCHAR(255)"
	}
	return "LONGTEXT"
}

// uniqueKey refuses a table without a unique index over exactly these columns, and notes whether there are others.
func (c *conn) uniqueKey(ctx context.Context, t *table, key []string) error {
	rows, err := c.query(ctx, `SELECT INDEX_NAME, COALESCE(COLUMN_NAME, ''), SUB_PART IS NULL FROM information_schema.STATISTICS
WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND NON_UNIQUE = 0`, t.schema, t.name)
	if err != nil {
		return explain(err, "the indexes of %s can't be looked up", t.sql())
	}
	indexes := map[string][]string{}
	for _, r := range rows {
		name := strings.ToLower(r[1])
		if r[2] != "1" { // a part of it
			name = ""
		}
		indexes[r[0]] = append(indexes[r[0]], name)
	}
	found := false
	for _, has := range indexes {
		if len(has) == len(key) && !slices.ContainsFunc(key, func(k string) bool { return !slices.Contains(has, strings.ToLower(k)) }) {
			found = true
		} else {
			t.others = true
		}
	}
	if found {
		return nil
	}
	return wrong(fmt.Sprintf("ALTER TABLE %s ADD UNIQUE (%s), or name others with the option key", t.sql(), quoteAll(key)),
		"table %s: no primary key or unique index has exactly the columns of the sink's key, (%s)", t.sql(), quoteAll(key))
}

// createTable makes the table that a view fits into. Its texts are told apart by their bytes, as the view does.
func (c *conn) createTable(ctx context.Context, schema, name string, columns record.Schema, key []string) error {
	where := quote(name)
	if schema != "" {
		where = quote(schema) + "." + where
	}
	var parts []string
	for _, f := range columns {
		parts = append(parts, quote(f.Name)+" "+typeOf(f, slices.Contains(key, f.Name)))
	}
	if len(key) > 0 {
		parts = append(parts, "UNIQUE ("+quoteAll(key)+")")
	}
	_, err := c.run(ctx, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (%s) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", where, strings.Join(parts, ", ")))
	return explain(err, "the table %s can't be created", where)
}
