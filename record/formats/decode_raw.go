package formats

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// rawFormat has records whose value is the one column. A null value, which Kafka's clients may send, is NULL.
type rawFormat struct{}

func newRawFormat(s *streamv1.Stream, cols []declared) (rawFormat, error) {
	if err := checkRaw(s, cols); err != nil {
		return rawFormat{}, err
	}
	return rawFormat{}, nil
}

// checkRaw returns an error (fault.Invalid) unless the columns can be those of the format.
func checkRaw(s *streamv1.Stream, cols []declared) error {
	if len(cols) != 1 || cols[0].Type != record.Bytea {
		return fault.New(fault.Invalid, "stream %q: format raw requires exactly one column of type bytea, which contains the record's unmodified value", s.Name)
	}
	return nil
}

func (rawFormat) read(value []byte, out []record.Value) error {
	out[0].Null, out[0].Bytes = value == nil, value
	return nil
}
