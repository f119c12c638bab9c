package views

import (
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/memory"
)

// What sources and targets work in is kept from one piece of work to the next: a source's decoder and rows, its workspace, and a
// target's fragment. Thousands of views would need more for that than for their state. So it is counted, and kept only while all together
// stay within ScratchBytes; a source beyond that makes it anew for each chunk, and a target after each large tick. Those that have had
// nothing to do for a while give theirs back, for others to keep.

// restScratch makes the sources that haven't read for a while give back what they work in.
func (rt *Runtime) restScratch(now time.Time) {
	rt.memory.Buffers().Rest()
	inv := rt.all.Load()
	for _, v := range inv.views {
		v.inputs.FreeIdle(now)
	}
	for _, s := range inv.sources() {
		s.FreeIdle(now)
	}
}

// smallScratch is what a target keeps in any case, in bytes.
const smallScratch = 128 << 10

// workBytes is what operators keep to work on so many rows of d, in bytes, about: many texts and the like are in the runtime's room.
func workBytes(d *record.Delta, rows int) int64 {
	n := 8 * rows
	for i := range d.Cols {
		n += 8 * rows
		if c := &d.Cols[i]; c.Type.Varlen() && rows > 0 {
			n += min(int(int64(c.Offsets[d.N]-c.Offsets[0])*int64(rows)/int64(d.N)), memory.MinPooled)
		}
	}
	return int64(n)
}

// handled notes how large a tick was. Called with mu held.
func (t *target) handled(out *record.Delta) {
	t.largest = max(t.largest, t.pushed+workBytes(out, out.N))
	t.pushed = 0
}

// keepScratch keeps a target's scratch memory after some work, or frees it. Called with mu held.
func (t *target) keepScratch(now time.Time) {
	t.worked = now
	size := 3 * t.largest // about: the operators fill such columns too, and groups have keys and values
	if t.closed || t.frag == nil || t.partial != 0 || size < min(smallScratch, t.rt.memory.ScratchLimit()) {
		return
	}
	over := t.rt.memory.AddScratch(size - t.scratch)
	if t.scratch = size; over {
		t.dropScratch()
	}
}

// dropScratch frees the target's scratch memory. Called with mu held, between two ticks.
func (t *target) dropScratch() {
	t.opBase = t.opRows()
	t.frag, t.largest = nil, 0
	t.rt.memory.AddScratch(-t.scratch)
	t.scratch = 0
}

// opRows is how many rows each operator has put out.
func (t *target) opRows() []uint64 {
	if t.frag == nil {
		return t.opBase
	}
	rows := t.frag.OpRows(nil)
	for i := range min(len(rows), len(t.opBase)) {
		rows[i] += t.opBase[i]
	}
	return rows
}

// rested makes a target that has had nothing to do for a while give back what it works in, and what it remembers of its state if there
// is no room for all of it. Called with mu held.
func (t *target) rested(now time.Time) {
	if now.Sub(t.worked) < memory.ScratchIdle || t.partial != 0 {
		return
	}
	t.group.mu.Lock()
	working := t.at.Working() // a worker that begins now waits for mu
	t.group.mu.Unlock()
	if working {
		return
	}
	if t.frag != nil { // of thousands of targets the small ones take much too
		t.dropScratch()
	}
	if t.warm && t.data.DirtyBytes() == 0 && t.rt.tight() {
		t.data.ForgetState()
		t.countTables()
	}
}

// tight tells whether the targets' state takes more memory than it may.
func (rt *Runtime) tight() bool { return rt.usage.total.Load() > rt.cfg.CacheBytes+rt.cfg.DirtyBytes }
