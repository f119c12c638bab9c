package join

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Operator is an incremental hash join of input 0 (left) and input 1 (right). It buffers a tick's rows, and then looks up
// each key once. With D for the changes and S for the stored rows, it emits DL x SR + SL x DR + DL x DR. Outer, semi and
// anti joins also emit the rows that gained their first match or lost their last.
//
// A row has a match while the total weight of its matching rows is positive. Without a residual condition, that is the
// weight of the other side's group. With one, or if the other side expires, each row stores its own count.
//
// State: (op, 1, key) and (op, 2, key) are the groups of the two sides; see group.go. (op, 3) and (op, 4) are their
// timeindex.Buckets. (op, 0) has the totals for NOT IN, or the horizon of lateRows.
type Operator struct {
	index    byte
	keep     bool
	state    opstate.State
	appender opstate.Appender // state, if it is one
	warmer   opstate.Warmer   // likewise
	probed   *probedState     // state, if the right rows are only cached
	indexed  *indexedRows     // set if they come from an index
	out      *operator.Link
	usage    *operator.KeyUsage
	sides    [2]joinSide
	limit    int  // see maxSegment
	hashed   int  // see maxHashed
	pairs    bool // pairs of rows come out
	matched  bool // rows of a watched side come out when they have a match; else when they have none
	residual kernel.Expression
	reads    []int // columns of both sides that residual reads
	not      *notIn
	late     *lateRows
	next     operator.Prefilter // reads the output, and chooses; nil: nobody does
	choice   []bool             // columns of the output that it chooses by
	direct   *directSink
	writing  bool // the output is appended to direct's columns

	table   *batch.GroupTable
	keyCols *record.Delta // of the tick's keys
	passed  int64         // buckets up to this one may be forgotten

	arena  []byte
	batch  []joinWork
	lists  [3]pairList
	cand   record.Delta
	rows   record.Delta
	pick   []int32
	seq    []int32
	rest   []int32
	key    []byte
	entry  []byte
	head   []byte
	added  []groupRow
	merged []groupRow
	here   []groupRow // of one segment
	places []uint64   // see bySegment
	segs   []segRef

	ahead      [][]byte // the keys of the last prefetch, in aheadBytes
	aheadBytes []byte
}

// joinSide is one of the inputs.
type joinSide struct {
	index      int
	keys       []int
	nullsEqual bool
	need       []bool
	first      int // its first column in the output of a join of pairs
	appendOnly bool
	watched    bool
	counted    bool // watched, and the numbers of matches are stored
	totalOnly  bool // its rows say no more than how many they are
	transient  bool // its rows are joined in their tick and then forgotten
	withheld   bool // its rows of the tick are ignored in this pass; see probeRightFirst
	grows      bool // the rows of a key that are stored are read only for rows of the other side: see extend
	// dropped: rows aren't kept once there is a match: nothing can come that they would still be needed for.
	dropped bool
	// while is the condition of plan.Join's LeftWhile or RightWhile; nil: there is none, or it is the residual.
	while   kernel.Expression
	whiles  []int // columns of both sides that while reads
	bounded bool  // there is such a condition
	alone   bool  // the other side has no row of the key at hand
	sifted  bool  // survivors has what is kept of the large group at hand
	tallied bool  // the matches of its rows are counted: for the watched side's sake, or to see which rows stay
	expire  *plan.Expire
	codec   groupCodec
	early   []int    // stored columns that the residual reads (all, if there is none)
	late    []int    // other stored columns
	stores  []int    // both
	ofKey   [][2]int // columns that aren't stored, and which one of the key they are

	delta  *batch.Buffer
	slots  batch.SlotOrder // of delta
	now    joinSource
	old    joinSource
	stored []groupRow // rows of the batch's groups
	due    timeindex.Buckets

	survivors []byte // rows, encoded; see sift
}

// joinSource is rows of one side: those of the tick, or stored ones.
type joinSource struct {
	rows   *record.Delta // columns that are there for every row, and Weights
	isLate []bool        // columns that are in late instead
	late   *record.Delta
	lateAt []int32 // rows in late, or -1
	of     []int32 // stored rows
	added  []int64 // tallied: matches that were found
	met    []bool  // bounded: whether any row was met that the row is kept for
	lone   pairList
}

// pairList is pairs of rows of two sources, at most batch.ChunkRows. For rows alone, right isn't used.
type pairList struct {
	from        [2]*joinSource
	left, right []int32
	weights     []int64
}

