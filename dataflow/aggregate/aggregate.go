package aggregate

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Operator groups rows and computes the aggregates of each group. During a tick, each changed group has a slot in a hash
// table and in every accumulator. The stored group is read and written once, when the tick ends.
//
// State in phases single and final: (op, ordered encoding of the key) holds a version byte, the number of rows (varint), and
// the accumulators' entries. The indexes of min and max have that key as their prefix.
type Operator struct {
	index    byte
	phase    plan.AggPhase
	keys     []int
	aggs     []plan.Agg
	out      *operator.Link
	errs     *kernel.Faults
	usage    *operator.KeyUsage
	state    opstate.State
	table    *batch.GroupTable
	rows     []int64
	accs     []accumulator
	of       []int   // aggregate -> its accumulator
	parts    [][]int // aggregate -> all accumulators that its result depends on
	filling  []bool  // accumulator -> whether it takes rows; nil: all do, and the rows are counted. See Env.Filling.
	widths   []int   // aggregate -> its partial columns
	firsts   []int   // accumulator -> its first partial column in the input of phase final
	rowsCol  int     // phase final: the column with the number of rows
	filters  []int   // accumulator -> one more than the column that its rows must pass, or 0
	masked   map[int]*record.Delta
	indexed  []*indexedExtremes
	sets     []*multiset
	buckets  *buckets // phase partial of a split grouping; otherwise nil
	session  bool     // phase partial: the last two keys are times of sessions
	runs     keyRuns
	merged   []bool // slots that another one has taken up, or that have no session
	whole    bool   // what the accumulators keep is all in their entries
	distinct bool   // no two groups of a tick have the same key in the state
	fresh    bool   // distinct, and the state had nothing before the tick
	variant  variant
	expiry   *timeindex.Expiry // groups are forgotten by a time that leads their keys in the state
	withheld withheld
	keyOrder []int         // of the columns in the state's keys
	buf      *record.Delta // the rows that come out: own, or in phases single and final the sink's, if nobody else reads them
	own      *record.Delta
	passed   int // rows of buf that were passed on
	size     batch.ChunkSize
	keyCols  *record.Delta // keys of the tick's groups, from slot first on
	first    int
	key      []byte
	stored   [][]byte // keys of some slots in the state, in keyBytes
	keyBytes []byte
	old      []byte
	entry    []byte
	keep     bool // groups are stored
	ended    bool // not keep: a tick was ended
	global   bool // the one group without keys that always exists
	started  bool // global: it was emitted
	readable bool // its groups are the view's rows, and their results never fail
	quiet    bool // rows are counted, and not put out: see Fragment.EndQuietly
	appeared int64
	apart    rowGroups
	sorted   sortedKeys
	slotsOf0 []int32
	longer   []int // slots whose partials take several rows; empty between calls
	held     int64 // bytes that Env.Watch was told of
	adHoc    bool
	name     string // of AdHoc, for people
}

// Readable reports whether GroupRows can read the view's rows from the state, and no result can fail.
func (a *Operator) Readable() bool { return a.readable }

const groupVersion = 1

// variant keeps groups that aren't single rows of the state: windows made of panes, sessions.
type variant interface {
	// endTick takes the tick's n groups, which are in the aggregate's slots below n, and appends to its buf.
	endTick(n int, marks operator.Marks) error
	operator.WatermarkDriven
}

// NextDue implements operator.WatermarkDriven.
func (a *Operator) NextDue() (int64, bool) {
	if a.variant != nil {
		return a.variant.NextDue()
	}
	return operator.NoWatermark, a.global && !a.started
}

// KeyColumns implements operator.Keyed.
func (a *Operator) KeyColumns(int) (cols []int) {
	for _, k := range a.keyOrder {
		cols = append(cols, a.keys[k])
	}
	return cols
}

