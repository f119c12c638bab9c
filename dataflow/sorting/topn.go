package sorting

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// topN keeps the rows of each group whose place in an order is above offset and up to end, and emits what changed of them.
//
// State: (op, 1) and the ordered encoding of the key are a group's head: its first rows in order, all visible ones among them.
// Rows after those are kept only if others may be taken back: (op, 2), the key and the row's bytes, with the row's weight and
// where its tie begins (varints). (op, 3) is lists of groups to forget.
type topN struct {
	rankLayout
	op         *plan.Op
	index      byte
	keep       bool
	state      opstate.State
	keys       []int
	appendOnly bool
	one        bool // only the first row of a group counts, and none is taken back
	early      bool // one, and rows that others go before are let go as they come
	expire     *plan.Expire
	passed     int64
	limit      int // see maxBeyond
	first      leaders
	best       []int32 // early: by slot, one more than the number in delta of the row that goes before the others; 0: there is none yet
	pick       []int32
	orders     [2][]byte
	chosen     bool // the next push is of what choose has returned

	table   *batch.GroupTable
	keyCols *record.Delta
	delta   *batch.Buffer
	slots   batch.SlotOrder
	emitter *operator.Emitter
	shown   int32 // where the stored row that was emitted last ends in arena; 0: it was another one
	due     timeindex.Buckets

	arena  []byte
	old    []sortkey.Row
	added  []sortkey.Row
	merged []sortkey.Row
	key    []byte
	entry  []byte
	more   []byte
}

// Spaces of a top-N's state, behind its index.
const (
	rankHeads = 1
	rankMore  = 2
	rankDue   = 3
)

// Layout describes the state of a top-N.
func Layout(p *plan.TopN) opstate.Layout {
	l := opstate.Layout{Keys: [][]int{p.Keys}, Spaces: map[byte]opstate.Space{rankHeads: {Content: opstate.Keyed}, rankMore: {Content: opstate.Keyed}}}
	if p.Expire != nil {
		l.Spaces[rankDue] = opstate.Space{Content: opstate.KeyLists}
	}
	return l
}

// maxBeyond is the bytes of rows that a head keeps behind the last visible one, so that it rarely has to be filled up when
// visible rows are taken back. Beyond twice of it they move to entries of their own.
const maxBeyond = 2 << 10

// NewTopN builds the operator for a plan.TopN.
func NewTopN(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.TopN
	more := 0
	if p.Place {
		more = 1
	}
	if err := b.CheckSchema(more); err != nil {
		return nil, err
	}
	if p.Place && b.Out.Schema[len(b.In.Schema)].Type != record.BigInt {
		return nil, operator.Defect("operator %d has a rank column that is not a bigint", b.Index)
	}
	switch p.Func {
	case plan.RankRowNumber, plan.RankRank, plan.RankDense:
	default:
		return nil, operator.Defect("operator %d has unknown ranking function %q", b.Index, p.Func)
	}
	for _, k := range p.Keys {
		if err := b.CheckColumn(k, record.Unknown); err != nil {
			return nil, err
		}
	}
	for _, k := range p.Order {
		if err := b.CheckColumn(k.Col, record.Unknown); err != nil {
			return nil, err
		}
	}
	if p.Expire != nil {
		if err := b.CheckTimeColumn(p.Expire.Col); err != nil {
			return nil, err
		}
	}
	l := newRankLayout(p, b.In.Schema)
	t := &topN{
		rankLayout: l, op: b.Op, index: b.Index, keep: b.Persistent, state: b.Env.State, keys: p.Keys,
		appendOnly: p.AppendOnly, expire: p.Expire, passed: timeindex.LastExpiredBucket(operator.NoWatermark), limit: maxBeyond,
		table: batch.NewGroupTable(l.group, false), keyCols: record.NewDelta(l.group, 0), delta: batch.NewBuffer(b.Env.Room, b.In.Schema, batch.AllNeeded(b.In.Schema)),
		emitter: operator.NewEmitter(b.Out), due: timeindex.NewBuckets(b, rankDue),
	}
	// The best row of each key, which only a better one replaces: no list of the next ones is kept.
	t.one = t.appendOnly && t.fn == plan.RankRowNumber && t.end == 1
	t.early = t.one && (t.expire == nil || slices.Contains(t.keys, t.expire.Col)) // else they say how long a group stays
	t.first = leaders{fn: t.fn, end: t.end}
	b.Out.Distinct = batch.AllColumns(len(b.Out.Schema))
	// nil would promise nothing.
	if b.Out.Distinct == nil {
		b.Out.Distinct = []int{}
	}
	return t, nil
}

