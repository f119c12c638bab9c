package mysql

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// origin is a column of the captured table, as the server's dictionary or its log has it.
type origin struct {
	name     string
	typ      string // "int", "decimal", "text" for all sizes of it, "geometry" for all shapes
	size     int    // of a decimal its digits, of others what stands in (): bits, bytes, digits behind the second
	scale    int
	unsigned bool
	charset  string
	values   []string // of an enum or set
	virtual  bool     // it is computed whenever it is read
	hidden   bool     // SELECT * leaves it out
}

// parseType reads a type as information_schema has it in COLUMN_TYPE.
func parseType(text string) (o origin) {
	o.typ, _, _ = strings.Cut(text, "(")
	o.typ, _, _ = strings.Cut(o.typ, " ")
	o.unsigned = strings.Contains(text, " unsigned")
	switch o.typ {
	case "enum", "set":
		for t := (&tokens{rest: text[len(o.typ):]}); !t.peek().end(); {
			if v := t.next(); v.isText() {
				o.values = append(o.values, v.text)
			}
		}
		return o
	case "tinytext", "mediumtext", "longtext":
		o.typ = "text"
	case "tinyblob", "mediumblob", "longblob":
		o.typ = "blob"
	case "point", "linestring", "polygon", "multipoint", "multilinestring", "multipolygon", "geometrycollection", "geomcollection":
		o.typ = "geometry"
	}
	if _, numbers, ok := strings.Cut(text, "("); ok {
		numbers, _, _ = strings.Cut(numbers, ")")
		size, scale, _ := strings.Cut(numbers, ",")
		o.size, _ = strconv.Atoi(size) // the server's
		o.scale, _ = strconv.Atoi(scale)
	}
	return o
}

// field is the column that holds all values. Names are written in lower case, so that they need no quotes here: there they mean the same in any case.
func (o *origin) field() record.Field {
	f := record.Field{Name: strings.ToLower(o.name), Type: record.Text}
	typ := ""
	switch o.typ {
	case "tinyint", "year":
		typ = "smallint"
	case "smallint":
		typ = map[bool]string{false: "smallint", true: "integer"}[o.unsigned]
	case "mediumint":
		typ = "integer"
	case "int":
		typ = map[bool]string{false: "integer", true: "bigint"}[o.unsigned]
	case "bigint":
		typ = map[bool]string{false: "bigint", true: "numeric(20,0)"}[o.unsigned]
	case "decimal":
		typ = fmt.Sprintf("numeric(%d,%d)", o.size, o.scale)
	case "bit":
		switch {
		case o.size <= 1:
			typ = "boolean"
		case o.size < 64:
			typ = "bigint"
		default:
			typ = "numeric(20,0)"
		}
	case "float":
		typ = "real"
	case "double":
		typ = "double precision"
	case "datetime":
		typ = "timestamp"
	case "timestamp":
		typ = "timestamptz"
	case "time": // from -838 hours to 838
		typ = "interval"
	case "date", "uuid":
		typ = o.typ
	case "json":
		typ = "jsonb"
	case "binary", "varbinary", "blob", "geometry", "vector":
		typ = "bytea"
	}
	if d, ok := record.ParseDeclared(typ); ok && d.Kind != record.DeclaredNothing {
		f.Type, f.Declared = d.Kind.Type(), d
	} else if t, ok := record.ParseType(typ); ok {
		f.Type = t
	}
	return f
}

// read tells whether a column of ours reads the values of this one.
func (o *origin) read(f record.Field) bool {
	from := o.field()
	number := func(t record.Type) bool { return t == record.BigInt || t == record.Double || t == record.Numeric }
	switch {
	case f.Type == record.Numeric && from.Type == record.Numeric && f.Declared.Kind == record.DeclaredNumeric:
		return f.Declared.Scale >= from.Declared.Scale // else digits would go
	case f.Type == from.Type, f.Type == record.Text:
		return true
	case f.Type == record.Boolean:
		return from.Type == record.BigInt
	case f.Type == record.BigInt: // what is too large for it becomes a dead letter
		return from.Type == record.Boolean || from.Type == record.Numeric && from.Declared.Scale == 0
	case number(f.Type):
		return number(from.Type) || from.Type == record.Boolean
	case f.Type == record.UUID:
		return from.Type == record.Text || from.Type == record.Bytea
	case f.Type == record.JSONB || f.Type.IsNetwork():
		return from.Type == record.Text
	case f.Type == record.Time:
		return from.Type == record.IntervalT
	}
	return f.Type.IsInstant() && (from.Type.IsInstant() || from.Type == record.Date)
}

