package operator

import "github.com/millrace/millrace/record"

// InputStorer is an operator whose state may contain the rows of an input.
type InputStorer interface {
	// StoredInput returns nil unless an equal operator would reach the same state from the stored rows.
	StoredInput(input int) *StoredInput
}

// StoredInput reads the rows of an input from an operator's state. It is not safe for concurrent use.
type StoredInput struct {
	Prefix  []byte // of the entries that have them
	Columns []int  // that are stored
	// Decode returns the rows of an entry, which are valid until the next call. Only Columns have values.
	Decode func(key, value []byte) (*record.Delta, error)
}
