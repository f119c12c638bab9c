package join

import (
	"reflect"
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
)

// compileWhile compiles the conditions under which the sides' rows are kept. One that is the residual isn't evaluated twice.
func (j *Operator) compileWhile(b *operator.Builder) error {
	p := b.Op.Join
	for s, e := range [2]*plan.Expr{p.LeftWhile, p.RightWhile} {
		if e == nil {
			continue
		}
		if p.Kind != plan.JoinInner {
			return operator.Defect("operator %d expires rows, which is not possible for a %s join", b.Index, p.Kind)
		}
		side := &j.sides[s]
		side.bounded = true
		if reflect.DeepEqual(e, p.Residual) {
			continue
		}
		var err error
		if side.while, side.whiles, err = compilePairs(b, e); err != nil {
			return err
		}
	}
	return nil
}

// compares tells whether column c of both sides is read to compare rows.
func (j *Operator) compares(c int) bool {
	return slices.Contains(j.reads, c) || slices.Contains(j.sides[0].whiles, c) || slices.Contains(j.sides[1].whiles, c)
}

// tallyWhile counts, for rows of side s, the pairs in which they are kept: for which v isn't false.
func (j *Operator) tallyWhile(p *pairList, s int, v *kernel.Vector) {
	of, others := p.left, p.right
	if s == 1 {
		of, others = others, of
	}
	added, met, weights := p.from[s].added, p.from[s].met, p.from[1-s].rows.Weights
	for i, row := range of {
		if v.Null(i) || v.IsTrue(i) {
			added[row] += weights[others[i]]
			met[row] = true
		}
	}
}

// alone notes for each side of a key whether the other one has no row yet: then all of its rows are kept.
func (j *Operator) alone(w *joinWork) {
	for s := range j.sides {
		j.sides[s].alone = !w.head[1-s].there && len(w.delta[1-s]) == 0
	}
}

// settleBounded notes which stored rows of side s of a key match no later row, and tells whether there are any.
func (j *Operator) settleBounded(w *joinWork, s int) (past bool) {
	side := &j.sides[s]
	if w.base[s] < 0 || side.alone {
		return false
	}
	return side.notePast(w.head[1-s].there, w.base[s], w.lo[s], w.hi[s])
}

// notePast is settleBounded for the stored rows [lo, hi), which are in old from base on.
func (s *joinSide) notePast(otherThere bool, base, lo, hi int32) (past bool) {
	// They were kept for the row that the other side had, if it had one.
	before := int64(0)
	if otherThere {
		before = 1
	}
	for i := lo; i < hi; i++ {
		r, at := &s.stored[i], base+i-lo
		r.past = before+s.old.added[at] <= 0 || !s.old.met[at]
		past = past || r.past
	}
	return past
}

// sift appends those rows of a segment of a large group to side.survivors that may still match a row. When the other side's row has changed, all segments
// are read to find its pairs anyway, and what is left is mostly a few rows.
func (j *Operator) sift(w *joinWork, s int, ref segRef) {
	side := &j.sides[s]
	side.notePast(w.head[1-s].there, ref.base, ref.lo, ref.hi)
	for i := ref.lo; i < ref.hi; i++ {
		if r := &side.stored[i]; side.keeps(j, r) {
			side.survivors = side.codec.appendRow(side.survivors, r, j.arena)
		}
	}
}

// loadSifted puts the rows that sift has left in the place of the large group at j.key, whose head is h, as if it were small.
func (j *Operator) loadSifted(side *joinSide, h *groupHead) error {
	if err := j.eachSegment(h, func(uint32) error { return j.state.Delete(j.key) }); err != nil {
		return err
	}
	h.layout, h.first, h.next, h.bytes = groupPacked, 0, 0, 0
	at := len(j.arena)
	j.arena = append(j.arena, side.survivors...)
	side.survivors = buffer.Shrink(side.survivors, len(side.survivors))
	var err error
	side.stored, err = side.codec.rows(side.stored, j.arena, at, len(j.arena))
	return err
}

// current returns those of a side's rows of a key that match what the other side has, or may do so later. Of the others the group has
// none, or some that the next change of the other side takes away.
func (j *Operator) current(side *joinSide, rows []int32) []int32 {
	j.rest = j.rest[:0]
	for _, i := range rows {
		if side.now.added[i] > 0 {
			j.rest = append(j.rest, i)
		}
	}
	return j.rest
}