// Push implements operator.Port.
func (a *Operator) Push(in *record.Delta) error {
	if a.ended {
		return operator.Defect("operator %d received rows after the single tick of an ad-hoc query", a.index)
	}
	if err := a.accountAhead(in); err != nil {
		return err
	}
	if a.sorted.ascending {
		if err := a.followOrder(in); err != nil {
			return err
		}
	}
	slots, err := a.assign(in)
	if err != nil {
		return err
	}
	n := a.table.Len()
	a.rows = buffer.Extend(a.rows, n)
	switch {
	case a.filling != nil:
	case a.phase.ReadsPartials():
		addCounts(a.rows, slots, &in.Cols[a.rowsCol], in.Weights)
	default:
		batch.AddWeights(a.rows, slots, nil, in.Weights)
	}
	for c, d := range a.masked { // for aggregates with FILTER: the same rows, of weight 0 where it isn't true
		maskWeights(d, in, c)
	}
	for i, acc := range a.accs {
		acc.grow(n)
		switch {
		case a.filling != nil && !a.filling[i]:
		case a.phase.ReadsPartials():
			err = acc.merge(slots, in, a.firsts[i])
		case a.filters[i] > 0:
			err = acc.update(slots, a.masked[a.filters[i]-1])
		default:
			err = acc.update(slots, in)
		}
		if err != nil {
			return err
		}
	}
	a.table.Release()
	return a.account()
}

// maskWeights sets dst to the rows of in with weight 0 where column c isn't true.
func maskWeights(dst, in *record.Delta, c int) {
	dst.Cols, dst.N = in.Cols, in.N
	dst.Weights = buffer.Resize(dst.Weights, in.N)
	col := &in.Cols[c]
	for i := range dst.Weights {
		dst.Weights[i] = 0
		if col.Bools[i] && !col.Null(i) {
			dst.Weights[i] = in.Weight(i)
		}
	}
}

// assign gives each row its group's slot.
func (a *Operator) assign(in *record.Delta) ([]int32, error) {
	if a.sorted.runs {
		return a.assignRuns(in), nil
	}
	if a.apart.now {
		return a.assignApart(in), nil
	}
	a.apart.rows += in.N
	if len(a.keys) > 0 {
		return a.table.Assign(in, a.keys)
	}
	a.table.SetLen(1)
	a.slotsOf0 = buffer.Extend(a.slotsOf0, max(in.N, len(a.slotsOf0)))
	return a.slotsOf0[:in.N], nil
}

// EndTick implements operator.Operator.
func (a *Operator) EndTick(_ ids.Tick, marks operator.Marks) error {
	a.held = 0
	n := a.table.Len()
	if a.variant != nil {
		return a.endVariant(n, marks)
	}
	err := a.endGroups(n)
	if err == nil && a.withheld.any && *a.withheld.phase == operator.PhaseLast {
		err = a.release()
	}
	if err == nil && a.expiry != nil && !a.withheld.any {
		err = a.expiry.Advance(marks.Horizon)
	}
	return err
}

func (a *Operator) endGroups(n int) error {
	if n == 0 && (!a.global || a.started) {
		a.ended = !a.keep && a.phase != plan.AggPartial
		return nil
	}
	a.started = true
	if a.global && n == 0 { // without GROUP BY there is a row over nothing, too
		n = 1
		a.table.SetLen(n)
	}
	a.beginRows()
	var err error
	if a.phase == plan.AggPartial {
		if a.session {
			err = a.mergeSessions(n)
		}
		if err == nil {
			err = a.flushPartials(n)
		}
	} else {
		a.ended = !a.keep
		err = a.flushGroups(n)
	}
	if err == nil {
		err = a.endRows()
	}
	if err != nil {
		return err
	}
	a.reset()
	a.apart.learn(n)
	return a.closeExternal()
}

// endVariant ends a tick of groups that aren't single rows of the state.
func (a *Operator) endVariant(n int, marks operator.Marks) error {
	a.beginRows()
	for _, m := range a.sets {
		if err := m.settle(); err != nil {
			return err
		}
	}
	if err := a.variant.endTick(n, marks); err != nil {
		return err
	}
	if err := a.endRows(); err != nil {
		return err
	}
	a.ended = !a.keep
	a.reset()
	return nil
}