// joinWork is a key of the tick.
type joinWork struct {
	slot  int
	delta [2][]int32
	head  [2]groupHead
	lo    [2]int32 // where its rows are in stored
	hi    [2]int32
	base  [2]int32 // where they are in old, or -1
}

// segRef is a segment of a large group in the batch; number -1 is the head.
type segRef struct {
	number       int64
	lo, hi, base int32
}

// Port implements operator.MultiInput.
func (j *Operator) Port(i int) operator.Port { return &joinPort{j, &j.sides[i]} }

// KeyColumns implements operator.Keyed.
func (j *Operator) KeyColumns(input int) []int { return j.sides[input].keys }

// Push implements operator.Port.
func (j *Operator) Push(*record.Delta) error {
	return operator.Defect("operator %d received rows without an input number", j.index)
}

// joinPort is where the rows of one side come in.
type joinPort struct {
	join *Operator
	side *joinSide
}

func (p *joinPort) Push(in *record.Delta) error {
	j, side := p.join, p.side
	if j.late != nil {
		in = j.late.filter(side, in)
	}
	nulls := false
	if !side.nullsEqual {
		for _, k := range side.keys {
			nulls = nulls || in.Cols[k].Validity != nil
		}
	}
	if !nulls {
		return side.delta.Push(in)
	}
	// A row with a NULL in its key never has a match: it comes out now or not at all, and isn't stored.
	whole, lone := j.pick[:0], []int32(nil)
	for i := range in.N {
		null := false
		for _, k := range side.keys {
			null = null || in.Cols[k].Null(i)
		}
		switch {
		case !null:
			whole = append(whole, int32(i))
		case side.watched && !j.matched:
			lone = append(lone, int32(i))
		}
	}
	j.pick = whole
	if err := side.delta.PushRows(in, whole); err != nil {
		return err
	}
	return j.emitUnmatched(side, in, lone)
}

// emitUnmatched emits rows of in that have no match and never get one.
func (j *Operator) emitUnmatched(side *joinSide, in *record.Delta, rows []int32) error {
	src := joinSource{rows: in}
	src.lone.left = rows
	for _, i := range rows {
		src.lone.weights = append(src.lone.weights, in.Weight(int(i)))
	}
	return j.emitLone(side, &src)
}

// Buffered implements operator.Evictable.
func (j *Operator) Buffered() int64 {
	return j.sides[0].delta.Rows.Bytes() + j.sides[1].delta.Rows.Bytes()
}

// Evict implements operator.Evictable.
func (j *Operator) Evict(to func(input int, rows *record.Delta) error) error {
	for s := range j.sides {
		if err := to(s, &j.sides[s].delta.Rows); err != nil {
			return err
		}
	}
	return nil
}

// EndTick implements operator.Operator.
func (j *Operator) EndTick(tick ids.Tick, marks operator.Marks) (err error) {
	if j.late != nil {
		if marks.Horizon, err = j.late.advance(marks.Horizon); err != nil {
			return err
		}
	}
	passed := timeindex.LastExpiredBucket(marks.Horizon)
	moved := passed > j.passed
	j.passed = max(passed, j.passed)
	if j.sides[0].delta.Rows.N+j.sides[1].delta.Rows.N > 0 {
		if err := j.join(); err != nil {
			return err
		}
	}
	if moved && j.keep {
		if err := j.expire(); err != nil {
			return err
		}
	}
	for s := range j.sides {
		if err := j.sides[s].due.Write(tick); err != nil {
			return err
		}
	}
	return nil
}

// join handles the rows of the tick.
func (j *Operator) join() error {
	if j.probed != nil && j.indexed == nil {
		if err := j.cacheRetracted(); err != nil {
			return err
		}
	}
	for s := range j.sides {
		if err := j.sides[s].assign(j.table); err != nil {
			return err
		}
	}
	n := j.table.Len()
	j.keyCols.Reset()
	j.table.AppendKeys(j.keyCols.Cols, 0, n)
	for s := range j.sides {
		side := &j.sides[s]
		side.slots.Sort(n)
		if j.keep && side.grows {
			side.slots.EnablePrefetch(&side.delta.Rows, side.stores)
		}
	}
	if j.not != nil {
		if err := j.startNotIn(); err != nil {
			return err
		}
	}
	// Keys are probed once both sides have their slots, so that a key's stored rows are read once a tick.
	probe := j.probeAll
	if j.keep && j.sides[0].transient {
		probe = j.probeRightFirst
	} else if !j.keep && j.not == nil && !j.sides[0].bounded && !j.sides[1].bounded {
		probe = j.probeOnce
	}
	if err := probe(); err != nil {
		return err
	}
	if j.not != nil {
		if err := j.finishNotIn(); err != nil {
			return err
		}
	}
	j.reset()
	return nil
}

