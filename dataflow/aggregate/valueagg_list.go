package aggregate

import (
	"cmp"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var (
	errArrayLength = fault.SQL(fault.TooLarge, "54000", "array_agg result exceeds the limit of %d elements", record.MaxArray)
	errNullArray   = fault.SQL(fault.Invalid, "22004", "cannot accumulate null arrays")
	errEmptyArray  = fault.SQL(fault.Invalid, "2202E", "cannot accumulate empty arrays")
	errOtherDims   = fault.SQL(fault.Invalid, "2202E", "cannot accumulate arrays of different dimensionality")
	errNullField   = fault.SQL(fault.Invalid, "22023", "field name must not be null")
)

// array is array_agg.
func (v *valueAgg) array(s int, out *record.Column) error {
	if v.agg.ArgType.IsArray() {
		return v.stack(s, out)
	}
	elems := record.NewColumn(v.agg.ArgType, 0)
	err := v.set.each(s, v.filter, func(key []byte, n int64) (bool, error) {
		if err := v.set.decode(key); err != nil {
			return false, err
		}
		if int64(elems.N)+n > record.MaxArray {
			return false, errArrayLength
		}
		for range n {
			elems.AppendFrom(&v.set.one.Cols[0], 0)
		}
		if len(elems.Bytes) > kernel.MaxTextBytes {
			return false, kernel.ErrTextLength
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	return appendVarlen(out, func(dst []byte) ([]byte, error) { return record.AppendArray(dst, &elems), nil })
}

// stack is array_agg of arrays.
func (v *valueAgg) stack(s int, out *record.Column) error {
	all := record.NewStack(v.agg.ArgType)
	err := v.set.each(s, v.filter, func(key []byte, n int64) (bool, error) {
		if err := v.set.decode(key); err != nil {
			return false, err
		}
		c := &v.set.one.Cols[0]
		if c.Null(0) {
			return false, errNullArray
		}
		if length, err := record.ArrayLen(c.At(0)); err != nil || length == 0 {
			return false, cmp.Or[error](err, errEmptyArray)
		}
		for range n {
			if fits, err := all.Add(c.At(0)); err != nil || !fits {
				return false, cmp.Or[error](err, errOtherDims)
			}
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	return appendVarlen(out, all.Append)
}

// object is jsonb_object_agg.
func (v *valueAgg) object(s int, out *record.Column) error {
	text := []byte{'{'}
	err := v.set.each(s, v.filter, func(key []byte, _ int64) (bool, error) {
		if err := v.set.decode(key); err != nil {
			return false, err
		}
		if v.set.one.Cols[0].Null(0) {
			return false, errNullField
		}
		if len(text) > 1 {
			text = append(text, ", "...)
		}
		text = append(record.AppendJSON(text, &v.set.one.Cols[0], 0), ": "...)
		if text = record.AppendJSON(text, &v.set.one.Cols[1], 0); len(text) > kernel.MaxTextBytes {
			return false, kernel.ErrTextLength
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	value, err := record.ParseText(record.JSONB, string(append(text, '}')))
	if err != nil {
		return err
	}
	out.AppendValue(value)
	return nil
}
