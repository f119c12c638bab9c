package spread

import (
	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Router decides which nodes receive the rows of an exchange. Nodes are numbered, and the gateway is 0. It is not safe for concurrent use.
type Router struct {
	Exchange    *plan.Exchange
	Self, Nodes int

	rows [][]int32
	key  []byte
}

// Route returns the rows for each node, which are valid until the next call.
func (r *Router) Route(d *record.Delta) [][]int32 {
	if r.rows == nil {
		r.rows = make([][]int32, r.Nodes)
	}
	for node := range r.rows {
		r.rows[node] = r.rows[node][:0]
		if x := r.Exchange; x.Broadcast || x.Gather && node == 0 || x.Local && node == r.Self {
			for row := range d.N {
				r.rows[node] = append(r.rows[node], int32(row))
			}
		}
	}
	for row := 0; row < d.N && len(r.Exchange.Key) > 0; row++ {
		r.key = r.key[:0]
		for _, c := range r.Exchange.Key {
			r.key = record.AppendOrdered(r.key, &d.Cols[c], row) // equal values have equal encodings, such as 1.0 and 1.00
		}
		node := xxhash.Sum64(r.key) >> 32 * uint64(r.Nodes) >> 32
		r.rows[node] = append(r.rows[node], int32(row))
	}
	return r.rows
}
