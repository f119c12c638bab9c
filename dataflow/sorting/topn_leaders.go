package sorting

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/plan"
)

// leaders finds out, of rows that only ever come, up to where in the order rows can have a place: what is behind the last of
// them needn't be encoded whole, nor sorted.
type leaders struct {
	fn   plan.RankFunc
	end  int64 // the last place
	rows []leader
	sum  int64 // of their weights
}

// leader is rows that take places; its order is in the arena of the rows.
type leader struct {
	at, to int32
	weight int64
}

// maxLeaders is up to how many places the rows of a tick are worth being kept in order as they come.
const maxLeaders = 512

// begin starts with the rows that are there.
func (l *leaders) begin(old []sortkey.Row, arena []byte) {
	l.rows, l.sum = l.rows[:0], 0
	for i := range old {
		l.add(&old[i], arena)
	}
}

// behind tells whether all places are taken by rows that go before a row with this order.
func (l *leaders) behind(order, arena []byte) bool {
	if l.sum < l.end || len(l.rows) == 0 {
		return false
	}
	last := &l.rows[len(l.rows)-1]
	return bytes.Compare(order, arena[last.at:last.to]) > 0
}

// add lets a row, which isn't behind them, take its place.
func (l *leaders) add(r *sortkey.Row, arena []byte) {
	if r.Weight <= 0 {
		return
	}
	order := arena[r.Start:r.Tie]
	i, found := slices.BinarySearchFunc(l.rows, order, func(a leader, order []byte) int { return bytes.Compare(arena[a.at:a.to], order) })
	weight := min(r.Weight, l.end)
	if l.fn == plan.RankDense {
		if found {
			return // peers share a place
		}
		weight = 1
	}
	l.rows = slices.Insert(l.rows, i, leader{r.Start, r.Tie, weight})
	l.sum += weight
	for n := len(l.rows) - 1; l.sum-l.rows[n].weight >= l.end; n-- {
		l.sum -= l.rows[n].weight
		l.rows = l.rows[:n]
	}
}
