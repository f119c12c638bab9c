package record

import (
	"github.com/millrace/millrace/internal/fault"
)

// IsLater tells whether a value's bytes are, or have in them, what came later than the type: an infinite numeric, or an array of several dimensions.
// Older nodes would misread it. So there is none in the records of streams and tables that are read by older rules, nor from
// expressions of views that were planned when it was an error.
func IsLater(t Type, b []byte) bool {
	switch {
	case t == Numeric:
		return NumericInfinity(b) != 0
	case t == Row:
		for _, f := range FieldsOf(b) {
			if !f.Null && IsLater(f.Type, f.Bytes) {
				return true
			}
		}
	case t.IsArray():
		if shapeOf(b) != nil {
			return true
		}
		if t.Elem() != Numeric && t.Elem() != Row {
			return false
		}
		elems := ElementsOf(t, b)
		for i := range elems.N {
			if !elems.Null(i) && IsLater(elems.Type, elems.At(i)) {
				return true
			}
		}
	}
	return false
}

// ExtendedValueError is the error for a value for which IsLater is true, in a stream whose parsing rules do not allow such values.
func ExtendedValueError(t Type) error {
	what := "infinite numbers and multidimensional arrays"
	if t == Numeric {
		what = "infinite numbers"
	}
	return fault.SQL(fault.Unsupported, "0A000", "%s are not allowed in these records; enable them with ALTER ... SET (reading = %d)", what, ReadingWhole)
}
