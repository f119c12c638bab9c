package mysql

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"

	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/internal/fault"
)

// relation is how the log tells the table's rows.
type relation struct {
	id    uint64 // in the events that follow; 0: none do
	text  []byte // of the event that told the table's columns
	cells []*cell
	at    []int // where in the log's rows they are; -1: nowhere
	named bool  // the log names the columns. Else they are taken as they are in the server's dictionary
	used  bool  // rows were read so
}

// row returns a row's values by the stream's columns; only: just these.
func (r *relation) row(values []any, only []int) [][]byte {
	out := make([][]byte, len(r.at))
	for i, at := range r.at {
		if at >= 0 && at < len(values) && values[at] != nil && (only == nil || slices.Contains(only, i)) {
			out[i] = r.cells[i].text(r.cells[i].logged(values[at]))
		}
	}
	return out
}

// lacks tells whether one of the columns that an event leaves out is the stream's.
func (r *relation) lacks(skipped []int) bool {
	return slices.ContainsFunc(skipped, func(at int) bool { return slices.Contains(r.at, at) })
}

// tableMap takes what comes before changes of rows: of which table they are, and what its columns are like.
func (f *follower) tableMap(ctx context.Context, raw []byte) error {
	body := raw[replication.EventHeaderSize:]
	id, schema, table, ok := tableOf(body)
	if !ok {
		return fault.New(fault.Corrupted, "an event of the log can't be read")
	}
	if !f.ours(schema, table) {
		if f.rel != nil && f.rel.id == id { // after the server was started anew, ids come again
			f.rel.id = 0
		}
		return nil
	}
	e, err := f.log.parser.Parse(raw)
	if err != nil {
		return fault.Wrap(fault.Internal, err, "the columns of a change can't be read")
	}
	if f.rel == nil || !bytes.Equal(f.rel.text, body[6:]) {
		if f.rel, err = f.relate(ctx, e.Event.(*replication.TableMapEvent)); err != nil {
			return err
		}
		f.rel.text = bytes.Clone(body[6:])
	}
	f.rel.id = id
	return nil
}

// relate finds the stream's columns in the log's.
func (f *follower) relate(ctx context.Context, m *replication.TableMapEvent) (*relation, error) {
	there, err := f.columnsOf(ctx, m)
	if err != nil {
		return nil, err
	}
	r := &relation{named: len(m.ColumnName) > 0}
	for i, c := range f.columns {
		at := slices.IndexFunc(there, func(o origin) bool { return strings.EqualFold(o.name, c.Name) })
		r.at, r.cells = append(r.at, at), append(r.cells, nil)
		if at < 0 {
			if slices.Contains(f.key, i) {
				return nil, fault.New(fault.Invalid, "table %s has lost its column %s, which is the key here; drop the table here and create it anew", f.table.sql(), quote(c.Name))
			}
			f.spec.Log.Warn("MySQL's table has lost a column: it is NULL in what changes from here on", "column", c.Name)
			continue
		}
		if !there[at].read(c) {
			return nil, fault.New(fault.Invalid, "column %s of %s holds %s by now, and %s here; drop the table here and create it anew", quote(c.Name), f.table.sql(), there[at].field().TypeName(), c.TypeName())
		}
		decode, err := f.decoder(ctx, there[at].charset)
		if err != nil {
			return nil, err
		}
		if r.cells[i] = (&cell{origin: there[at], to: c.Type, decode: decode}); r.named && decode != nil {
			for n, v := range there[at].values {
				there[at].values[n] = string(decode([]byte(v)))
			}
		}
	}
	for _, o := range there {
		if f.columns.Index(strings.ToLower(o.name)) < 0 {
			f.spec.Log.Info("MySQL's table has a column that isn't here; ALTER TABLE ... ADD takes its values from then on", "column", o.name)
		}
	}
	return r, nil
}

// columnsOf returns the table's columns as of an event. Where the log doesn't name them they are those of the server's dictionary, unless the table was altered
// in between: which the log tells later, see altered.
func (f *follower) columnsOf(ctx context.Context, m *replication.TableMapEvent) ([]origin, error) {
	there, err := f.describe(ctx, m)
	if err != nil || len(m.ColumnName) > 0 {
		return there, err
	}
	if len(there) != len(f.table.columns) {
		return nil, f.unnamed()
	}
	for i := range there {
		if !sameKind(&there[i], &f.table.columns[i]) {
			return nil, f.unnamed()
		}
	}
	return f.table.columns, nil
}

func (f *follower) unnamed() error {
	return f.lost("table %s was altered while nobody read its changes, and the server's log doesn't name columns; it does after SET GLOBAL binlog_row_metadata = 'FULL'", f.table.sql())
}

// altered forgets the table's columns. Rows that were read by the server's dictionary have to be of before this statement, if that was read after it.
func (f *follower) altered(ctx context.Context) error {
	if f.rel != nil && !f.rel.named && f.rel.used && !f.known.before(f.at) {
		return f.unnamed()
	}
	if f.rel = nil; f.known.before(f.at) {
		return f.findTable(ctx)
	}
	return nil
}

