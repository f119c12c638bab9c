package join

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// asOfJoin implements plan.AsOfJoin. Each side keeps the rows of a key in a rowtree.Tree, in an order in which the match of a
// left row is always the last right row before it. A left row therefore costs one search, and a right row affects only
// the left rows between it and the next right row.
//
// State: (op, side, ordered encoding of the keys) is the root of a rowtree.Tree.
type asOfJoin struct {
	sides [2]asOfSide
	outer bool
	keep  bool
	out   *operator.Emitter
	codec sortkey.Codec // of right rows

	groups  []asOfGroup    // the tick's changes
	byKey   map[string]int // index into groups
	arena   []byte         // the bytes of the changes
	ranges  []asOfRange
	match   *record.Delta // one decoded right row
	matched []byte        // its bytes in the tree; valid within one group
	scratch record.Column
	buf     []byte
}

// asOfSide is one input of an asOfJoin.
type asOfSide struct {
	join   *asOfJoin
	index  int // 0: left
	keys   []int
	time   plan.SortKey
	rank   byte // follows the time, and decides which side comes first at equal times
	cols   []int
	tree   rowtree.Tree
	cursor rowtree.Cursor
}

// asOfGroup is the changes of one key in a tick, by side.
type asOfGroup struct {
	key     string
	changes [2][]rowtree.Change
}

// asOfRange is the left rows that follow a changed right row, up to the next right row, changed or not.
type asOfRange struct {
	to      rowtree.Key
	bounded bool          // to is set
	before  rowtree.Entry // the match of these rows before the tick
}

const (
	asOfRankStrict = iota // left rows come before right rows of the same time
	asOfRankRight
	asOfRankInclusive
)

// asOfArenaBytes is the size of the blocks in which a tick's changes are encoded.
const asOfArenaBytes = 32 << 10

// NewAsOf builds the operator for a plan.AsOfJoin.
func NewAsOf(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.AsOfJoin
	left, right := b.Inputs[0].Schema, b.Inputs[1].Schema
	if len(p.LeftKeys) != len(p.RightKeys) || !operator.SameTypes(slices.Concat(left, right), b.Out.Schema) {
		return nil, operator.Defect("operator %d (%s) has keys or columns that do not fit its inputs", b.Index, b.Op.Kind)
	}
	leftCols, rightCols := append(slices.Clone(p.LeftKeys), p.LeftTime), append(slices.Clone(p.RightKeys), p.RightTime)
	other := *b
	other.In = b.Inputs[1]
	for i, c := range leftCols {
		if err := b.CheckColumn(c, record.Unknown); err != nil {
			return nil, err
		}
		if err := other.CheckColumn(rightCols[i], left[c].Type); err != nil {
			return nil, err
		}
	}
	j := &asOfJoin{
		outer: p.Outer, keep: b.Persistent, out: operator.NewEmitter(b.Out), byKey: map[string]int{},
		codec: sortkey.Codec{Cols: batch.AllColumns(len(right))}, match: record.NewDelta(right, 1),
	}
	j.sides[0] = asOfSide{keys: p.LeftKeys, time: plan.SortKey{Col: p.LeftTime}, rank: asOfRankInclusive, cols: batch.AllColumns(len(left))}
	j.sides[1] = asOfSide{keys: p.RightKeys, time: plan.SortKey{Col: p.RightTime}, rank: asOfRankRight}
	if p.Strict {
		j.sides[0].rank = asOfRankStrict
	}
	for i := range j.sides {
		s := &j.sides[i]
		s.join, s.index, s.time.Desc = j, i, p.Forward
		s.tree = rowtree.New(b.Env.State, b.Index)
		s.cursor = s.tree.Cursor()
	}
	return j, nil
}

func (j *asOfJoin) Port(i int) operator.Port { return &j.sides[i] }

func (j *asOfJoin) Push(*record.Delta) error { return operator.Defect("an ASOF join has ports") }