// beginRows makes ready for the rows that come out in a tick.
func (a *Operator) beginRows() {
	a.own.Reset()
	if a.own.Weights = a.own.Weights[:0]; a.own.Weights == nil {
		a.own.Weights = []int64{}
	}
	if a.phase != plan.AggPartial && a.out.DirectSink() != nil && !a.quiet {
		a.buf = a.out.DirectSink().Output()
		a.passed = a.buf.N
	}
	a.size.Begin(a.buf)
}

// flushBuf passes rows on once they are a full chunk, or may be large.
func (a *Operator) flushBuf() error {
	if a.buf.N-a.passed < batch.ChunkRows-1 && !a.size.Full(a.buf) && (a.withheld.sets == nil || a.buf.Bytes() < releaseBytes) {
		return nil
	}
	return a.passOn()
}

func (a *Operator) passOn() error {
	if a.buf != a.own {
		a.out.Count(uint64(a.buf.N - a.passed))
		a.passed = a.buf.N
		a.size.Begin(a.buf)
		return a.out.DirectSink().Wrote()
	}
	err := a.out.Emit(a.buf)
	a.buf.Reset()
	a.size.Begin(a.buf)
	return err
}

// endRows passes the last rows on.
func (a *Operator) endRows() error {
	err := a.passOn()
	a.buf, a.passed = a.own, 0
	return err
}

// clearSlot empties slot s, of n.
func (a *Operator) clearSlot(s, n int) {
	a.rows = buffer.Extend(a.rows, max(n, len(a.rows)))
	a.rows[s] = 0
	for _, acc := range a.accs {
		acc.grow(len(a.rows))
		acc.clear(s)
	}
}

// resetSlots forgets all slots.
func (a *Operator) resetSlots() {
	a.rows = buffer.Shrink(a.rows, len(a.rows))
	for _, acc := range a.accs {
		acc.reset()
	}
}

// addSlot adds slot src to slot dst.
func (a *Operator) addSlot(dst, src int) {
	a.rows[dst] += a.rows[src]
	for _, acc := range a.accs {
		acc.add(dst, src)
	}
}

// loadSlot sets slot s to the stored rows and accumulators that src begins with.
func (a *Operator) loadSlot(s int, src []byte) (rest []byte, ok bool) {
	a.rows[s], rest, ok = opstate.ReadInt(src)
	for _, acc := range a.accs {
		if ok {
			rest, ok = acc.load(s, rest)
		}
	}
	return rest, ok
}

// storeSlot appends what loadSlot reads.
func (a *Operator) storeSlot(dst []byte, s int) []byte {
	dst = binary.AppendVarint(dst, a.rows[s])
	for _, acc := range a.accs {
		dst = acc.store(dst, s)
	}
	return dst
}

func (a *Operator) reset() {
	a.table.Reset()
	a.resetSlots()
	a.buf.Reset()
	a.keyCols.Reset()
	for c := range a.buf.Cols {
		a.buf.Cols[c].Trim()
	}
	for c := range a.keyCols.Cols {
		if a.keyCols.Cols[c].Trim(); cap(a.keyCols.Cols[c].Ints) > 16*batch.ChunkRows {
			a.keyCols.Cols[c] = record.NewColumn(a.keyCols.Cols[c].Type, 0)
		}
	}
}

// nothing tells whether slot s says no more than that there was no row.
func (a *Operator) nothing(s int) bool {
	if a.rows[s] != 0 {
		return false
	}
	for _, acc := range a.accs {
		if !acc.empty(s) {
			return false
		}
	}
	return true
}

