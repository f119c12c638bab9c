package views

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
)

// rowCounts is what a target has counted of its input.
type rowCounts struct {
	counts dataflow.Counts // late rows and errors
	rowsIn []int64         // by input
}

// rowCounter counts the input and output of one target. target.mu guards it.
type rowCounter struct {
	rowCounts
	before  rowCounts // as of target.applied, while a later tick has been pushed in part
	rowsOut int64
}

// add counts late rows and errors, for the target and for its view.
func (r *rowCounter) add(v *view, c dataflow.Counts) {
	r.counts.Late += c.Late
	r.counts.Errors += c.Errors
	v.late.Add(c.Late)
	v.errors.Add(c.Errors)
	if c.LastError != "" {
		r.counts.LastError = c.LastError
	}
}

// beginPartial saves the counts before the first rows of an incomplete tick, because a flush must not include those.
func (r *rowCounter) beginPartial() { r.before = rowCounts{r.counts, slices.Clone(r.rowsIn)} }

// toStore returns the counts for a flush. partial means that an incomplete tick has been pushed.
func (r *rowCounter) toStore(partial bool) rowCounts {
	if partial {
		return r.before
	}
	return r.rowCounts
}

// totalIn returns the number of rows from all inputs.
func (r *rowCounter) totalIn() (n int64) {
	for _, rows := range r.rowsIn {
		n += rows
	}
	return n
}
