package views

import (
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/memory"
)

// Scratch memory is kept from one piece of work to the next: a source's decoder, rows and workspace, and a target's operators. Thousands of
// views would need more memory for it than for their state, so the total is limited to ScratchBytes. Above that, a source allocates it for each
// chunk, and a target after each large tick. Idle sources and targets free theirs.

// restScratch frees the scratch memory of the sources that have not read for a while.
func (v *view) restScratch(parts viewParts, now time.Time) {
	v.inputs.FreeIdle(now)
	for _, s := range parts.sources {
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

// handled records the size of a tick that has ended.
func (o *operators) handled(out *record.Delta) {
	o.largest = max(o.largest, o.pushed+workBytes(out, out.N))
	o.pushed = 0
}

// keepScratch records the end of some work. If the target is open and between two ticks, it reports the scratch memory, and frees it if the
// node is over the limit.
func (o *operators) keepScratch(now time.Time, betweenTicks bool) {
	o.worked = now
	size := 3*o.largest + o.probedBytes() // about: the operators fill such columns too, and groups have keys and values
	if !betweenTicks || o.frag == nil || size < min(smallScratch, o.budget.ScratchLimit()) {
		return
	}
	over := o.budget.AddScratch(size - o.scratch)
	if o.scratch = size; over {
		o.dropScratch()
	}
}

// dropScratch frees the operators and their scratch memory. It is called between two ticks.
func (o *operators) dropScratch() {
	o.opBase = o.opRows()
	o.frag, o.probes, o.largest = nil, nil, 0
	o.budget.AddScratch(-o.scratch)
	o.scratch = 0
}

// rested frees the scratch memory of an idle target, and also its cached state if memory is short. Called with mu held.
func (t *target) rested(now time.Time) {
	if now.Sub(t.ops.worked) < memory.ScratchIdle || t.partial != 0 {
		return
	}
	t.group.mu.Lock()
	working := t.at.Working() // a worker that begins now waits for mu
	t.group.mu.Unlock()
	if working {
		return
	}
	if t.ops.frag != nil { // of thousands of targets the small ones take much too
		t.ops.dropScratch()
	}
	if t.usage.warm && t.data.DirtyBytes() == 0 && t.rt.usage.tight() {
		t.data.ForgetState()
		t.usage.measure(t.data)
	}
}