func (t *topN) Push(in *record.Delta) error {
	if t.end <= t.offset {
		return nil
	}
	if t.early {
		return t.pushFirst(in)
	}
	return t.delta.Push(in)
}

// Buffered implements operator.Evictable.
func (t *topN) Buffered() int64 { return t.delta.Rows.Bytes() + t.table.Memory() }

// Evict implements operator.Evictable.
func (t *topN) Evict(to func(input int, rows *record.Delta) error) error { return to(0, &t.delta.Rows) }

func (t *topN) EndTick(tick ids.Tick, marks operator.Marks) error {
	passed := timeindex.LastExpiredBucket(marks.Horizon)
	moved := passed > t.passed
	t.passed = max(t.passed, passed)
	if t.delta.Rows.N > 0 {
		if err := t.rank(); err != nil {
			return err
		}
	}
	if moved && t.keep && t.expire != nil {
		if err := t.due.Expire(t.passed, t.expireGroup); err != nil {
			return err
		}
	}
	return t.due.Write(tick)
}

// rank handles the rows of the tick.
func (t *topN) rank() error {
	if !t.early { // else pushFirst has done it
		if err := t.slots.Assign(t.table, &t.delta.Rows, t.keys); err != nil {
			return err
		}
	}
	t.emitter.Begin()
	n := t.table.Len()
	t.keyCols.Reset()
	t.table.AppendKeys(t.keyCols.Cols, 0, n)
	t.slots.Sort(n)
	t.slots.EnablePrefetch(&t.delta.Rows, t.codec.Cols)
	for slot := range n {
		if rows := t.slots.Rows(slot); len(rows) > 0 {
			if err := t.group(slot, rows); err != nil {
				return err
			}
		}
	}
	t.table.Reset()
	t.delta.Reset()
	t.slots.Reset()
	t.best = buffer.Shrink(t.best, len(t.best))
	for c := range t.keyCols.Cols {
		t.keyCols.Cols[c].Reset()
		t.keyCols.Cols[c].Trim()
	}
	if cap(t.arena) > 4*batch.ArenaBytes {
		t.arena = nil
	}
	return t.emitter.Finish()
}

// group brings a group up to date with its rows of the tick.
func (t *topN) group(slot int, rows []int32) error {
	t.arena, t.old, t.added = t.arena[:0], t.old[:0], t.added[:0]
	head := rankHead{due: timeindex.Never}
	if t.keep {
		t.key = append(t.key[:0], t.index, rankHeads)
		for c := range t.keyCols.Cols {
			t.key = record.AppendOrdered(t.key, &t.keyCols.Cols[c], slot)
		}
		var err error
		if head, err = t.load(); err != nil {
			return err
		}
	}
	if t.one {
		t.slots.Prefetch(slot, 0)
		t.addFirst(rows)
	} else {
		t.add(slot, rows)
	}
	if len(t.added) == 0 {
		return nil
	}
	t.added = sortkey.Sort(t.added, t.arena)
	// Rows that sort behind the head get entries there. The others are merged into it, and where visible rows have gone it is filled up from behind.
	had := head.more
	rest, err := t.split(&head)
	if err != nil {
		return err
	}
	t.merged = sortkey.Merge(t.merged[:0], t.old, t.added[:rest], t.arena)
	if err := t.refill(&head); err != nil {
		return err
	}
	if rest == 0 && had == head.more && len(t.merged) == len(t.old) && t.expire == nil {
		return nil // nothing of the head changed
	}
	if err := t.emit(slot); err != nil || !t.keep {
		return err
	}
	return t.store(&head, rows)
}

// load reads the head of the group at t.key.
func (t *topN) load() (rankHead, error) {
	v, ok, err := t.state.Get(t.key)
	if err != nil || !ok {
		return rankHead{due: timeindex.Never}, err
	}
	t.arena = append(t.arena, v...)
	h, at, err := decodeRankHead(t.arena, 0, t.expire != nil)
	if err != nil {
		return h, err
	}
	t.old, err = sortkey.DecodeRows(t.old, t.arena, at)
	return h, err
}

