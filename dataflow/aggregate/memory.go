package aggregate

import (
	"unsafe"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// bytesOf is what a slice's elements take, without what they point to.
func bytesOf[T any](s []T) int64 {
	var one T
	return int64(len(s)) * int64(unsafe.Sizeof(one))
}

// listSamples is how many lists bytesOfLists looks at: it is called for each chunk of rows.
const listSamples = 32

// bytesOfLists is what a list for each slot takes.
func bytesOfLists[T any](lists [][]T) int64 {
	step, sampled := len(lists)/listSamples+1, int64(0)
	for i := 0; i < len(lists); i += step {
		sampled += bytesOf(lists[i])
	}
	return bytesOf(lists) + sampled*int64(step)
}

func (c *rowCount) memory() int64       { return 0 }
func (c *valueCount) memory() int64     { return bytesOf(c.n) }
func (b *boolCount) memory() int64      { return bytesOf(b.n) + bytesOf(b.trues) }
func (b *bitCount) memory() int64       { return bytesOf(b.counts) }
func (a *intSum) memory() int64         { return bytesOf(a.sums) + bytesOf(a.n) }
func (a *floatSum) memory() int64       { return a.sums.Memory() + bytesOf(a.n) }
func (v *variance) memory() int64       { return v.values.memory() + v.squares.memory() }
func (d *distinctSketch) memory() int64 { return bytesOfLists(d.regs) }
func (q *quantileSketch) memory() int64 { return bytesOfLists(q.slots) }

func (a *intervalSum) memory() int64 {
	return bytesOf(a.months) + bytesOf(a.days) + bytesOf(a.micros) + bytesOf(a.n)
}

func (a *numericSum) memory() int64 {
	return bytesOf(a.first) + int64(len(a.more))*4*int64(unsafe.Sizeof(numericPart{}))
}

func (m *moments) memory() int64 {
	n := bytesOf(m.n)
	for k := range m.sums {
		n += m.sums[k].Memory()
	}
	return n
}

func (e *extremes) memory() int64 {
	return bytesOf(e.seen) + bytesOf(e.ints) + bytesOf(e.floats) + bytesOf(e.spans) + bytesOf(e.spots) + bytesOf(e.bytes)
}

func (x *indexedExtremes) memory() int64 {
	return x.extremes.memory() + x.changes.Memory() + bytesOf(x.weights) + bytesOf(x.touched)
}

func (m *multiset) memory() int64 {
	scratch := bytesOf(m.key) + bytesOf(m.pair.Cols[1].Bytes) // significant if the values are large
	return scratch + m.direct.memory() + m.changes.Memory() + bytesOf(m.passed) + bytesOf(m.weights) + bytesOf(m.seen) + bytesOf(m.arrived) + bytesOf(m.lists) + bytesOf(m.size) + bytesOf(m.totals)
}

func (v *valueAgg) memory() int64 {
	if v.inner == nil {
		return 0
	}
	return v.inner.memory()
}

// slotMemory is what the groups take without their keys.
func (a *Operator) slotMemory() int64 {
	size := bytesOf(a.rows)
	for _, acc := range a.accs {
		size += acc.memory()
	}
	return size
}

// account tells Env.Watch how much more the tick's groups take.
func (a *Operator) account() error { return a.accountWith(0) }

// accountAhead reports what multisets are about to need for large values. They keep two encodings of each one, and build them in two more buffers.
func (a *Operator) accountAhead(in *record.Delta) error {
	if len(a.sets) == 0 || in.N == 0 || in.Bytes()/int64(in.N) < batch.ChunkBytes/4 {
		return nil
	}
	size := in.Bytes()
	for _, m := range a.sets {
		if m.packed && a.phase.ReadsPartials() { // a long list of small values
			c := &in.Cols[a.firsts[m.number]]
			size -= int64(c.Offsets[in.N] - c.Offsets[0])
		}
	}
	return a.accountWith(4*size + 2*size/int64(in.N))
}

func (a *Operator) accountWith(pending int64) error {
	if !a.out.Watched() {
		return nil
	}
	size := a.table.Memory() + a.slotMemory() + pending
	if more := size - a.held; more > 0 {
		a.held = size
		return operator.BlameClause(a.name, a.out.Reserve(more))
	}
	return nil
}
