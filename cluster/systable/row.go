package systable

import (
	"encoding/json"
	"reflect"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
)

// deletedMember is the member of a JSON record that deletes its row. It is no column.
const deletedMember = "_deleted"

// rowField is the field of a row type that holds a column.
type rowField struct {
	column string
	index  []int // for reflect.Value.FieldByIndex
}

// rowFields are the fields of a row type.
type rowFields []rowField

func fieldsOf(row reflect.Type) (fields rowFields) {
	for _, f := range reflect.VisibleFields(row) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != deletedMember {
			fields = append(fields, rowField{name, f.Index})
		}
	}
	return fields
}

func (fields rowFields) columns() (names []string) {
	for _, f := range fields {
		names = append(names, f.column)
	}
	return names
}

// decode stores row i of d in the struct that row points to. schema has the columns of d, which include those of the fields.
func (fields rowFields) decode(row any, schema record.Schema, d *record.Delta, i int) error {
	v := reflect.ValueOf(row).Elem()
	for _, f := range fields {
		if err := decodeValue(v.FieldByIndex(f.index), &d.Cols[schema.Index(f.column)], i); err != nil {
			return err
		}
	}
	return nil
}

func decodeValue(to reflect.Value, c *record.Column, i int) error {
	if c.Null(i) {
		return nil
	}
	switch p := to.Addr().Interface().(type) {
	case *time.Time:
		*p = time.UnixMicro(c.Ints[i]).UTC()
	case **time.Time:
		*p = new(time.UnixMicro(c.Ints[i]).UTC())
	case *string:
		*p = string(record.AppendText(nil, c, i))
	case *float64:
		*p = c.Value(i).Float
	default:
		switch {
		case to.CanInt():
			to.SetInt(c.Ints[i])
		case to.CanUint():
			to.SetUint(uint64(c.Ints[i]))
		default:
			return json.Unmarshal(record.AppendText(nil, c, i), p)
		}
	}
	return nil
}

// encode appends the struct that row points to to d, which has the relation's columns.
func (fields rowFields) encode(d *record.Delta, relation *sql.Object, row any) error {
	// A write replaces the whole row, so a column without a field would lose its value.
	if len(fields) != len(relation.Columns) {
		return fault.New(fault.Internal, "%T has %d columns, but %q has %d", row, len(fields), relation.Name, len(relation.Columns))
	}
	for _, f := range fields {
		at, err := columnOf(relation, f.column)
		if err != nil {
			return err
		}
		v, err := encodeValue(relation.Columns[at].Type, reflect.ValueOf(row).Elem().FieldByIndex(f.index).Interface())
		if err != nil {
			return err
		}
		d.Cols[at].AppendValue(v)
	}
	d.N++
	return nil
}

// encodeValue converts a Go value for a column of type t.
func encodeValue(t record.Type, value any) (record.Value, error) {
	switch v := value.(type) {
	case time.Time:
		return Time(v), nil
	case *time.Time:
		if v == nil {
			return record.Value{Type: t, Null: true}, nil
		}
		return Time(*v), nil
	case string:
		if t == record.Text {
			return Text(v), nil
		}
		return record.ParseText(t, v)
	}
	switch v := reflect.ValueOf(value); {
	case v.CanInt():
		return BigInt(v.Int()), nil
	case v.CanUint():
		return BigInt(int64(v.Uint())), nil
	}
	return record.Value{}, fault.New(fault.Internal, "a %T cannot be written to a column of type %s", value, t)
}

func columnOf(relation *sql.Object, name string) (int, error) {
	at := relation.Columns.Index(name)
	if at < 0 {
		return 0, fault.New(fault.Internal, "internal relation %q has no column %q", relation.Name, name)
	}
	return at, nil
}

// encodeRecords checks rows with the relation's columns as INSERT does, and returns the value of each row's record.
func encodeRecords(relation *sql.Object, rows *record.Delta, maxBytes int) ([][]byte, error) {
	enc, err := formats.NewEncoder(relation.Stream)
	if err != nil {
		return nil, err
	}
	values := make([][]byte, rows.N)
	for i := range values {
		for k, column := range relation.Stream.Columns {
			// A record cannot distinguish JSON null from NULL.
			if c := &rows.Cols[k]; column.NotNull && (c.Null(i) || c.Type == record.JSONB && string(c.At(i)) == "null") {
				return nil, fault.SQL(fault.Invalid, "23502", "null value in column %q of table %q violates its not-null constraint", column.Name, relation.Name)
			}
		}
		if values[i], err = enc.Encode(nil, rows, i); err != nil {
			return nil, err
		}
		if n := len(values[i]); n > maxBytes {
			return nil, fault.New(fault.TooLarge, "record %d of the request has %d bytes, the limit is %d (--max-record)", i, n, maxBytes).WithReason("RECORD_TOO_LARGE")
		}
	}
	return values, nil
}