func (s *asOfSide) Push(in *record.Delta) error {
	j := s.join
	for i := range in.N {
		if !in.Cols[s.time.Col].Null(i) && !slices.ContainsFunc(s.keys, func(c int) bool { return in.Cols[c].Null(i) }) {
			g := s.group(in, i)
			g.changes[s.index] = append(g.changes[s.index], s.encode(in, i))
		} else if s.index == 0 {
			// The row can never match, so it is not stored.
			j.buf = record.AppendRow(j.buf[:0], in, s.cols, i)
			if err := j.emit(j.buf, rowtree.Entry{}, in.Weight(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// group returns the changes of row i's key.
func (s *asOfSide) group(in *record.Delta, i int) *asOfGroup {
	j := s.join
	j.buf = j.buf[:0]
	for _, c := range s.keys {
		j.buf = record.AppendOrdered(j.buf, &in.Cols[c], i)
	}
	at, ok := j.byKey[string(j.buf)]
	if !ok {
		at = len(j.groups)
		j.groups = append(j.groups, asOfGroup{key: string(j.buf)})
		j.byKey[j.groups[at].key] = at
	}
	return &j.groups[at]
}

// encode returns row i as a change of the side's tree.
func (s *asOfSide) encode(in *record.Delta, i int) rowtree.Change {
	j := s.join
	j.buf = append(sortkey.AppendValue(j.buf[:0], &in.Cols[s.time.Col], i, &s.time), s.rank)
	sorted := len(j.buf)
	if s.index == 0 {
		j.buf = record.AppendRow(j.buf, in, s.cols, i)
	} else {
		// Inverted, so that the lowest of the rows with one time is the last in the tree.
		j.buf = j.codec.AppendTie(j.buf, in, i)
		invert(j.buf[sorted:])
	}
	if len(j.arena)+len(j.buf) > cap(j.arena) {
		j.arena = make([]byte, 0, max(asOfArenaBytes, len(j.buf)))
	}
	from := len(j.arena)
	j.arena = append(j.arena, j.buf...)
	return rowtree.Change{Bytes: slices.Clip(j.arena[from:]), OrderEnd: sorted, Weight: in.Weight(i)}
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}

func (j *asOfJoin) EndTick(ids.Tick, operator.Marks) error {
	for i := range j.groups {
		if err := j.apply(&j.groups[i]); err != nil {
			return err
		}
		if err := j.out.Link().Reserve(0); err != nil {
			return err
		}
		j.groups[i] = asOfGroup{}
	}
	if len(j.groups) > 0 {
		j.groups, j.byKey, j.arena, j.ranges = buffer.Shrink(j.groups, len(j.groups)), map[string]int{}, j.arena[:0], nil
		j.sides[0].tree.Close()
		j.sides[1].tree.Close()
	}
	return j.out.Finish()
}

// apply emits what the changes of one key do to the result: first the stored left rows whose match changes, then the
// changed left rows with their matches after the tick.
func (j *asOfJoin) apply(g *asOfGroup) error {
	j.matched = nil
	for i := range j.sides {
		s := &j.sides[i]
		j.buf = append(append(j.buf[:0], byte(i)), g.key...)
		if err := s.tree.Open(j.buf); err != nil {
			return err
		}
		s.cursor.Reset()
	}
	for _, changes := range g.changes {
		if err := operator.Sort(j.out.Link(), changes, func(a, b rowtree.Change) int { return a.Key().Compare(b.Key()) }); err != nil {
			return err
		}
	}
	if changes := netChanges(g.changes[1]); len(changes) > 0 {
		if err := j.changeRight(changes); err != nil {
			return err
		}
	}
	changes := netChanges(g.changes[0])
	for i := range changes {
		k := changes[i].Key()
		match, err := j.sides[1].cursor.Floor(k)
		if err != nil {
			return err
		}
		if err := j.emit(k.Row, match, changes[i].Weight); err != nil {
			return err
		}
	}
	if len(changes) == 0 || !j.keep {
		return nil
	}
	return j.sides[0].tree.Apply(changes)
}

// netChanges adds up the weights of equal rows in place. The changes must be sorted.
func netChanges(changes []rowtree.Change) []rowtree.Change {
	out := changes[:0]
	for _, c := range changes {
		if n := len(out); n > 0 && bytes.Equal(out[n-1].Bytes, c.Bytes) {
			out[n-1].Weight += c.Weight
		} else {
			out = append(out, c)
		}
	}
	return slices.DeleteFunc(out, func(c rowtree.Change) bool { return c.Weight == 0 })
}

// changeRight applies changes to the right tree, and moves the stored left rows to their new matches.
func (j *asOfJoin) changeRight(changes []rowtree.Change) error {
	left, right := &j.sides[0], &j.sides[1]
	j.ranges = j.ranges[:0]
	if !left.tree.Empty() {
		if err := j.findRanges(changes); err != nil {
			return err
		}
	}
	if err := right.tree.Apply(changes); err != nil {
		return err
	}
	right.cursor.Reset()
	for i, r := range j.ranges {
		after, err := right.cursor.Floor(changes[i].Key())
		if err != nil {
			return err
		}
		if after.Compare(r.before.Key) == 0 {
			continue
		}
		for _, pass := range [2]struct {
			match rowtree.Entry
			sign  int64
		}{{r.before, -1}, {after, 1}} {
			err := left.cursor.Above(changes[i].Key(), func(l rowtree.Entry) (bool, error) {
				if r.bounded && l.Compare(r.to) > 0 {
					return false, nil
				}
				return true, j.emit(l.Row, pass.match, pass.sign*l.Weight)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// findRanges sets a range for each change, from the right tree as it is before the changes.
func (j *asOfJoin) findRanges(changes []rowtree.Change) error {
	cursor := &j.sides[1].cursor
	for i := range changes {
		var r asOfRange
		var err error
		if r.before, err = cursor.Floor(changes[i].Key()); err != nil {
			return err
		}
		err = cursor.Above(changes[i].Key(), func(next rowtree.Entry) (bool, error) {
			r.to, r.bounded = next.Key, true
			return false, nil
		})
		if err != nil {
			return err
		}
		if i+1 < len(changes) && (!r.bounded || changes[i+1].Key().Compare(r.to) < 0) {
			r.to, r.bounded = changes[i+1].Key(), true
		}
		j.ranges = append(j.ranges, r)
	}
	return nil
}

// emit writes an encoded left row with its match, which has weight 0 if there is none.
func (j *asOfJoin) emit(left []byte, match rowtree.Entry, weight int64) error {
	if match.Weight == 0 && !j.outer {
		return nil
	}
	cols := j.sides[0].cols
	if err := record.DecodeRow(left, j.out.Rows(), cols); err != nil {
		return err
	}
	if match.Weight > 0 && !bytes.Equal(match.Row, j.matched) {
		j.match.Reset()
		j.buf = append(j.buf[:0], match.Row...)
		invert(j.buf)
		if err := j.codec.Decode(j.buf, j.match, &j.scratch); err != nil {
			return err
		}
		j.matched = match.Row
	}
	size := 0
	for c := range j.out.Rows().Cols {
		to := &j.out.Rows().Cols[c]
		switch {
		case c < len(cols):
		case match.Weight == 0:
			to.AppendNull()
		default:
			to.AppendFrom(&j.match.Cols[c-len(cols)], 0)
		}
		size += len(to.Bytes)
	}
	if err := j.out.EndRow(weight); err != nil || size < batch.ChunkBytes {
		return err
	}
	return j.out.Flush() // a large right row may be repeated for many left rows
}
