package join

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// addPairs adds every pair of left and right to p, and emits those of p whenever they are a chunk.
func (j *Operator) addPairs(p *pairList, left, right []int32) error {
	if len(left) == 0 || len(right) == 0 {
		return nil
	}
	if len(left) == 1 && len(right) == 1 { // the most common case needs no calls
		p.left, p.right = append(p.left, left[0]), append(p.right, right[0])
		return j.flushFull(p)
	}
	// The longer one is copied, the shorter one repeated.
	if len(left) > len(right) {
		for _, r := range right {
			for rest := left; len(rest) > 0; {
				n := min(len(rest), batch.ChunkRows-len(p.left))
				p.left = append(p.left, rest[:n]...)
				p.right = appendRepeated(p.right, r, n)
				rest = rest[n:]
				if err := j.flushFull(p); err != nil {
					return err
				}
			}
		}
		return nil
	}
	for _, l := range left {
		for rest := right; len(rest) > 0; {
			n := min(len(rest), batch.ChunkRows-len(p.left))
			p.right = append(p.right, rest[:n]...)
			p.left = appendRepeated(p.left, l, n)
			rest = rest[n:]
			if err := j.flushFull(p); err != nil {
				return err
			}
		}
	}
	return nil
}

func appendRepeated(dst []int32, v int32, n int) []int32 {
	for range n {
		dst = append(dst, v)
	}
	return dst
}

func (j *Operator) flushFull(p *pairList) error {
	if len(p.left) < batch.ChunkRows {
		return nil
	}
	return j.emitPairs(p)
}

func (j *Operator) flushPairs() error {
	for i := range j.lists {
		if err := j.emitPairs(&j.lists[i]); err != nil {
			return err
		}
	}
	return nil
}

// emitPairs emits those of p's pairs for which the residual is true, and empties p. Pairs of large rows go a few at a time.
func (j *Operator) emitPairs(p *pairList) error {
	left, right := p.left, p.right
	for at := 0; at < len(left); {
		n := j.together(p, left[at:], right[at:])
		p.left, p.right = left[at:at+n], right[at:at+n]
		if err := j.emitTogether(p); err != nil {
			return err
		}
		at += n
	}
	p.left, p.right, p.weights = left[:0], right[:0], p.weights[:0]
	return nil
}

// maxPairBytes bounds the copies of rows that are made at a time, which no account includes.
const maxPairBytes = 2 * batch.ChunkBytes

// together returns how many of the first pairs take no more than maxPairBytes, one at least.
func (j *Operator) together(p *pairList, left, right []int32) int {
	for n := len(left); n > 1; n = (n + 1) / 2 {
		if j.bytesOf(0, p.from[0], left[:n])+j.bytesOf(1, p.from[1], right[:n]) <= maxPairBytes {
			return n
		}
	}
	return 1
}

// bytesOf returns how many bytes the texts and the like of rows take, one of them each time that it is there.
func (j *Operator) bytesOf(s int, src *joinSource, rows []int32) int {
	n := 0
	for c := range src.rows.Cols {
		col := &src.rows.Cols[c]
		if !col.Type.Varlen() || col.N != src.rows.N || src.isLate != nil && src.isLate[c] {
			continue
		}
		for _, row := range rows {
			n += int(col.Offsets[row+1] - col.Offsets[row])
		}
	}
	if src.late != nil {
		for _, row := range rows {
			r := &j.sides[s].stored[src.of[row]]
			n += int(r.to - r.late)
		}
	}
	return n
}

func (j *Operator) emitTogether(p *pairList) error {
	if err := j.out.Reserve(0); err != nil { // maybe none of many is a match
		return err
	}
	p.weigh()
	for s := range j.sides {
		if side := &j.sides[s]; side.while != nil {
			v := j.evalPairs(p, side.while, side.whiles)
			j.tallyWhile(p, s, &v)
		}
	}
	if j.residual != nil {
		v := j.evalPairs(p, j.residual, j.reads)
		for s := range j.sides {
			if side := &j.sides[s]; side.bounded && side.while == nil {
				j.tallyWhile(p, s, &v)
			}
		}
		j.filterPairs(p, &v)
	}
	for s, of := range [2][]int32{p.left, p.right} {
		if !j.sides[s].counted {
			continue
		}
		other, added := p.from[1-s].rows.Weights, p.from[s].added
		others := p.right
		if s == 1 {
			others = p.left
		}
		for i, row := range of {
			added[row] += other[others[i]]
		}
	}
	if j.pairs && len(p.left) > 0 {
		return j.gatherPairs(p)
	}
	return nil
}

// weigh sets the weights of the pairs.
func (p *pairList) weigh() {
	left, right := p.from[0].rows.Weights, p.from[1].rows.Weights
	p.weights = buffer.Resize(p.weights, len(p.left))
	for i, l := range p.left {
		p.weights[i] = left[l] * right[p.right[i]]
	}
}

// evalPairs evaluates a condition over p's pairs, of which it reads some columns.
func (j *Operator) evalPairs(p *pairList, cond kernel.Expression, reads []int) kernel.Vector {
	width := j.sides[1].first
	for _, c := range reads {
		if c < width {
			j.cand.Cols[c].Gather(&p.from[0].rows.Cols[c], p.left)
		} else {
			j.cand.Cols[c].Gather(&p.from[1].rows.Cols[c-width], p.right)
		}
	}
	j.cand.N, j.cand.Weights = len(p.left), p.weights
	return cond.Eval(&j.cand)
}

