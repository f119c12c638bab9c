package source

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/shuffle"
)

// maxBufferBytes is the size of the largest decompressed batch whose memory a workspace keeps.
const maxBufferBytes = 4 << 20

// workspace is what a source needs to work on a chunk, and of which nothing stays in it: the fragment, with the columns that its operators fill,
// the splitter, buffers. The sources of a plan share a few in all partitions, as many as work at once.
type workspace struct {
	host  *Host
	user  *Source            // nil: nobody
	frag  *dataflow.Fragment // nil: rows are handed over as they are read
	split *shuffle.Splitter
	buf   logrows.Buffer
	input record.Delta // columns of a shared batch

	opRows []uint64 // of frag, those that were counted
	now    []uint64 // scratch for them
	most   int      // rows that frag got at once
	size   int64    // bytes, as the runtime was told
}

// workspacePool are the workspaces of a source's plan that nobody uses.
type workspacePool struct {
	mu     sync.Mutex
	free   []*workspace
	worked time.Time // when one was given back last
	pieces shuffle.Pools
	keys   shuffle.KeySampler
}

// take returns a workspace for a source.
func (d *workspacePool) take(s *Source) (*workspace, error) {
	d.mu.Lock()
	if n := len(d.free); n > 0 {
		w := d.free[n-1]
		d.free = slices.Delete(d.free, n-1, n)
		d.mu.Unlock()
		w.user = s
		return w, nil
	}
	d.mu.Unlock()
	w := &workspace{host: s.host, user: s, split: shuffle.NewSplitter(s.plan.Exchange, s.view.Partitions, &s.host.pieces, &d.pieces, &d.keys)}
	w.buf.MaxBytes = maxBufferBytes
	if s.plan.Ops == nil {
		return w, nil
	}
	var err error
	env := operator.Env{Mode: dataflow.Live, AppendOnly: s.plan.AppendOnly, Room: s.host.deps.Memory.Buffers(), PartBytes: s.set.mode.Usage.PartBytes()}
	env.Watch = func(more int64) error { return w.user.watch(more) }
	env.Meter = func() *resource.Meter { return w.user.account.Meter() }
	env.Clock = func() int64 { return w.user.account.Meter().Elapsed() }
	// A patch never needs other rows. A replacement filters in its targets, because only they know whether they have inherited the other keys.
	if s.view.Patch {
		if err := s.view.Selection.Restrict(s.plan.Stage, &env); err != nil {
			return nil, err
		}
	}
	w.frag, err = dataflow.New(s.plan.Ops, env)
	return w, err
}

// giveBack takes a workspace, to be used again if it is whole and there is room.
func (d *workspacePool) giveBack(w *workspace, whole bool, now time.Time) {
	if w == nil {
		return
	}
	size := w.bytes()
	if over := w.host.deps.Memory.AddScratch(size - w.size); !whole || over {
		w.host.deps.Memory.AddScratch(-size)
		return
	}
	w.size, w.user = size, nil
	d.mu.Lock()
	defer d.mu.Unlock()
	d.free, d.worked = append(d.free, w), now
}

// rest frees the workspaces that weren't used for a while.
func (d *workspacePool) rest(now time.Time) {
	d.mu.Lock()
	idle := len(d.free) > 0 && now.Sub(d.worked) > memory.ScratchIdle
	d.mu.Unlock()
	if idle {
		d.clear()
	}
}

// clear frees all workspaces.
func (d *workspacePool) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range d.free {
		w.host.deps.Memory.AddScratch(-w.size)
	}
	d.free = nil
}

// push gives rows to the fragment.
func (w *workspace) push(rows *record.Delta) error {
	w.most = max(w.most, min(rows.N, pushRows))
	return w.frag.Push(w.user.plan.Leaf, rows)
}

// addRows adds to each operator's rows those that have come since the last call.
func (w *workspace) addRows(rows []uint64) []uint64 {
	w.now = w.frag.OpRows(w.now[:0])
	if rows == nil {
		rows = make([]uint64, len(w.now))
	}
	if w.opRows == nil {
		w.opRows = make([]uint64, len(w.now))
	}
	for i, n := range w.now {
		rows[i] += n - w.opRows[i]
	}
	w.now, w.opRows = w.opRows, w.now
	return rows
}

// fragmentBytes is about what a fragment takes that has seen no rows.
const fragmentBytes = 16 << 10

// bytes is about what the workspace takes: each operator fills its columns, and groups have keys and values.
func (w *workspace) bytes() int64 {
	n := w.buf.Bytes()
	if w.frag != nil {
		width := 4
		for i := range w.user.plan.Ops {
			width += len(w.user.plan.Ops[i].Schema)
		}
		n += fragmentBytes + 8*width*w.most
	}
	return int64(n)
}
