package expr

import (
	"github.com/millrace/millrace/dataflow/expr/jsonfn"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// implRow is ROW(a, b).
var implRow = kernel.Impl{New: func() kernel.Func {
	var fields []record.Value
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		fields = fields[:0]
		for _, v := range c.Args {
			fields = append(fields, v.Col.Value(i&v.Mask))
		}
		return record.AppendRowValue(dst, fields), nil
	})
}}

// fieldOf is field n of a row.
func fieldOf(n int) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		var fields []record.Value
		var out record.Column
		return func(c *kernel.Call) {
			out.Type = c.Out.Type
			out.Reset()
			for i := range c.N {
				if c.Null(i) {
					out.AppendNull()
					continue
				}
				var err error
				if fields, err = record.RowFields(fields[:0], kernel.BytesArg(c, 0, i)); err == nil && (n >= len(fields) || fields[n].Type != out.Type) {
					err = kernel.BadPlan("a row has no field %d of type %s", n+1, out.Type)
				}
				if err != nil {
					out.AppendNull()
					c.Report(i, err)
					continue
				}
				out.AppendValue(fields[n])
			}
			// The previous column is reused next time, but not its bitmap: the call overwrites that while out is being built.
			c.Out, out = out, c.Out
			out.Validity = nil
		}
	}}
}

var sameBytes = kernel.UnaryBytes(kernel.GetBytes, func(dst, v []byte) ([]byte, error) { return append(dst, v...), nil })

var rowImpls = map[string]kernel.Impl{
	"record_bytes(record)":            sameBytes,
	"record_bytes(record[])":          sameBytes,
	"record_of(bytea)":                sameBytes,
	"record_array_of(bytea)":          sameBytes,
	"record_in(text, text)":           {New: readRow},
	"record_array_in(text, text)":     {New: readRow},
	"record_to_jsonb(record, text)":   {New: rowToJSON},
	"record_to_jsonb(record[], text)": {New: rowToJSON},
}

// rowType remembers the declaration of rows that was read last.
type rowType struct {
	text  string
	field record.Field
}

func (r *rowType) of(t record.Type, declaration []byte) (record.Field, error) {
	if r.text != string(declaration) {
		d, ok := record.ParseDeclared(string(declaration))
		if !ok || d.Kind != record.DeclaredRow {
			return r.field, fault.New(fault.Internal, "unknown declaration %q of a row", declaration)
		}
		r.text, r.field.Declared = string(declaration), d
	}
	r.field.Type = t
	return r.field, nil
}

// readRow reads a row, or an array of them, in PostgreSQL's syntax.
func readRow() kernel.Func {
	var known rowType
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		f, err := known.of(c.Out.Type, kernel.BytesArg(c, 1, i))
		if err != nil {
			return dst, err
		}
		v, err := c.Locale.Parse(f, string(kernel.BytesArg(c, 0, i)))
		return append(dst, v.Bytes...), err
	})
}

// rowToJSON is to_jsonb of rows: objects of their fields.
func rowToJSON() kernel.Func {
	var known rowType
	var text []byte
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		a := c.Args[0]
		f, err := known.of(a.Col.Type, kernel.BytesArg(c, 1, i))
		if err != nil {
			return dst, err
		}
		if text, err = jsonfn.AppendField(text[:0], f, a.Col.Value(i&a.Mask), c.Locale); err != nil {
			return dst, err
		}
		return jsonfn.AppendCanonical(dst, text)
	})
}