// filterPairs keeps the pairs for which v is true.
func (j *Operator) filterPairs(p *pairList, v *kernel.Vector) {
	if v.Scalar() {
		if !v.IsTrue(0) {
			p.left, p.right, p.weights = p.left[:0], p.right[:0], p.weights[:0]
		}
		return
	}
	j.pick = v.TrueRows(j.pick[:0])
	p.keep(j.pick)
}

// keep leaves some of the pairs, given in order.
func (p *pairList) keep(pick []int32) {
	n := len(pick)
	if n < len(p.left) {
		for to, from := range pick {
			p.left[to], p.right[to], p.weights[to] = p.left[from], p.right[from], p.weights[from]
		}
	}
	p.left, p.right, p.weights = p.left[:n], p.right[:n], p.weights[:n]
}

// gatherPairs emits p's pairs.
func (j *Operator) gatherPairs(p *pairList) error {
	if j.next != nil {
		if err := j.choosePairs(p); err != nil || len(p.left) == 0 {
			return err
		}
	}
	if j.direct != nil {
		return j.writePairs(p)
	}
	if err := j.gatherBoth(p, j.out.Need); err != nil {
		return err
	}
	return j.emitRows(p.weights)
}

// gatherBoth sets those columns of the output that are needed to p's pairs.
func (j *Operator) gatherBoth(p *pairList, need []bool) error {
	if err := j.gatherSide(&j.sides[0], p.from[0], p.left, need); err != nil {
		return err
	}
	return j.gatherSide(&j.sides[1], p.from[1], p.right, need)
}

// gatherSide sets the side's columns of the output, as far as they are needed, to rows of src.
func (j *Operator) gatherSide(side *joinSide, src *joinSource, rows []int32, need []bool) error {
	late := false
	for c := range src.rows.Cols {
		out := side.first + c
		switch {
		case !need[out]:
			j.rows.Cols[out].Type = src.rows.Cols[c].Type
		case src.isLate != nil && src.isLate[c]:
			late = true
		default:
			j.put(out, &src.rows.Cols[c], rows)
		}
	}
	if !late {
		return nil
	}
	// Late columns are decoded for rows that come out alone, and once for each, however many pairs it is in.
	j.pick = buffer.Resize(j.pick, len(rows))
	for i, row := range rows {
		at := src.lateAt[row]
		if at < 0 {
			at = int32(src.late.N)
			r := &side.stored[src.of[row]]
			if err := side.codec.decodeColumns(j.arena[r.late:r.to], src.late, side.late); err != nil {
				return err
			}
			src.late.N++
			src.lateAt[row] = at
		}
		j.pick[i] = at
	}
	for _, c := range side.late {
		if out := side.first + c; need[out] {
			j.put(out, &src.late.Cols[c], j.pick)
		}
	}
	return nil
}

// emitRows emits the rows whose columns are in j.rows.
func (j *Operator) emitRows(weights []int64) error {
	j.rows.N, j.rows.Weights = len(weights), weightsOf(weights)
	return j.out.Emit(&j.rows)
}

// weightsOf returns nil if all weights are 1.
func weightsOf(weights []int64) []int64 {
	for _, w := range weights {
		if w != 1 {
			return weights
		}
	}
	return nil
}

// addLone adds a row of a watched side to those that come out without a partner.
func (j *Operator) addLone(side *joinSide, src *joinSource, row int32, weight int64) error {
	p := &src.lone
	p.left, p.weights = append(p.left, row), append(p.weights, weight)
	if len(p.left) < batch.ChunkRows {
		return nil
	}
	return j.emitLone(side, src)
}

func (j *Operator) flushLone() error {
	for s := range j.sides {
		side := &j.sides[s]
		for _, src := range []*joinSource{&side.now, &side.old} {
			if err := j.emitLone(side, src); err != nil {
				return err
			}
		}
	}
	return nil
}

// emitLone emits rows of one side, with NULLs for the other one if the join is of pairs.
func (j *Operator) emitLone(side *joinSide, src *joinSource) error {
	p := &src.lone
	if len(p.left) == 0 {
		return nil
	}
	if err := j.gatherSide(side, src, p.left, j.out.Need); err != nil {
		return err
	}
	if j.pairs {
		other := &j.sides[1-side.index]
		for c := range other.need {
			if out := other.first + c; j.out.Need[out] {
				setNulls(&j.rows.Cols[out], j.out.Schema[out].Type, len(p.left))
			} else {
				j.rows.Cols[out].Type = j.out.Schema[out].Type
			}
		}
	}
	err := j.emitRows(p.weights)
	p.left, p.weights = p.left[:0], p.weights[:0]
	return err
}

// setNulls sets c to n NULLs.
func setNulls(c *record.Column, t record.Type, n int) {
	c.Type = t
	c.Reset()
	c.Resize(n)
	c.Validity = make(record.Bitmap, (n+7)>>3)
	if t.Varlen() {
		clear(c.Offsets)
		return
	}
	c.ZeroNulls()
}