// sameKind tells whether the log and the dictionary may mean the same column.
func sameKind(logged, known *origin) bool {
	kind := func(o *origin) string {
		switch o.typ {
		case "binary", "uuid", "inet4", "inet6":
			return "char"
		case "varbinary":
			return "varchar"
		case "text", "json":
			return "blob"
		}
		return o.typ
	}
	return kind(logged) == kind(known) && (logged.typ != "decimal" || logged.size == known.size && logged.scale == known.scale)
}

// typesInLog are the names of types by their numbers in the log.
var typesInLog = map[byte]string{
	logged.MYSQL_TYPE_TINY: "tinyint", logged.MYSQL_TYPE_SHORT: "smallint", logged.MYSQL_TYPE_INT24: "mediumint", logged.MYSQL_TYPE_LONG: "int", logged.MYSQL_TYPE_LONGLONG: "bigint",
	logged.MYSQL_TYPE_NEWDECIMAL: "decimal", logged.MYSQL_TYPE_FLOAT: "float", logged.MYSQL_TYPE_DOUBLE: "double", logged.MYSQL_TYPE_BIT: "bit", logged.MYSQL_TYPE_YEAR: "year",
	logged.MYSQL_TYPE_TIMESTAMP: "timestamp", logged.MYSQL_TYPE_TIMESTAMP2: "timestamp", logged.MYSQL_TYPE_DATETIME: "datetime", logged.MYSQL_TYPE_DATETIME2: "datetime",
	logged.MYSQL_TYPE_DATE: "date", logged.MYSQL_TYPE_NEWDATE: "date", logged.MYSQL_TYPE_TIME: "time", logged.MYSQL_TYPE_TIME2: "time",
	logged.MYSQL_TYPE_STRING: "char", logged.MYSQL_TYPE_ENUM: "enum", logged.MYSQL_TYPE_SET: "set", logged.MYSQL_TYPE_VARCHAR: "varchar", logged.MYSQL_TYPE_VAR_STRING: "varchar",
	logged.MYSQL_TYPE_BLOB: "text", logged.MYSQL_TYPE_JSON: "json", logged.MYSQL_TYPE_GEOMETRY: "geometry", logged.MYSQL_TYPE_VECTOR: "vector",
}

// describe reads the columns that the log tells, with as much as it says of them.
func (f *follower) describe(ctx context.Context, m *replication.TableMapEvent) ([]origin, error) {
	unsigned, collations := m.UnsignedMap(), m.CollationMap()
	enums, sets := m.EnumStrValueMap(), m.SetStrValueMap()
	for i, c := range m.EnumSetCollationMap() {
		if collations == nil {
			collations = map[int]uint64{}
		}
		collations[i] = c
	}
	if f.charsetOf == nil && len(collations) > 0 {
		var err error
		if f.charsetOf, err = f.conn.charsetOf(ctx); err != nil {
			return nil, err
		}
	}
	out := make([]origin, m.ColumnCount)
	for i := range out {
		o := &out[i]
		if i < len(m.ColumnName) {
			o.name = string(m.ColumnName[i])
		}
		meta, typ := m.ColumnMeta[i], m.ColumnType[i]
		o.unsigned, o.charset = unsigned[i], f.charsetOf[collations[i]]
		switch typ {
		case logged.MYSQL_TYPE_STRING: // the high byte has what it really is, and two bits of the length
			high := byte(meta >> 8)
			if high == logged.MYSQL_TYPE_ENUM || high == logged.MYSQL_TYPE_SET {
				typ = high
			} else if o.size = int(meta & 0xff); high != 0 {
				o.size |= int(high&0x30^0x30) << 4
			}
		case logged.MYSQL_TYPE_NEWDECIMAL:
			o.size, o.scale = int(meta>>8), int(meta&0xff)
		case logged.MYSQL_TYPE_BIT:
			o.size = int(meta>>8)*8 + int(meta&0xff)
		}
		o.typ = typesInLog[typ]
		if raw := map[string]string{"char": "binary", "varchar": "varbinary", "text": "blob"}[o.typ]; raw != "" && o.charset == "binary" {
			o.typ = raw
		}
		if o.values = enums[i]; typ == logged.MYSQL_TYPE_SET {
			o.values = sets[i]
		}
		// MariaDB has types of its own, which look like others in the log.
		if known := f.table.column(o.name); known != nil && (known.typ == "uuid" || known.typ == "inet4" || known.typ == "inet6") && o.typ == "binary" {
			o.typ = known.typ
		}
	}
	return out, nil
}

// charsetOf returns the character sets by the numbers of their collations.
func (c *conn) charsetOf(ctx context.Context) (map[uint64]string, error) {
	out := map[uint64]string{}
	for _, table := range []string{"COLLATIONS", "COLLATION_CHARACTER_SET_APPLICABILITY"} {
		rows, err := c.query(ctx, "SELECT ID, CHARACTER_SET_NAME FROM information_schema."+table+" WHERE ID IS NOT NULL")
		if err != nil && len(out) > 0 { // only MariaDB since 10.10 has the second with numbers, and needs it
			break
		}
		if err != nil {
			return nil, explain(err, "the server's character sets can't be looked up")
		}
		for _, r := range rows {
			id, _ := strconv.ParseUint(r[0], 10, 64)
			out[id] = r[1]
		}
	}
	return out, nil
}
