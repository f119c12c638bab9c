package aggregate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// keyRuns puts the slots of a tick in the order of their keys, without the last two key columns, and then of these two,
// which are times.
type keyRuns struct {
	keys  [][]byte
	order []int32
	heads []keyHead
	buf   []byte
	ends  []int
	nk    int
}

// sort fills a.keyCols with the keys of the n slots and orders those that have something and both times.
func (r *keyRuns) sort(a *Operator, n, nk int) error {
	r.nk = nk
	a.table.AppendKeys(a.keyCols.Cols, 0, n)
	a.keyCols.N = n
	one, two := &a.keyCols.Cols[nk], &a.keyCols.Cols[nk+1]
	r.keys, r.ends = buffer.Resize(r.keys, n), buffer.Resize(r.ends, n)
	r.buf, r.order = r.buf[:0], r.order[:0]
	for s := range n {
		for k := range nk {
			r.buf = record.AppendOrdered(r.buf, &a.keyCols.Cols[k], s)
		}
		r.ends[s] = len(r.buf)
		switch {
		case a.nothing(s):
		case one.Null(s) || two.Null(s):
			a.errs.LeaveOut(eventtime.ErrNullTime, max(a.rows[s], 0))
		default:
			r.order = append(r.order, int32(s))
		}
	}
	// Only once buf is complete: growing moves it.
	for s, from := 0, 0; s < n; s++ {
		r.keys[s] = r.buf[from:r.ends[s]:r.ends[s]]
		from = r.ends[s]
	}
	r.sortKeys(one.Ints, two.Ints)
	return nil
}

// keyHead is a slot with the first eight bytes of its key behind what all keys have in common. These mostly tell, and the keys lie anywhere in memory.
type keyHead struct {
	head uint64
	slot int32
}

// sortKeys orders the slots by their keys, then by the times one and two.
func (r *keyRuns) sortKeys(one, two []int64) {
	if len(r.order) < 2 {
		return
	}
	first := r.keys[r.order[0]]
	common := len(first)
	for _, s := range r.order[1:] {
		common = buffer.CommonPrefix(first[:common], r.keys[s])
	}
	r.heads = buffer.Resize(r.heads, len(r.order))
	for i, s := range r.order {
		var head [8]byte
		copy(head[:], r.keys[s][common:])
		r.heads[i] = keyHead{binary.BigEndian.Uint64(head[:]), s}
	}
	slices.SortFunc(r.heads, func(x, y keyHead) int {
		if x.head != y.head {
			return cmp.Compare(x.head, y.head)
		}
		if c := bytes.Compare(r.keys[x.slot], r.keys[y.slot]); c != 0 {
			return c
		}
		if one[x.slot] != one[y.slot] {
			return cmp.Compare(one[x.slot], one[y.slot])
		}
		return cmp.Compare(two[x.slot], two[y.slot])
	})
	for i := range r.order {
		r.order[i] = r.heads[i].slot
	}
	r.heads = buffer.Shrink(r.heads, len(r.heads))
}

// each calls fn for each key with its slots in order.
func (r *keyRuns) each(a *Operator, fn func(key []byte, slots []int32) error) error {
	for lo := 0; lo < len(r.order); {
		key := r.keys[r.order[lo]]
		hi := lo + 1
		for hi < len(r.order) && bytes.Equal(key, r.keys[r.order[hi]]) {
			hi++
		}
		if err := fn(key, r.order[lo:hi]); err != nil {
			return err
		}
		lo = hi
	}
	if cap(r.buf) > buffer.KeptBytes {
		r.buf = nil
	}
	return nil
}

// sign returns -1, 0 or 1.
func sign(v int64) int {
	switch {
	case v < 0:
		return -1
	case v > 0:
		return 1
	}
	return 0
}
