package probe

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/views/graph"
)

// knownKeyBytes is the memory of a known key besides its encoding.
const knownKeyBytes = 64

// Join tracks which right rows one probing join needs. It lives as long as the operator, and is not safe for concurrent use.
type Join struct {
	*graph.Probe
	op      operator.Prober
	filter  *dataflow.Fragment // the operators of the right source; nil if it has none
	columns []int              // that the source reads of the relation
	placed  []int              // the left columns whose hash selects the relation's partition

	known    map[string]struct{} // the keys that have been looked up, or are in requests
	bytes    int64               // of known
	requests []*Request
	key      []byte
}

// NewJoin returns the tracker for an operator.
func NewJoin(p *graph.Probe, op operator.Prober) (j *Join, err error) {
	j = &Join{Probe: p, op: op, known: map[string]struct{}{}}
	for _, at := range p.Right.From.View.Plan.PlacementInKey() {
		j.placed = append(j.placed, p.Key[at])
	}
	if j.columns, err = p.Right.ColumnsOf(p.Right.From.Schema); p.Right.Ops != nil && err == nil {
		j.filter, err = dataflow.New(p.Right.Ops, operator.Env{Mode: dataflow.Live, AppendOnly: true})
	}
	return j, err
}

// Want adds the unknown keys of left rows to the requests.
func (j *Join) Want(rows *record.Delta) {
	view := j.Right.From.View
	for i := range rows.N {
		j.key = appendKey(j.key[:0], rows, j.Key, i)
		if _, ok := j.known[string(j.key)]; ok {
			continue
		}
		key := slices.Clone(j.key)
		j.known[string(key)], j.bytes = struct{}{}, j.bytes+int64(len(key))+knownKeyBytes
		j.key = record.AppendPartitionKey(j.key[:0], rows, j.placed, i)
		p := ids.PartitionID(ring.Partition(j.key, view.Partitions))
		at := slices.IndexFunc(j.requests, func(r *Request) bool { return r.Partition == p })
		if at < 0 {
			at, j.requests = len(j.requests), append(j.requests, &Request{View: view, Partition: p, Columns: j.columns})
		}
		j.requests[at].Keys = append(j.requests[at].Keys, key)
	}
}

// Waits reports whether there are requests.
func (j *Join) Waits() bool { return len(j.requests) > 0 }

// Fetch passes each request to read, which must pass the rows to Supply. After an error it can be called again for the same tick.
func (j *Join) Fetch(tick ids.Tick, read func(*Request) error) error {
	for ; len(j.requests) > 0; j.requests = j.requests[1:] {
		j.requests[0].Tick = tick
		if err := read(j.requests[0]); err != nil {
			return err
		}
	}
	j.requests = nil
	return nil
}

// Supply passes rows of the relation to the operator, as its right source would.
func (j *Join) Supply(rows *record.Delta) (err error) {
	if j.filter != nil {
		if err := j.filter.Push(j.Right.Leaf, rows); err != nil {
			return err
		}
		if rows, err = j.filter.EndTick(0, operator.NoMarks); err != nil {
			return err
		}
	}
	return j.op.Supply(rows)
}

// Bytes returns the approximate memory of the known keys and their rows.
func (j *Join) Bytes() int64 { return j.bytes + j.op.CachedBytes() }

// Clear forgets all keys and rows. It must be called between two ticks.
func (j *Join) Clear() {
	j.known, j.bytes, j.requests = map[string]struct{}{}, 0, nil
	j.op.ClearCache()
}
