package probe

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/views/graph"
)

// sliceBytes is the memory of a requested key besides its encoding.
const sliceBytes = 24

// Join tracks which right rows one probing join needs. It lives as long as the operator, and is not safe for concurrent use.
type Join struct {
	*graph.Probe
	op      operator.Prober
	indexed operator.IndexProber // op, if it uses an index
	filter  *dataflow.Fragment   // the operators of the right source; nil if it has none
	columns []int                // that the source reads of the relation
	schema  record.Schema        // of the key

	known     *batch.GroupTable // the keys that have been looked up, or are in requests
	requests  []*Request
	requested int64 // bytes of the keys in requests

	received      []*record.Delta // of an index, for the first request
	receivedBytes int64
}

// NewJoin returns the tracker for an operator.
func NewJoin(p *graph.Probe, op operator.Prober) (j *Join, err error) {
	j = &Join{Probe: p, op: op}
	if p.Index != nil {
		if j.indexed, _ = op.(operator.IndexProber); j.indexed == nil {
			return nil, operator.Defect("operator %d cannot look up its right rows in an index", p.Op)
		}
	}
	for _, c := range p.Key {
		j.schema = append(j.schema, p.Left.Source.Schema[c])
	}
	j.known = batch.NewGroupTable(j.schema, false)
	if j.columns, err = p.Right.ColumnsOf(p.Right.From.Schema); p.Right.Ops != nil && err == nil {
		j.filter, err = dataflow.New(p.Right.Ops, operator.Env{Mode: dataflow.Live, AppendOnly: p.Index == nil})
	}
	return j, err
}

// Want adds the unknown keys of left rows to the requests.
func (j *Join) Want(rows *record.Delta) error { return j.want(rows, j.Key) }

// WantChanged does the same for changes of the right input, if the join uses an index. It reads the operator's state.
func (j *Join) WantChanged(changes *record.Delta) error {
	keys, err := j.indexed.KeysNeeded(changes)
	if keys == nil || err != nil {
		return err
	}
	return j.want(keys, batch.AllColumns(len(j.schema)))
}

func (j *Join) want(rows *record.Delta, key []int) error {
	var chunk record.Delta
	before := j.known.Len()
	for lo := 0; lo < rows.N; lo += batch.ChunkRows {
		chunk.Slice(rows, lo, min(lo+batch.ChunkRows, rows.N))
		if _, err := j.known.Assign(&chunk, key); err != nil {
			return err
		}
	}
	if n := j.known.Len() - before; n > 0 {
		keys := record.NewDelta(j.schema, n)
		j.known.AppendKeys(keys.Cols, before, j.known.Len())
		if keys.N = n; j.indexed != nil {
			j.requestEverywhere(keys)
		} else {
			j.request(keys)
		}
	}
	return nil
}

// request adds each key to the request for its partition.
func (j *Join) request(keys *record.Delta) {
	view := j.Right.From.View
	all, placed := batch.AllColumns(len(j.schema)), view.Plan.PlacementInKey()
	var hashed []byte
	for i := range keys.N {
		hashed = record.AppendPartitionKey(hashed[:0], keys, placed, i)
		key := appendKey(nil, keys, all, i)
		j.add(view.Slots[ring.Partition(hashed, view.Partitions)], key)
		j.requested += int64(cap(key))
	}
}

// requestEverywhere adds the keys to the requests for all partitions, because each has an index of its own rows.
func (j *Join) requestEverywhere(keys *record.Delta) {
	all := batch.AllColumns(len(j.schema))
	var encoded [][]byte
	for i := range keys.N {
		if slices.ContainsFunc(all, func(c int) bool { return keys.Cols[c].Null(i) }) {
			continue // it has no match, but the index may have many such rows
		}
		key := appendKey(nil, keys, all, i)
		encoded, j.requested = append(encoded, key), j.requested+int64(cap(key))
		j.indexed.Expect(key)
	}
	slices.SortFunc(encoded, bytes.Compare) // once, instead of in each partition
	for _, p := range j.Right.From.View.Slots {
		if encoded != nil {
			j.add(p, encoded...)
		}
	}
}

func (j *Join) add(p ids.PartitionID, keys ...[]byte) {
	at := slices.IndexFunc(j.requests, func(r *Request) bool { return r.Partition == p })
	if at < 0 {
		at, j.requests = len(j.requests), append(j.requests, &Request{View: j.Right.From.View, Partition: p, Index: j.Index, Columns: j.columns})
	}
	j.requests[at].Keys, j.requested = append(j.requests[at].Keys, keys...), j.requested+int64(len(keys))*sliceBytes
}

// Waits reports whether there are requests.
func (j *Join) Waits() bool { return len(j.requests) > 0 }

// Fetch passes each request to read, which must pass the rows to Supply and then call Complete. After an error it can be called again for the same tick.
func (j *Join) Fetch(tick ids.Tick, read func(*Request) error) error {
	for ; len(j.requests) > 0; j.requests = j.requests[1:] {
		j.requests[0].Tick, j.received, j.receivedBytes = tick, nil, 0
		if err := read(j.requests[0]); err != nil {
			return err
		}
	}
	j.requests, j.requested = nil, 0
	return nil
}

// Supply passes rows of the relation to the operator, as its right source would. Those of an index wait for Complete: they have weights, and must
// not count twice if the request is repeated.
func (j *Join) Supply(rows *record.Delta) (err error) {
	if j.filter != nil {
		if err := j.filter.Push(j.Right.Leaf, rows); err != nil {
			return err
		}
		if rows, err = j.filter.EndTick(0, operator.NoMarks); err != nil {
			return err
		}
	}
	if j.indexed == nil {
		return j.op.Supply(rows)
	}
	j.received, j.receivedBytes = append(j.received, rows.Clone()), j.receivedBytes+rows.Bytes()
	return nil
}

// Complete ends a request whose rows have all been supplied.
func (j *Join) Complete() error {
	if j.received == nil {
		return nil
	}
	all := record.NewDelta(j.Right.Schema, 0)
	all.Weights = []int64{}
	for _, rows := range j.received {
		for i := range rows.N {
			all.AppendRow(rows, i, rows.Weight(i))
		}
	}
	j.received, j.receivedBytes = nil, 0
	return j.op.Supply(all)
}

// Bytes returns the approximate memory of the known keys and their rows.
func (j *Join) Bytes() int64 {
	return j.known.Memory() + j.requested + j.receivedBytes + j.op.CachedBytes()
}

// Clear forgets all keys and rows. It must be called between two ticks.
func (j *Join) Clear() {
	j.known, j.requests, j.requested = batch.NewGroupTable(j.schema, false), nil, 0
	j.op.ClearCache()
}