// captured is a table whose changes are read.
type captured struct {
	schema, name string
	columns      []origin
	keys         [][]string // of the indexes that tell all rows apart, the primary key first
}

func (t *captured) sql() string { return quote(t.schema) + "." + quote(t.name) }

// column finds a column by its name in any case.
func (t *captured) column(name string) *origin { return originNamed(t.columns, name) }

func originNamed(columns []origin, name string) *origin {
	i := slices.IndexFunc(columns, func(o origin) bool { return strings.EqualFold(o.name, name) })
	if i < 0 {
		return nil
	}
	return &columns[i]
}

var checksJSON = regexp.MustCompile("^json_valid\\(`(.*)`\\)$")

// capture looks a table up that the source reads; nil: there is none, or the user has no right on it.
func (c *conn) capture(ctx context.Context, schema, name string, mariadb bool) (*captured, error) {
	found, err := c.lookUp(ctx, schema, name)
	if err != nil || found == nil {
		return nil, err
	}
	t := &captured{schema: found.schema, name: found.name}
	rows, err := c.query(ctx, `SELECT COLUMN_NAME, COLUMN_TYPE, COALESCE(CHARACTER_SET_NAME, ''), EXTRA FROM information_schema.COLUMNS
WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION`, t.schema, t.name)
	if err != nil {
		return nil, explain(err, "the columns of %s can't be looked up", t.sql())
	}
	for _, r := range rows {
		o := parseType(r[1])
		extra := strings.ToUpper(r[3])
		o.name, o.charset, o.virtual, o.hidden = r[0], r[2], strings.Contains(extra, "VIRTUAL"), strings.Contains(extra, "INVISIBLE")
		t.columns = append(t.columns, o)
	}
	if mariadb { // its JSON is a text with a check
		if rows, err = c.query(ctx, "SELECT CHECK_CLAUSE FROM information_schema.CHECK_CONSTRAINTS WHERE CONSTRAINT_SCHEMA = ? AND TABLE_NAME = ?", t.schema, t.name); err != nil {
			return nil, explain(err, "the constraints of %s can't be looked up", t.sql())
		}
		for _, r := range rows {
			if m := checksJSON.FindStringSubmatch(r[0]); m != nil && t.column(m[1]) != nil {
				t.column(m[1]).typ = "json"
			}
		}
	}
	rows, err = c.query(ctx, `SELECT INDEX_NAME, COALESCE(COLUMN_NAME, ''), NULLABLE = 'YES' FROM information_schema.STATISTICS
WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND NON_UNIQUE = 0 ORDER BY INDEX_NAME <> 'PRIMARY', INDEX_NAME, SEQ_IN_INDEX`, t.schema, t.name)
	if err != nil {
		return nil, explain(err, "the indexes of %s can't be looked up", t.sql())
	}
	for i, last := 0, ""; i < len(rows); i++ {
		if rows[i][0] != last {
			last = rows[i][0]
			t.keys = append(t.keys, nil)
		}
		key := &t.keys[len(t.keys)-1]
		if *key = append(*key, rows[i][1]); rows[i][1] == "" || rows[i][2] == "1" { // an expression, or it may be NULL
			*key = append(*key, "")
		}
	}
	t.keys = slices.DeleteFunc(t.keys, func(key []string) bool { return slices.Contains(key, "") })
	return t, nil
}

// keyOf returns the columns of an index that tells rows apart by exactly these, in its order; nil: there is none.
func (t *captured) keyOf(names []string) []string {
	for _, key := range t.keys {
		if len(key) == len(names) && !slices.ContainsFunc(key, func(k string) bool {
			return !slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, k) })
		}) {
			return key
		}
	}
	return nil
}

// cascades tells whether a table has a foreign key that deletes or changes its rows when another table's are.
func (c *conn) cascades(ctx context.Context, t *captured) (bool, error) {
	rows, err := c.query(ctx, `SELECT 1 FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_SCHEMA = ? AND TABLE_NAME = ?
AND (DELETE_RULE IN ('CASCADE', 'SET NULL', 'SET DEFAULT') OR UPDATE_RULE IN ('CASCADE', 'SET NULL', 'SET DEFAULT')) LIMIT 1`, t.schema, t.name)
	return len(rows) > 0, explain(err, "the foreign keys of %s can't be looked up", t.sql())
}