// mergeSessions adds up, in phase partial, the tick's groups that are in one session. What a session takes up is left in
// the slot of its first group, whose end grows.
func (a *Operator) mergeSessions(n int) error {
	for _, m := range a.sets {
		if err := m.settle(); err != nil {
			return err
		}
	}
	nk := len(a.keys) - 2
	if err := a.runs.sort(a, n, nk); err != nil {
		return err
	}
	starts, ends := a.keyCols.Cols[nk].Ints, a.keyCols.Cols[nk+1].Ints
	a.merged = buffer.Resize(a.merged, n)
	buffer.Fill(a.merged, true)
	return a.runs.each(a, func(_ []byte, slots []int32) error {
		first := slots[0]
		a.merged[first] = false
		for _, s := range slots[1:] {
			if starts[s] >= ends[first] {
				first = s
				a.merged[first] = false
				continue
			}
			ends[first] = max(ends[first], ends[s])
			a.addSlot(int(first), int(s))
		}
		return nil
	})
}

// flushPartials emits the tick's groups.
func (a *Operator) flushPartials(n int) error {
	a.buf.Weights = nil
	if a.buckets != nil {
		return a.flushBuckets(n)
	}
	for lo := 0; lo < n; {
		if a.leftOut(lo) {
			lo++
			continue
		}
		hi := lo + 1
		for hi < n && a.buf.N+hi-lo < batch.ChunkRows && !a.leftOut(hi) {
			hi++
		}
		a.appendPartials(lo, hi)
		lo = hi
		if a.buf.N >= batch.ChunkRows {
			if err := a.out.Emit(a.buf); err != nil {
				return err
			}
			a.buf.Reset()
		}
	}
	return nil
}

// leftOut tells whether there is no partial of slot s.
func (a *Operator) leftOut(s int) bool { return a.nothing(s) || a.session && a.merged[s] }

// appendPartials appends the partials of slots [lo, hi).
func (a *Operator) appendPartials(lo, hi int) {
	a.appendSlotKeys(lo, hi)
	for s := lo; s < hi; s++ {
		if a.appendRound(s, 0) {
			a.longer = append(a.longer, s)
		}
	}
	for _, s := range a.longer {
		for round, more := 1, true; more; round++ {
			a.appendSlotKeys(s, s+1)
			more = a.appendRound(s, round)
		}
	}
	a.longer = a.longer[:0]
}

// appendSlotKeys begins a row for each of slots [lo, hi).
func (a *Operator) appendSlotKeys(lo, hi int) {
	if !a.session && !a.apart.now && !a.sorted.runs {
		a.table.AppendKeys(a.buf.Cols[:len(a.keys)], lo, hi)
		return
	}
	for k := range a.keys {
		if c := &a.keyCols.Cols[k]; c.Validity == nil {
			part := c.Slice(lo, hi)
			a.buf.Cols[k].AppendAll(&part)
			continue
		}
		for s := lo; s < hi; s++ {
			a.buf.Cols[k].AppendFrom(&a.keyCols.Cols[k], s)
		}
	}
}

// appendRound ends the next row, whose keys are those of slot s.
func (a *Operator) appendRound(s, round int) (more bool) {
	if a.adHoc && len(a.sets) > 0 {
		a.sizePieces()
	}
	cols := a.buf.Cols[len(a.keys):]
	for i, width := range a.widths {
		if a.accs[a.of[i]].partial(s, round, cols[:width]) {
			more = true
		}
		cols = cols[width:]
	}
	rows := int64(0)
	if round == 0 {
		rows = a.rows[s]
	}
	cols[0].AppendInt(rows)
	a.buf.N++
	return more
}