// probeAll joins the rows of all keys of the tick.
func (j *Operator) probeAll() error {
	for slot := range j.table.Len() {
		if slot%prefetchSlots == 0 {
			j.prefetch(slot)
		}
		j.usage.Begin()
		err := j.probe(slot)
		if j.usage.End() {
			j.nameKey(slot)
		}
		if err != nil {
			return err
		}
	}
	return j.finishBatch()
}

// nameKey reports the key of a slot to usage, in the encoding by which keys are set aside.
func (j *Operator) nameKey(slot int) {
	j.key = j.key[:0]
	for c := range j.keyCols.Cols {
		j.key = record.AppendOrdered(j.key, &j.keyCols.Cols[c], slot)
	}
	j.usage.Name(j.index, j.key)
}

func (j *Operator) reset() {
	j.table.Reset()
	j.keyCols.Reset()
	for c := range j.keyCols.Cols {
		j.keyCols.Cols[c].Trim()
	}
	for _, d := range []*record.Delta{&j.rows, &j.cand} {
		for c := range d.Cols {
			d.Cols[c].Trim()
		}
	}
	for _, e := range []kernel.Expression{j.residual, j.sides[0].while, j.sides[1].while} {
		if e != nil {
			e.Trim()
		}
	}
	if cap(j.arena) > 4*batch.ArenaBytes {
		j.arena = nil
	}
	for s := range j.sides {
		side := &j.sides[s]
		side.delta.Reset()
		side.slots.Reset()
	}
	j.seq = buffer.Shrink(j.seq, len(j.seq))
}

// assign gives the side's rows the slots of their keys.
func (s *joinSide) assign(t *batch.GroupTable) error {
	s.now.rows = &s.delta.Rows
	if s.tallied {
		s.now.added = buffer.Resize(s.now.added, s.delta.Rows.N)
		clear(s.now.added)
	}
	if s.bounded {
		s.now.met = buffer.Resize(s.now.met, s.delta.Rows.N)
	}
	return s.slots.Assign(t, &s.delta.Rows, s.keys)
}

// rowsOf returns the side's rows of a slot.
func (s *joinSide) rowsOf(slot int) []int32 {
	if s.withheld {
		return nil
	}
	return s.slots.Rows(slot)
}

// weightOf returns the sum of the weights of some of the tick's rows.
func (s *joinSide) weightOf(rows []int32) int64 {
	sum := int64(0)
	for _, i := range rows {
		sum += s.delta.Rows.Weights[i]
	}
	return sum
}

// probe finds the pairs of a key, or has probeLarge do it when one of its groups is large.
func (j *Operator) probe(slot int) error {
	w := joinWork{slot: slot, base: [2]int32{-1, -1}}
	for s := range j.sides {
		w.delta[s] = j.sides[s].rowsOf(slot)
	}
	if len(w.delta[0])+len(w.delta[1]) == 0 {
		return nil // what the table took a NULL for at first
	}
	for s := range w.delta { // rows without a match of which nothing is asked
		if !j.keep && len(w.delta[s]) == 0 && !j.sides[1-s].watched {
			return nil
		}
	}
	if j.keep {
		if err := j.load(&w); err != nil {
			return err
		}
		for s := range j.sides {
			if w.head[s].split() && !j.rests(&w, s) {
				return j.probeLarge(slot)
			}
		}
		for s := range j.sides {
			if err := j.readGroup(&w, s); err != nil {
				return err
			}
		}
	}
	if err := j.addWork(&w); err != nil {
		return err
	}
	j.batch = append(j.batch, w)
	if len(j.arena) > batch.ArenaBytes || len(j.batch) >= batch.ChunkRows || max(len(j.sides[0].old.of), len(j.sides[1].old.of)) >= batch.ChunkRows {
		return j.finishBatch()
	}
	return nil
}

