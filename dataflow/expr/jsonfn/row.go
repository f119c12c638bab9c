package jsonfn

import (
	"cmp"

	"github.com/millrace/millrace/record"
)

// AppendField appends a value as JSON, with rows as objects. The result is not canonical yet.
func AppendField(dst []byte, f record.Field, v record.Value, l *record.Locale) ([]byte, error) {
	switch {
	case v.Null:
		return append(dst, "null"...), nil
	case v.Type == record.TimestampTZ || v.Type == record.Timestamp:
		return appendTimeJSON(dst, v, l), nil
	case v.Type == record.Row:
		fields, err := record.RowFields(nil, v.Bytes)
		if err != nil {
			return dst, err
		}
		w := openJSON(dst, '{')
		for i, field := range fields {
			of := f.Declared.Field(i, field.Type)
			member, err := AppendField(nil, of, field, l)
			if err != nil {
				return dst, err
			}
			w.member(record.AppendJSONValue(nil, record.Value{Type: record.Text, Bytes: []byte(of.Name)}), member)
		}
		return w.end('}'), nil
	case v.Type.IsArray():
		elems := record.NewColumn(v.Type.Elem(), 0)
		if err := record.DecodeArray(v.Bytes, &elems); err != nil {
			return dst, err
		}
		var err error
		out := record.AppendArrayJSON(dst, v.Bytes, &elems, func(dst []byte, i int) []byte {
			elem, bad := AppendField(dst, record.Field{Type: elems.Type, Declared: f.Declared}, elems.Value(i), l)
			err = cmp.Or(err, bad)
			return elem
		})
		return out, err
	}
	return record.AppendJSONValue(dst, v), nil
}
