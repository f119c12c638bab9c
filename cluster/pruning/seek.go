package pruning

import (
	"math"

	"github.com/millrace/millrace/internal/ids"
)

// Seek returns an offset in a range such that no batch that begins before it has a row within the bounds. mark is the contribution of those
// batches to the watermark, as in Summary. Seek builds no summaries.
func Seek(shape *Shape, stored Stored, b *Bounds, from, to ids.Offset) (next ids.Offset, mark int64, err error) {
	w := Walk{Shape: shape, End: to, Decide: func(s *Summary, _ bool) Action {
		if s.End > to || b.Match(s) { // the rows after the range must not raise the mark
			return Read
		}
		return Skip
	}}
	for mark = math.MinInt64; from < to; {
		s, _, action, err := w.largest(stored, from, to)
		if action == Read {
			return from, mark, err
		}
		from, mark = s.End, max(mark, s.Mark)
	}
	return from, mark, nil
}
