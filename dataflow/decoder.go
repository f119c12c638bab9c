package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/expr"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
)

// NewDecoder returns a decoder of a stream's records for which those that break a table's constraints are dead, and which
// computes a generated event time: see formats.NewDecoder.
func NewDecoder(s *streamv1.Stream, columns []string) (*formats.Decoder, error) {
	if formats.ComputedColumn(s) >= 0 {
		return formats.NewComputingDecoder(s, columns, expr.NewComputation)
	}
	if len(s.Checks) == 0 && !slices.ContainsFunc(s.Schemas, func(s *millracev1.Schema) bool { return len(s.Checks) > 0 }) {
		return datagen.NewDecoder(s, columns)
	}
	return formats.NewCheckedDecoder(s, columns, func(s *streamv1.Stream) ([]formats.Check, error) {
		conditions, err := expr.Conditions(s)
		out := make([]formats.Check, len(conditions))
		for i, c := range conditions {
			out[i] = c
		}
		return out, err
	})
}