// flushGroups merges the tick's groups with what is stored and emits those whose result changed.
func (a *Operator) flushGroups(n int) error {
	// One more slot is for what is stored.
	a.rows = buffer.Extend(a.rows, n+1)
	for _, acc := range a.accs {
		acc.grow(n + 1)
	}
	if e, ok := a.state.(opstate.Expecter); ok && a.keep {
		a.fresh = e.Expect(n) && a.distinct
		defer func() { a.fresh = false }()
	}
	stateless := !a.keep && !a.quiet && a.expiry == nil && len(a.sets)+len(a.indexed) == 0
	for lo := 0; lo < n; lo += batch.ChunkRows {
		hi := min(lo+batch.ChunkRows, n)
		a.keyCols.Reset() // some at a time: they stay in the cache
		a.table.AppendKeys(a.keyCols.Cols, lo, hi)
		a.keyCols.N, a.first = hi-lo, lo
		for s := lo; s < hi; s++ {
			at := (s - lo) % stateKeys
			if at == 0 && !stateless {
				a.encodeKeys(s, min(s+stateKeys, hi))
			}
			if a.nothing(s) && !a.global {
				continue
			}
			if stateless {
				if err := a.emitGroup(s); err != nil {
					return err
				}
				continue
			}
			a.key = append(a.key[:0], a.stored[at]...)
			a.usage.Begin()
			err := a.flushGroup(s, n)
			if a.usage.End() {
				a.usage.Name(a.index, a.stored[at][1:])
			}
			if err != nil {
				return err
			}
			if err := a.flushBuf(); err != nil {
				return err
			}
		}
	}
	a.first = 0
	if cap(a.keyBytes) > buffer.KeptBytes {
		a.stored, a.keyBytes = nil, nil
	}
	return nil
}

// emitGroup emits the result of a slot that has all of its group, none of which is in the state.
func (a *Operator) emitGroup(s int) error {
	if a.rows[s] > 0 || a.global {
		if err := a.appendResult(s, s, 1); err != nil {
			return err
		}
	}
	return a.flushBuf()
}

// stateKeys is how many groups are looked for in the state at a time: what is read of them stays in the cache until it is their turn.
const stateKeys = 128

// encodeKeys puts the keys that slots [lo, hi) have in the state into a.stored.
func (a *Operator) encodeKeys(lo, hi int) {
	a.stored, a.keyBytes = a.stored[:0], a.keyBytes[:0]
	for s := lo; s < hi; s++ {
		at := len(a.keyBytes)
		a.keyBytes = append(a.keyBytes, a.index)
		for _, k := range a.keyOrder {
			a.keyBytes = record.AppendOrdered(a.keyBytes, &a.keyCols.Cols[k], s-a.first)
		}
		a.stored = append(a.stored, a.keyBytes[at:len(a.keyBytes):len(a.keyBytes)]) // should keyBytes move, the old one remains
	}
	if w, ok := a.state.(opstate.Warmer); ok && a.keep && !a.fresh {
		w.Warm(a.stored)
	}
}

// flushGroup merges slot s with what is stored of its group, whose key is in a.key, and which is loaded to slot `stored`.
func (a *Operator) flushGroup(s, stored int) error {
	if a.expiry != nil && !a.keyCols.Cols[a.keyOrder[0]].Null(s-a.first) {
		a.expiry.Note(a.keyCols.Cols[a.keyOrder[0]].Ints[s-a.first])
	}
	if a.phase == plan.AggDedup {
		return a.dedupGroup(s, stored)
	}
	had, err := a.load(stored)
	if err != nil {
		return err
	}
	listed, err := a.isWithheld(stored)
	if err != nil {
		return err
	}
	before := a.buf.N
	for _, m := range a.sets {
		m.bind(a.state, a.key)
	}
	// The old result is taken back before the tick's rows are merged, and the new one comes after; where they are alike neither goes out.
	if a.quiet {
		a.appeared -= rowOf(had && a.rows[stored] > 0)
	} else if had && !listed && (a.rows[stored] > 0 || a.global) {
		if err := a.appendResult(s, stored, -1); err != nil {
			return err
		}
	}
	if had {
		a.rows[s] += a.rows[stored]
		for _, acc := range a.accs {
			acc.add(s, stored)
		}
	}
	for _, x := range a.indexed {
		if err := x.apply(a.state, a.key, s, stored, stored); err != nil {
			return err
		}
	}
	for _, m := range a.sets {
		if err := m.apply(s, stored); err != nil {
			return err
		}
	}
	waits, err := a.withhold(s, listed)
	if err != nil {
		return err
	}
	if a.quiet {
		a.appeared += rowOf(a.rows[s] > 0)
	} else if !waits && (a.rows[s] > 0 || a.global) {
		if err := a.appendResult(s, s, 1); err != nil {
			return err
		}
	}
	if a.buf.N == before+2 && a.unchanged(before) {
		a.dropRows(before)
	}
	if !a.keep {
		return nil
	}
	return a.store(s, had)
}

