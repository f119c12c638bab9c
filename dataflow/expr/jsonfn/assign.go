package jsonfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var (
	errNullSubscript = fault.SQL(fault.Invalid, "22004", "jsonb subscript in assignment must not be null")
	errAssignScalar  = fault.SQL(fault.Invalid, "22023", "cannot replace existing key: the path leads through a scalar value")
)

// jsonAssign implements SET doc[a][b] = value. Unlike jsonb_set, it creates missing objects and arrays, and pads arrays with nulls.
func jsonAssign() kernel.Func {
	path := record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.FlatArrayArg(c, &path, 1, i, kernel.ErrSubscripts); err != nil {
			return dst, err
		}
		for at := range path.N {
			if path.Null(at) {
				return dst, errNullSubscript
			}
		}
		text, err := assignment{&path, kernel.BytesArg(c, 2, i)}.apply(kernel.BytesArg(c, 0, i), 0)
		if err != nil {
			return dst, err
		}
		return AppendCanonical(dst, text)
	})
}

// assignment puts a value at a path.
type assignment struct {
	path  *record.Column
	value []byte
}

// apply returns JSON text for what replaces old, to which the first `at` elements of the path lead. old is nil if it does not exist.
func (a assignment) apply(old []byte, at int) ([]byte, error) {
	if at == a.path.N {
		return a.value, nil
	}
	index, notIndex := pathIndex(a.path, at)
	switch {
	case old == nil && notIndex == nil:
		return a.inArray([]byte("[]"), max(index, 0), at)
	case old == nil:
		return a.inObject([]byte("{}"), at)
	case TypeOf(old) == "object":
		return a.inObject(old, at)
	case TypeOf(old) != "array":
		return nil, errAssignScalar
	case notIndex != nil:
		return nil, notIndex
	case index >= 0:
		return a.inArray(old, index, at)
	case -index > jsonLen(old):
		return nil, fault.SQL(fault.Invalid, "22023", "path element at position %d is out of range: %d", at+1, index)
	}
	return a.inArray(old, jsonLen(old)+index, at)
}

func (a assignment) inObject(object []byte, at int) ([]byte, error) {
	var old []byte
	w := openJSON(nil, '{')
	eachMember(object, func(key, value []byte) bool {
		if isString(key, a.path.At(at)) {
			old = value
		} else {
			w.member(key, value)
		}
		return true
	})
	value, err := a.apply(old, at+1)
	w.member(record.AppendJSONValue(nil, record.Value{Type: record.Text, Bytes: a.path.At(at)}), value)
	return w.end('}'), err
}

func (a assignment) inArray(array []byte, index int64, at int) ([]byte, error) {
	var elements [][]byte
	eachElement(array, func(e []byte) bool { elements = append(elements, e); return true })
	var old []byte
	padding := index - int64(len(elements))
	if padding < 0 {
		old = elements[index]
	}
	value, err := a.apply(old, at+1)
	if err != nil {
		return nil, err
	}
	if padding > 0 && padding*int64(len("null, "))+int64(len(value)) > kernel.MaxTextBytes {
		return nil, kernel.ErrTextLength
	}
	w := openJSON(nil, '[')
	for i := range max(index+1, int64(len(elements))) {
		switch {
		case i == index:
			w.element(value)
		case i < int64(len(elements)):
			w.element(elements[i])
		default:
			w.element([]byte("null"))
		}
	}
	return w.end(']'), nil
}