// add encodes rows of the tick. Where none is taken back, those that can't have a place are left out.
func (t *topN) add(slot int, rows []int32) {
	in := &t.delta.Rows
	choose := t.appendOnly && int64(len(t.old)+len(rows)) > t.end
	if choose {
		t.first.begin(t.old, t.arena)
	}
	for k, i := range rows {
		if !choose { // else most rows are read by their order alone
			t.slots.Prefetch(slot, k)
		}
		r := sortkey.Row{Weight: in.Weights[i], Start: int32(len(t.arena)), Input: i + 1}
		t.arena = t.codec.AppendOrder(t.arena, in, int(i))
		r.Tie = int32(len(t.arena))
		if choose {
			if t.first.behind(t.arena[r.Start:], t.arena) {
				t.arena = t.arena[:r.Start]
				continue
			}
			if t.end <= maxLeaders {
				t.first.add(&r, t.arena)
			}
		} else {
			t.complete(&r)
		}
		t.added = append(t.added, r)
	}
	if choose { // the leaders that came last may be before rows that were added first
		t.added = slices.DeleteFunc(t.added, func(r sortkey.Row) bool { return t.first.behind(t.arena[r.Start:r.Tie], t.arena) })
		for i := range t.added {
			t.complete(&t.added[i])
		}
	}
}

// addFirst encodes the first one of the rows of the tick, unless the stored one goes before it.
func (t *topN) addFirst(rows []int32) {
	in := &t.delta.Rows
	best := sortkey.Row{}
	if len(t.old) > 0 {
		best = t.old[0]
	}
	for _, i := range rows {
		if in.Weights[i] <= 0 {
			continue
		}
		r := sortkey.Row{Weight: 1, Start: int32(len(t.arena)), Input: i + 1}
		t.arena = t.codec.AppendOrder(t.arena, in, int(i))
		r.Tie = int32(len(t.arena))
		order := -1 // the rest of a row is encoded only where the order doesn't decide
		if best.Weight > 0 {
			order = bytes.Compare(t.arena[r.Start:r.Tie], t.arena[best.Start:best.Tie])
		}
		if order == 0 {
			t.complete(&best)
			t.complete(&r)
			order = bytes.Compare(t.arena[r.Start:r.End], t.arena[best.Start:best.End])
		}
		if order < 0 {
			best = r
		}
	}
	if best.Input > 0 {
		t.complete(&best)
		t.added = append(t.added, best)
	}
}

// complete encodes the rest of a row of which there is only the order.
func (t *topN) complete(r *sortkey.Row) {
	if r.End > 0 {
		return
	}
	if int(r.Tie) != len(t.arena) {
		at := int32(len(t.arena))
		t.arena = append(t.arena, t.arena[r.Start:r.Tie]...)
		r.Start, r.Tie = at, int32(len(t.arena))
	}
	t.arena = t.codec.AppendTie(t.arena, &t.delta.Rows, int(r.Input)-1)
	r.End = int32(len(t.arena))
}

