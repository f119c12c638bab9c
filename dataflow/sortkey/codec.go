package sortkey

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// AppendForm appends bytes that order equal values with different representations, such as 1.0 and 1.00. They must end the
// key.
func AppendForm(dst []byte, c *record.Column, i int) []byte {
	switch c.Type {
	case record.Numeric:
		return append(dst, c.At(i)...)
	case record.Double:
		return binary.BigEndian.AppendUint64(dst, batch.FloatBits(c.Floats[i]))
	case record.IntervalT:
		v := c.Intervals[i]
		dst = binary.BigEndian.AppendUint32(dst, uint32(v.Months)^1<<31)
		dst = binary.BigEndian.AppendUint32(dst, uint32(v.Days)^1<<31)
		return binary.BigEndian.AppendUint64(dst, uint64(v.Micros)^1<<63)
	}
	if c.Type.HasForms() {
		return append(dst, c.At(i)...)
	}
	return dst
}

// Null is the byte that record.AppendOrdered writes for NULL.
const Null = 0xff

// AppendValue appends value i of c so that bytes compare as k orders values.
func AppendValue(dst []byte, c *record.Column, i int, k *plan.SortKey) []byte {
	if c.Null(i) {
		if k.NullsFirst {
			return append(dst, 0)
		}
		return append(dst, 2)
	}
	dst = append(dst, 1)
	at := len(dst)
	dst = record.AppendOrdered(dst, c, i)
	if k.Desc {
		for ; at < len(dst); at++ {
			dst[at] = ^dst[at]
		}
	}
	return dst
}

// Codec encodes rows so that their bytes sort as the rows do, and can be decoded.
type Codec struct {
	// Order has the sort keys.
	Order []plan.SortKey
	// Cols lists the encoded columns, in the order in which they break ties.
	Cols []int
}

const (
	rankNullFirst = 0
	rankValue     = 1
	rankNullLast  = 2
)

// AppendOrder appends the sort keys of row i.
func (r *Codec) AppendOrder(dst []byte, d *record.Delta, i int) []byte {
	for _, k := range r.Order {
		c := &d.Cols[k.Col]
		switch {
		case !c.Null(i):
			at := len(dst)
			dst = record.AppendOrdered(dst, c, i)
			if k.Desc {
				for b := at; b < len(dst); b++ {
					dst[b] = ^dst[b]
				}
			}
			dst[at] = rankValue
		case k.NullsFirst:
			dst = append(dst, rankNullFirst)
		default:
			dst = append(dst, rankNullLast)
		}
	}
	return dst
}

// AppendTie appends the tiebreaker of row i: the value and the representation of each of Cols.
func (r *Codec) AppendTie(dst []byte, d *record.Delta, i int) []byte {
	for _, col := range r.Cols {
		c := &d.Cols[col]
		dst = record.AppendOrdered(dst, c, i)
		if c.Null(i) {
			continue
		}
		switch {
		case !c.Type.HasForms():
		case c.Type.Varlen():
			dst = record.AppendOrderedValue(dst, record.Value{Type: record.Bytea, Bytes: c.At(i)})
		default:
			dst = AppendForm(dst, c, i)
		}
	}
	return dst
}

// Decode appends the row with the tiebreaker src to the columns of d. After an error, the columns may differ in length.
func (r *Codec) Decode(src []byte, d *record.Delta, scratch *record.Column) error {
	for _, col := range r.Cols {
		c := &d.Cols[col]
		var err error
		switch {
		case !c.Type.HasForms() || len(src) > 0 && src[0] == Null:
			src, err = record.DecodeOrdered(src, c)
		default:
			scratch.Type = c.Type
			scratch.Reset()
			if src, err = record.DecodeOrdered(src, scratch); err == nil {
				src, err = decodeForm(src, c)
			}
		}
		if err != nil {
			return err
		}
	}
	if len(src) > 0 {
		return Malformed()
	}
	return nil
}

// decodeForm appends to c the value of which src has the form.
func decodeForm(src []byte, c *record.Column) ([]byte, error) {
	switch c.Type {
	case record.Double:
		if len(src) < 8 {
			return nil, Malformed()
		}
		c.AppendFloat(math.Float64frombits(binary.BigEndian.Uint64(src)))
		return src[8:], nil
	case record.IntervalT:
		if len(src) < 16 {
			return nil, Malformed()
		}
		c.AppendInterval(record.Interval{
			Months: int32(binary.BigEndian.Uint32(src) ^ 1<<31), Days: int32(binary.BigEndian.Uint32(src[4:]) ^ 1<<31),
			Micros: int64(binary.BigEndian.Uint64(src[8:]) ^ 1<<63),
		})
		return src[16:], nil
	}
	form := record.Column{Type: record.Bytea}
	form.Reset()
	rest, err := record.DecodeOrdered(src, &form)
	if err != nil || form.Null(0) {
		return nil, Malformed()
	}
	c.AppendBytes(form.At(0))
	return rest, nil
}
