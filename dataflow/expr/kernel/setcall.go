package kernel

import "github.com/millrace/millrace/record"

// SetCall holds the arguments and the output of a call of a set-returning function.
type SetCall struct {
	// Elements has one column for each result column. The function appends to them.
	Elements []record.Column
	// Args has the values of the arguments.
	Args []Vector
	// Locale is the statement's locale, or nil for the default one.
	Locale *record.Locale
}

// SetFunc produces the elements of row i. For each one, it appends a value to every column of s.Elements and calls next. It
// stops when next returns false.
type SetFunc func(s *SetCall, i int, next func() bool) error

// AnyNull reports whether any argument is NULL at row i.
func (s *SetCall) AnyNull(i int) bool {
	for _, v := range s.Args {
		if v.Null(i) {
			return true
		}
	}
	return false
}

// Bytes returns a variable-length argument at row i.
func (s *SetCall) Bytes(arg, i int) []byte {
	v := s.Args[arg]
	return v.Col.At(i & v.Mask)
}

// Int returns an integer or time argument at row i.
func (s *SetCall) Int(arg, i int) int64 {
	v := s.Args[arg]
	return v.Col.Ints[i&v.Mask]
}

// SetImpl is the implementation of a set-returning function.
type SetImpl struct {
	// Columns has the types of the result columns.
	Columns []record.Type
	// New returns the SetFunc for one call.
	New func(s *SetCall) SetFunc
}

// StatelessSet implements a set-returning function that keeps no state.
func StatelessSet(s SetFunc, columns ...record.Type) SetImpl {
	return SetImpl{columns, func(*SetCall) SetFunc { return s }}
}