// split moves those of the added rows that sort behind the head to entries of their own, if there are such entries already.
// It returns how many remain.
func (t *topN) split(head *rankHead) (int, error) {
	if head.more == 0 || len(t.old) == 0 {
		return len(t.added), nil
	}
	last := t.old[len(t.old)-1]
	n, _ := slices.BinarySearchFunc(t.added, last, func(a, b sortkey.Row) int {
		if c := bytes.Compare(t.arena[a.Start:a.End], t.arena[b.Start:b.End]); c != 0 {
			return c
		}
		return -1 // the last row itself belongs to the head
	})
	for i := n; i < len(t.added); i++ {
		if err := t.addMore(head, &t.added[i]); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// moreKey sets t.more to the key of the entry of a row behind the head.
func (t *topN) moreKey(r *sortkey.Row) {
	t.more = append(append(append(t.more[:0], t.index, rankMore), t.key[2:]...), t.arena[r.Start:r.End]...)
}

// addMore adds the weight of a row behind the head.
func (t *topN) addMore(head *rankHead, r *sortkey.Row) error {
	t.moreKey(r)
	v, ok, err := t.state.Get(t.more)
	if err != nil {
		return err
	}
	weight := r.Weight
	if ok {
		old, _, fine := opstate.ReadInt(v)
		if !fine {
			return sortkey.Malformed()
		}
		weight += old
	}
	if weight == 0 {
		if ok {
			if head.more == 0 {
				return sortkey.Malformed()
			}
			head.more--
			return t.state.Delete(t.more)
		}
		return nil
	}
	if !ok {
		head.more++
	}
	t.entry = binary.AppendUvarint(binary.AppendVarint(t.entry[:0], weight), uint64(r.Tie-r.Start))
	return t.state.Set(t.more, t.entry)
}

// refill takes rows from behind the head while one of them may be visible.
func (t *topN) refill(head *rankHead) error {
	for head.more > 0 {
		if _, _, beyond := within(t.fn, t.end, t.merged, t.arena); beyond {
			return nil
		}
		if err := t.takeMore(head); err != nil {
			return err
		}
	}
	return nil
}

// takeMore moves the first rows from behind the head to it.
func (t *topN) takeMore(head *rankHead) error {
	lo := append([]byte{t.index, rankMore}, t.key[2:]...)
	from, size := len(t.merged), 0
	err := t.state.Scan(lo, opstate.PrefixEnd(lo), func(key, v []byte) (bool, error) {
		r := sortkey.Row{Start: int32(len(t.arena))}
		weight, rest, ok := opstate.ReadInt(v)
		tie, rest, ok2 := opstate.ReadUint(rest)
		row := key[len(lo):]
		if !ok || !ok2 || len(rest) > 0 || tie > uint64(len(row)) {
			return false, sortkey.Malformed()
		}
		t.arena = append(t.arena, row...)
		r.Weight, r.Tie, r.End = weight, r.Start+int32(tie), int32(len(t.arena))
		t.merged = append(t.merged, r)
		size += len(row)
		return size < t.limit, nil
	})
	if err != nil {
		return err
	}
	taken := t.merged[from:]
	if len(taken) == 0 || uint64(len(taken)) > head.more {
		return opstate.Corrupted("a top-N group has %d overflow rows, expected %d", len(taken), head.more)
	}
	// After the scan, during which the state must not change.
	for i := range taken {
		t.moreKey(&taken[i])
		if err := t.state.Delete(t.more); err != nil {
			return err
		}
	}
	head.more -= uint64(len(taken))
	return nil
}

// store writes the head of the group at t.key.
func (t *topN) store(head *rankHead, rows []int32) error {
	n, _, _ := within(t.fn, t.end, t.merged, t.arena)
	size := 0
	kept := len(t.merged)
	if t.appendOnly {
		kept = n
	} else if t.end < math.MaxInt64 {
		// The head is cut to limit only beyond twice as much, so that a row more doesn't spill in every tick.
		for i := n; i < len(t.merged); i++ {
			if size += int(t.merged[i].End - t.merged[i].Start); size <= 2*t.limit || i == n {
				continue
			}
			if err := t.spill(head, n); err != nil {
				return err
			}
			kept = len(t.merged)
			break
		}
	}
	if kept == 0 && head.more == 0 {
		if head.there {
			return t.state.Delete(t.key)
		}
		return nil
	}
	if t.expire != nil {
		t.setDue(head, rows)
	}
	t.entry = head.append(t.entry[:0], t.expire != nil)
	for i := range t.merged[:kept] {
		t.entry = sortkey.AppendRow(t.entry, &t.merged[i], t.arena)
	}
	return t.state.Set(t.key, t.entry)
}

// spill moves rows of the head to entries of their own, but for the first n and some after them.
func (t *topN) spill(head *rankHead, n int) error {
	size, kept := 0, n
	for ; kept < len(t.merged) && (size < t.limit || kept == n); kept++ {
		size += int(t.merged[kept].End - t.merged[kept].Start)
	}
	for i := kept; i < len(t.merged); i++ {
		if err := t.addMore(head, &t.merged[i]); err != nil {
			return err
		}
	}
	t.merged = t.merged[:kept]
	return nil
}

// setDue notes when the group may be forgotten: once all its rows may be.
func (t *topN) setDue(head *rankHead, rows []int32) {
	c := &t.delta.Rows.Cols[t.expire.Col]
	if !head.there {
		head.last = -timeindex.Never
	}
	for _, i := range rows {
		due := int64(timeindex.Never)
		if !c.Null(int(i)) {
			due = timeindex.ExpiryBucket(c.Ints[i], t.expire.Delay)
		}
		head.last = max(head.last, due)
	}
	if head.due == timeindex.Never && head.last != timeindex.Never {
		head.due = head.last
		t.due.Add(head.due, t.key[2:])
	}
}

// expireGroup deletes a group if all of its rows have expired.
func (t *topN) expireGroup(bucket int64, group []byte) error {
	t.arena, t.old = t.arena[:0], t.old[:0]
	t.key = append(append(t.key[:0], t.index, rankHeads), group...)
	head, err := t.load()
	if err != nil || !head.there || head.due != bucket {
		return err
	}
	if head.last > t.passed { // rows came since it was listed: it is listed again, by the last of them
		head.due = head.last
		if head.due != timeindex.Never {
			t.due.Add(head.due, t.key[2:])
		}
		t.entry = head.append(t.entry[:0], true)
		for i := range t.old {
			t.entry = sortkey.AppendRow(t.entry, &t.old[i], t.arena)
		}
		return t.state.Set(t.key, t.entry)
	}
	for t.merged = t.merged[:0]; head.more > 0; t.arena, t.merged = t.arena[:0], t.merged[:0] {
		if err := t.takeMore(&head); err != nil {
			return err
		}
	}
	return t.state.Delete(t.key)
}

// emit emits how the visible rows of t.merged differ from those of t.old.
func (t *topN) emit(slot int) error {
	was := places{fn: t.fn, offset: t.offset, end: t.end, rows: t.old, arena: t.arena, i: -1}
	is := was
	is.rows = t.merged
	t.shown = 0
	a, b := was.next(), is.next()
	// Both lists are sorted: they are merged, and only what differs is emitted.
	for a || b {
		order := -1
		switch {
		case !a:
			order = 1
		case b:
			x, y := &was.rows[was.i], &is.rows[is.i]
			order = bytes.Compare(t.arena[x.Start:x.End], t.arena[y.Start:y.End])
		}
		var err error
		switch {
		case order < 0:
			err = t.emitRow(slot, &was.rows[was.i], was.from, was.n, -1)
			a = was.next()
		case order > 0:
			err = t.emitRow(slot, &is.rows[is.i], is.from, is.n, 1)
			b = is.next()
		default:
			err = t.emitChange(slot, &was, &is)
			a, b = was.next(), is.next()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// emitChange emits the change of a row that was visible before and is.
func (t *topN) emitChange(slot int, was, is *places) error {
	r := &is.rows[is.i]
	if !t.place {
		return t.emitCopies(slot, r, 0, is.n-was.n)
	}
	if t.fn != plan.RankRowNumber {
		if was.from == is.from {
			return t.emitCopies(slot, r, is.from, is.n-was.n)
		}
		if err := t.emitCopies(slot, r, was.from, -was.n); err != nil {
			return err
		}
		return t.emitCopies(slot, r, is.from, is.n)
	}
	// Places [from, from+n) of both; those in both stay.
	lo, hi := max(was.from, is.from), min(was.from+was.n, is.from+is.n)
	for _, p := range []struct {
		of   *places
		sign int64
	}{{was, -1}, {is, 1}} {
		for at := p.of.from; at < p.of.from+p.of.n; at++ {
			if lo < hi && at == lo {
				at = hi - 1
				continue
			}
			if err := t.emitCopies(slot, r, at, p.sign); err != nil {
				return err
			}
		}
	}
	return nil
}

// emitRow emits a row that appears or disappears.
func (t *topN) emitRow(slot int, r *sortkey.Row, from, n, sign int64) error {
	if !t.place || t.fn != plan.RankRowNumber {
		return t.emitCopies(slot, r, from, sign*n)
	}
	for at := from; at < from+n; at++ {
		if err := t.emitCopies(slot, r, at, sign); err != nil {
			return err
		}
	}
	return nil
}

// emitCopies emits a row with a weight.
func (t *topN) emitCopies(slot int, r *sortkey.Row, place, weight int64) error {
	if weight == 0 {
		return nil
	}
	to := t.emitter.Rows()
	from, i := &t.delta.Rows, int(r.Input)-1
	switch {
	case r.Input > 0:
		t.shown = 0
	case t.shown == r.End && to.N > 0:
		from, i = to, to.N-1 // it goes from one place to another
	default:
		t.shown = r.End
		if err := t.appendRow(to, t.arena[r.Tie:r.End], t.keyCols, slot, place); err != nil {
			return err
		}
		return t.emitter.EndRow(weight)
	}
	for c := range t.delta.Rows.Cols {
		to.Cols[c].AppendFrom(&from.Cols[c], i)
	}
	if t.place {
		to.Cols[len(to.Cols)-1].AppendInt(place)
	}
	return t.emitter.EndRow(weight)
}

// The fragment and other operators find these abilities by type assertions, which would fail silently.
var (
	_ operator.Prefilter   = (*topN)(nil)
	_ operator.Forgetter   = (*topN)(nil)
	_ operator.InputStorer = (*topN)(nil)
)
