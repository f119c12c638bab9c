package pgcatalog

import (
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Catalog is PostgreSQL's catalog as one statement sees it. Only one goroutine at a time may use it.
type Catalog struct {
	src  Source
	made *execution

	warnings []string // of promql()
}

var _ sql.SystemCatalog = (*Catalog)(nil)

// New returns the catalog of what src has.
func New(src Source) *Catalog { return &Catalog{src: src} }

func (c *Catalog) execution() *execution {
	if c.made == nil {
		c.made = newExecution(c.src)
	}
	return c.made
}

// Feed gives a stage's fragment the rows of the catalog that it reads.
func (c *Catalog) Feed(s *plan.Stage, to *dataflow.Fragment) error {
	for i := range s.Ops {
		if scan := s.Ops[i].Scan; scan != nil && scan.Kind == plan.ScanSystem && !scansJobs(&s.Ops[i]) {
			if err := c.feed(i, scan, to); err != nil {
				return err
			}
		}
	}
	return nil
}

// hiddenColumns are those that every relation has and * leaves out.
var hiddenColumns = []Column{{"tableoid", pgtype.OIDOID}, {"xmin", pgtype.XIDOID}}

// SystemRelation implements sql.SystemCatalog.
func (c *Catalog) SystemRelation(schema, name string) *sql.Object {
	if schema == sql.Sequences {
		return c.sequenceRelation(name)
	}
	if schema == "" {
		schema = "pg_catalog"
	}
	d := definitions()[schema+"."+name]
	if d == nil {
		return nil
	}
	return d.object
}

// describe makes what package sql knows of the relation.
func (d *definition) describe() *sql.Object {
	out := &sql.Object{Kind: syntax.ObjectSystem, Name: d.name, Empty: d.own == nil && d.system == nil && d.session == nil}
	for _, col := range d.cols {
		out.Columns = append(out.Columns, recordField(col))
	}
	for _, col := range hiddenColumns {
		out.Hidden = append(out.Hidden, recordField(col))
	}
	if d.oid == databasesOID { // until PostgreSQL 14; older tools ask for it
		out.Hidden = append(out.Hidden, recordField(Column{"datlastsysoid", pgtype.OIDOID}))
	}
	return out
}

// feed gives op the rows of a relation as its scan wants them.
func (c *Catalog) feed(op int, scan *plan.Scan, to *dataflow.Fragment) error {
	if name, ok := strings.CutPrefix(scan.Name, sequencePrefix); ok {
		return c.feedSequence(op, scan, name, to)
	}
	d := definitions()[scan.Name]
	if d == nil {
		return fault.New(fault.Internal, "PostgreSQL's catalog has no relation %q", scan.Name)
	}
	for _, part := range d.make(c.execution()) {
		rows := &record.Delta{N: len(part.rows), Cols: make([]record.Column, len(scan.Columns))}
		for i, name := range scan.Columns {
			if at, ok := d.at[name]; ok {
				rows.Cols[i] = part.column(d, at)
				continue
			}
			n := int64(0) // of a hidden column
			if name == "tableoid" {
				n = d.oid
			}
			rows.Cols[i] = record.NewColumn(record.BigInt, rows.N)
			for range rows.N {
				rows.Cols[i].AppendInt(n)
			}
		}
		if err := to.Push(op, rows); err != nil {
			return err
		}
	}
	return nil
}

// SystemFunction implements sql.SystemCatalog.
func (c *Catalog) SystemFunction(name string) *sql.SystemFunction {
	f := functions()[name]
	if f == nil {
		return nil
	}
	out := f.known
	out.Call = c.caller(f)
	return &out
}

// describe makes what package sql knows of a function.
func (f *function) describe(name string) sql.SystemFunction {
	out := sql.SystemFunction{Name: name, Least: f.least, Result: recordField(Column{OID: f.result}), Nulls: f.nulls, Volatile: f.volatile}
	most := f.most
	if most < 0 {
		most = maxArguments
	}
	for i := range most {
		arg := record.Field{} // of any type
		if i < len(f.args) {
			arg = recordField(Column{OID: f.args[i]})
		}
		out.Args = append(out.Args, arg)
	}
	return out
}

// maxArguments bounds those of a function that takes any number.
const maxArguments = 100

// Function returns what operator.Env's System asks for.
func (c *Catalog) Function(name string) func(args []record.Value) (record.Value, error) {
	f := functions()[name]
	if f == nil {
		return nil
	}
	return c.caller(f)
}

func (c *Catalog) caller(f *function) func(args []record.Value) (record.Value, error) {
	result := f.known.Result.Type
	return func(args []record.Value) (record.Value, error) {
		null := record.Value{Type: result, Null: true}
		values := make([]Value, len(args))
		for i, a := range args {
			if values[i] = valueOf(a); a.Null && !f.nulls {
				return null, nil
			}
		}
		v, err := f.call(c.execution(), values)
		if err != nil || v == nil {
			return null, err
		}
		col := record.NewColumn(result, 1)
		appendValue(&col, v)
		return col.Value(0), nil
	}
}

// valueOf is a value as the functions have it.
func valueOf(v record.Value) Value {
	switch {
	case v.Null:
		return nil
	case v.Type == record.Boolean:
		return v.Int != 0
	case v.Type == record.BigInt:
		return v.Int
	case v.Type == record.Double:
		return v.Float
	case v.Type.IsArray():
		elems := record.NewColumn(v.Type.Elem(), 0)
		if record.DecodeArray(v.Bytes, &elems) != nil {
			return nil
		}
		out := make([]Value, elems.N)
		for i := range out {
			out[i] = valueOf(elems.Value(i))
		}
		return out
	case v.Type == record.Unknown:
		return string(v.Bytes)
	}
	return string(record.AppendTextValue(nil, v))
}

// appendValue appends v to a column of its type.
func appendValue(c *record.Column, v Value) {
	switch v := v.(type) {
	case nil:
		c.AppendNull()
	case bool:
		c.AppendBool(v)
	case int64:
		c.AppendInt(v)
	case float64:
		c.AppendFloat(v)
	case []Value:
		c.AppendBytes(arrayOfValues(c.Type.Elem(), v))
	case vector:
		c.AppendBytes(arrayOfValues(c.Type.Elem(), v))
	case string:
		if c.Type == record.Text || c.Type == record.Numeric {
			c.AppendString(v)
			return
		}
		parsed, err := record.ParseText(c.Type, v)
		if parsed.Null = parsed.Null || err != nil; parsed.Null {
			c.AppendNull()
			return
		}
		c.AppendValue(parsed)
	}
}

func arrayOfValues(t record.Type, list []Value) []byte {
	elems := record.NewColumn(t, len(list))
	for _, v := range list {
		appendValue(&elems, v)
	}
	return record.AppendArray(nil, &elems)
}

// kindsOf are the types of the catalog's columns that aren't those of a table's.
var kindsOf = func() map[uint32]record.DeclaredKind {
	out := map[uint32]record.DeclaredKind{}
	for kind, oid := range declaredOIDs {
		out[oid] = kind
	}
	return out
}()

// recordField is a column as package sql has it.
func recordField(c Column) record.Field {
	f := record.Field{Name: c.Name, Type: record.Text}
	oid := c.OID
	if kind, ok := kindsOf[oid]; ok {
		f.Type, f.Declared.Kind = kind.Type(), kind
		if oid == oidInt2vector || oid == oidOidvector {
			f.Type = record.ArrayOf(record.BigInt)
		}
		return f
	}
	if elem := elementOf(oid); elem != 0 {
		f = recordField(Column{c.Name, elem})
		f.Type = record.ArrayOf(f.Type)
		return f
	}
	for _, t := range record.Types() {
		if oidOf(t) == oid && !strings.HasSuffix(t.String(), "]") {
			f.Type = t
		}
	}
	return f
}