// addWork adds the pairs of a key whose groups are in memory.
func (j *Operator) addWork(w *joinWork) error {
	if !j.pairing() {
		return nil
	}
	left, right := &j.sides[0], &j.sides[1]
	j.lists[0].from = [2]*joinSource{&left.now, &right.now}
	if w.base[1] >= 0 && len(w.delta[0]) > 0 {
		if err := j.addPairs(&j.lists[1], w.delta[0], j.sequence(w.base[1], w.hi[1]-w.lo[1])); err != nil {
			return err
		}
	}
	if w.base[0] >= 0 && len(w.delta[1]) > 0 {
		if err := j.addPairs(&j.lists[2], j.sequence(w.base[0], w.hi[0]-w.lo[0]), w.delta[1]); err != nil {
			return err
		}
	}
	return j.addPairs(&j.lists[0], w.delta[0], w.delta[1])
}

// pairing tells whether pairs of rows are looked at at all.
func (j *Operator) pairing() bool { return j.pairs || j.sides[0].counted || j.sides[1].counted }

// sequence returns n numbers from `from` on.
func (j *Operator) sequence(from, n int32) []int32 {
	for i := len(j.seq); i < int(from+n); i++ {
		j.seq = append(j.seq, int32(i))
	}
	return j.seq[from : from+n]
}

// keyOf sets j.key to the key of a slot's group on side s.
func (j *Operator) keyOf(slot, s int) {
	j.key = append(j.key[:0], j.index, byte(1+s))
	for c := range j.keyCols.Cols {
		j.key = j.sides[s].codec.appendKey(j.key, &j.keyCols.Cols[c], slot)
	}
}

// load reads the heads of a key's groups.
func (j *Operator) load(w *joinWork) error {
	j.keyOf(w.slot, 0)
	for s := range j.sides {
		if j.sides[s].transient {
			continue
		}
		j.key[1] = byte(1 + s)
		if err := j.loadHead(w, s, j.rests(w, s)); err != nil {
			return err
		}
	}
	return nil
}

// rests tells whether no stored row of side s of a key is looked at in this tick.
func (j *Operator) rests(w *joinWork, s int) bool { return j.sides[s].grows && len(w.delta[1-s]) == 0 }

// loadHead reads the head of the group at j.key, and the rows that are there, unless they rest.
func (j *Operator) loadHead(w *joinWork, s int, rest bool) error {
	w.head[s] = groupHead{due: timeindex.Never}
	v, ok, err := j.state.Get(j.key)
	if err != nil || !ok {
		return err
	}
	at := len(j.arena)
	if rest {
		h, err := j.sides[s].codec.head(v, 0)
		h.resting, h.at, h.to = h.to-h.at, at, at
		w.head[s] = h
		return err
	}
	j.arena = append(j.arena, v...)
	w.head[s], err = j.sides[s].codec.head(j.arena, at)
	return err
}

// readGroup decodes the rows of a small group, as far as they are needed.
func (j *Operator) readGroup(w *joinWork, s int) error {
	side, h := &j.sides[s], &w.head[s]
	if !h.there || side.totalOnly {
		return nil
	}
	// Rows are decoded if the tick has partners for them, or if all of them get their first match or lose their last one.
	probed := j.pairing() && len(w.delta[1-s]) > 0
	if !probed && side.watched && !side.counted {
		before, after := j.totals(w, s)
		probed = (before > 0) != (after > 0)
	}
	if !probed && (side.appendOnly || len(w.delta[s]) == 0) {
		return nil // nothing is taken back: new rows are written behind the others
	}
	var err error
	w.lo[s] = int32(len(side.stored))
	if side.stored, err = side.codec.rows(side.stored, j.arena, h.at, h.to); err != nil {
		return err
	}
	w.hi[s] = int32(len(side.stored))
	if probed {
		w.base[s], err = j.decode(side, w.slot, w.lo[s], w.hi[s])
	}
	return err
}