func rowOf(there bool) int64 {
	if there {
		return 1
	}
	return 0
}

// load reads the entry of the group whose key is in a.key.
func (a *Operator) load(stored int) (bool, error) {
	if a.keep && !a.fresh {
		v, ok, err := a.state.Get(a.key)
		if err != nil {
			return false, err
		}
		if ok {
			a.old = append(a.old[:0], v...)
			return true, a.decode(a.old, stored)
		}
	}
	// The slot may hold the group before this one.
	a.rows[stored] = 0
	for _, acc := range a.accs {
		acc.clear(stored)
	}
	return false, nil
}

func (a *Operator) decode(v []byte, stored int) error {
	if len(v) == 0 || v[0] != groupVersion {
		return opstate.Corrupted("a group of operator %d is stored in an unknown format version", a.index)
	}
	if rest, ok := a.loadSlot(stored, v[1:]); !ok || len(rest) > 0 {
		return opstate.Corrupted("a group of operator %d has an entry that cannot be decoded", a.index)
	}
	return nil
}

// store writes or deletes the entry of the group whose key is in a.key.
func (a *Operator) store(s int, had bool) error {
	if !a.global && a.nothing(s) {
		if had {
			return a.state.Delete(a.key)
		}
		return nil
	}
	a.entry = a.storeSlot(append(a.entry[:0], groupVersion), s)
	if had && bytes.Equal(a.entry, a.old) {
		return nil
	}
	return a.state.Set(a.key, a.entry)
}

// appendResult appends a row with the key of slot s and the results of slot `from`.
func (a *Operator) appendResult(s, from int, weight int64) error {
	cols := a.buf.Cols
	for k := range a.keys {
		cols[k].AppendFrom(&a.keyCols.Cols[k], s-a.first)
	}
	return a.appendResults(from, weight)
}

// appendResults ends a row, of which the keys are there, with the results of slot `from`.
func (a *Operator) appendResults(from int, weight int64) error {
	cols := a.buf.Cols
	for i := range a.aggs {
		c := &cols[len(a.keys)+i]
		if err := a.accs[a.of[i]].result(a.aggs[i].Func, from, c); err != nil {
			if !errors.Is(err, fault.Of(fault.Invalid)) && !errors.Is(err, fault.Of(fault.TooLarge)) {
				return err // of the state
			}
			c.AppendNull()
			a.errs.Fail(err, max(weight, 0))
		}
	}
	a.buf.Weights = append(a.buf.Weights, weight)
	a.buf.N++
	return nil
}

// unchanged tells whether the results of rows `row` and row+1 are the same.
func (a *Operator) unchanged(row int) bool {
	for c := len(a.keys); c < len(a.buf.Cols); c++ {
		if !batch.Identical(&a.buf.Cols[c], row, row+1) {
			return false
		}
	}
	return true
}

func (a *Operator) dropRows(n int) {
	for c := range a.buf.Cols {
		a.buf.Cols[c].Truncate(n)
	}
	a.buf.N, a.buf.Weights = n, a.buf.Weights[:n]
}

// The fragment and other operators find these abilities by type assertions, which would fail silently.
var (
	_ operator.WatermarkDriven = (*Operator)(nil)
	_ operator.Backlogged      = (*Operator)(nil)
	_ operator.Forgetter       = (*Operator)(nil)
)