// decode appends stored rows to the side's source, and returns where they begin there.
func (j *Operator) decode(side *joinSide, slot int, lo, hi int32) (int32, error) {
	src := &side.old
	base := int32(src.rows.N)
	for i := lo; i < hi; i++ {
		r := &side.stored[i]
		// Only what conditions and keys read is decoded here. Most rows that are found pair with few, or none, and the late columns are fetched for those alone.
		if len(side.early) > 0 {
			if err := side.codec.decodeColumns(j.arena[r.at:r.late], src.rows, side.early); err != nil {
				return 0, err
			}
		}
		src.rows.Weights = append(src.rows.Weights, r.weight)
		src.of = append(src.of, i)
	}
	for _, k := range side.ofKey {
		for range hi - lo {
			src.rows.Cols[k[0]].AppendFrom(&j.keyCols.Cols[k[1]], slot)
		}
	}
	src.rows.N = len(src.of)
	if side.tallied {
		src.added = buffer.Extend(src.added, src.rows.N)
	}
	if side.bounded {
		src.met = buffer.Extend(src.met, src.rows.N)
	}
	if len(side.late) > 0 {
		src.lateAt = buffer.Extend(src.lateAt, src.rows.N)
		buffer.Fill(src.lateAt[base:], -1)
	}
	return base, nil
}

// totals returns the weight of what matches a row of side s of a key, before and after the tick, if no numbers are
// stored.
func (j *Operator) totals(w *joinWork, s int) (before, after int64) {
	other := 1 - s
	before = w.head[other].total
	after = before + j.sides[other].weightOf(w.delta[other])
	if j.not != nil {
		return j.not.totals(before, after, j.keyCols.Cols[0].Null(w.slot))
	}
	return before, after
}

// finishBatch emits the pairs that were found and brings the groups up to date.
func (j *Operator) finishBatch() error {
	if err := j.flushPairs(); err != nil {
		return err
	}
	for i := range j.batch {
		if err := j.settle(&j.batch[i]); err != nil {
			return err
		}
	}
	if err := j.flushLone(); err != nil {
		return err
	}
	j.batch = j.batch[:0]
	j.forget()
	return nil
}

// forget drops the groups that are in memory.
func (j *Operator) forget() {
	j.arena = j.arena[:0]
	for s := range j.sides {
		side := &j.sides[s]
		side.stored = side.stored[:0]
		src := &side.old
		src.rows.Reset()
		src.late.Reset()
		for c := range src.rows.Cols {
			src.rows.Cols[c].Trim()
			src.late.Cols[c].Trim()
		}
		clear(src.added)
		clear(src.met)
		src.of, src.lateAt, src.added, src.met = src.of[:0], src.lateAt[:0], src.added[:0], src.met[:0]
	}
}

// settle emits a key's rows that have got or lost their matches, and stores its groups.
func (j *Operator) settle(w *joinWork) error {
	var dirty [2]bool
	for s := range j.sides {
		side := &j.sides[s]
		if !side.watched {
			continue
		}
		before, after := j.totals(w, s)
		if w.base[s] >= 0 {
			changed, err := j.settleOld(side, w.base[s], w.lo[s], w.hi[s], before, after)
			if err != nil {
				return err
			}
			dirty[s] = changed
		}
		if err := j.settleNow(side, w.delta[s], after); err != nil {
			return err
		}
	}
	if !j.keep {
		return nil
	}
	// Groups are written once both sides have emitted: each looks at the other one as it was.
	j.alone(w)
	for s := range j.sides {
		if j.sides[s].transient {
			continue
		}
		if j.sides[s].bounded {
			dirty[s] = j.settleBounded(w, s)
		}
		j.keyOf(w.slot, s)
		if err := j.store(w, s, dirty[s]); err != nil {
			return err
		}
	}
	return nil
}

// settleOld emits the change of stored rows, and tells whether their numbers of matches changed.
func (j *Operator) settleOld(side *joinSide, base, lo, hi int32, before, after int64) (dirty bool, err error) {
	for i := lo; i < hi; i++ {
		r, at := &side.stored[i], base+i-lo
		if side.counted {
			before = r.matches
			r.matches += side.old.added[at]
			after = r.matches
			dirty = dirty || before != after
		}
		was, is := before > 0 == j.matched, after > 0 == j.matched
		if was == is {
			continue
		}
		weight := r.weight
		if was {
			weight = -weight
		}
		if err := j.addLone(side, &side.old, at, weight); err != nil {
			return false, err
		}
	}
	return dirty, nil
}

// settleNow emits those of the tick's rows that have a match, or have none.
func (j *Operator) settleNow(side *joinSide, rows []int32, matches int64) error {
	for _, i := range rows {
		if side.counted {
			matches = side.now.added[i]
		}
		if matches > 0 == j.matched {
			if err := j.addLone(side, &side.now, i, side.delta.Rows.Weights[i]); err != nil {
				return err
			}
		}
	}
	return nil
}
