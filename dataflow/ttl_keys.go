package dataflow

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// expiringKeys applies a TTL to the keys of an aggregate, a DISTINCT, a top-N or a deduplication. A *lifetime* is a run of
// a key's rows of which each arrives less than the TTL after the previous ones.
//
// State: (op, spaceLastArrival, key) is the key's highest arrival time. Each such key has one timer in spaceKeyTimers. The
// timer is not moved when rows arrive: when it fires for a key that is still alive, it is set again.
type expiringKeys struct {
	index  byte
	state  State
	ttl    int64 // 0: keys never expire
	stamp  plan.Stamp
	keys   []int // input columns
	timers timers

	inner forgetter // nil: it deduplicates
	sees  []int     // the input columns that inner reads
	order rankCodec // of a deduplication
	out   *link
	// replaced collects the rows to retract. It is nil without plan.Deduplicate's Replaces; see takeEarliest.
	replaced *record.Delta

	table    *groupTable
	slots    slotOrder
	keyCols  *record.Delta // of the step's slots
	keyAt    []int         // all columns of keyCols
	ended    *record.Delta // keys for inner to forget
	picked   []int32       // rows to pass on
	part     record.Delta
	key, buf []byte
	best     []byte
}

// forgetter is an operator that can discard keys.
type forgetter interface {
	operator
	// forget retracts the rows of the given keys and deletes their state. It is called when no pushed rows are pending.
	forget(keys *record.Delta) error
}

func newExpiringKeys(b *builder) (expiring, error) {
	e := &expiringKeys{index: b.index, state: b.env.State, ttl: b.op.TTL.Duration, stamp: b.op.TTL.Stamps[0], out: b.out}
	var err error
	if b.op.Kind == plan.OpDeduplicate && b.op.Deduplicate != nil {
		err = e.deduplicate(b)
	} else {
		err = e.wrap(b)
	}
	if err != nil {
		return nil, err
	}
	var schema record.Schema
	for _, k := range e.keys {
		schema = append(schema, b.in.schema[k])
	}
	e.table, e.keyAt = newGroupTable(schema, false), columnsOf(len(schema))
	e.keyCols, e.ended = record.NewDelta(schema, 0), record.NewDelta(schema, 0)
	e.timers, err = newTimers(b, spaceKeyTimers)
	return e, err
}

func (e *expiringKeys) deduplicate(b *builder) error {
	p := b.op.Deduplicate
	e.keys, e.order = p.Keys, rankCodec{order: p.Order, cols: columnsOf(len(b.in.schema))}
	if p.Replaces {
		e.replaced = record.NewDelta(b.in.schema, 0)
	}
	err := b.sameSchema(0)
	for _, k := range p.Keys {
		err = cmp.Or(err, b.column(k, record.Unknown))
	}
	for _, k := range p.Order {
		err = cmp.Or(err, b.column(k.Col, record.Unknown))
	}
	return err
}

// wrap builds the operator itself, over the input without the stamp.
func (e *expiringKeys) wrap(b *builder) error {
	in := &link{}
	for c, f := range b.in.schema {
		if c != e.stamp.Tick && c != e.stamp.Time {
			e.sees, in.schema = append(e.sees, c), append(in.schema, f)
		}
	}
	in.need = allNeeded(in.schema)
	op, inner := *b.op, *b
	op.TTL = plan.TTL{}
	inner.op, inner.in, inner.ins = &op, in, []*link{in}
	made, err := inner.build()
	if err != nil {
		return err
	}
	var keys []int
	switch o := made.(type) {
	case *aggregate:
		if o.variant == nil && o.expiry == nil && o.phase != plan.AggPartial {
			e.inner, keys = o, o.keys
		}
	case *topN:
		if o.appendOnly && o.expire == nil {
			e.inner, keys = o, o.keys
		}
	}
	if len(keys) == 0 || e.ttl == 0 {
		return defect("operator %d (%s) cannot have this TTL", b.index, op.Kind)
	}
	for _, k := range keys {
		e.keys = append(e.keys, e.sees[k])
	}
	b.out.distinct = nil // a key that starts afresh may retract a row and emit it again
	return nil
}

func (e *expiringKeys) nextExpiry() (int64, bool) { return e.timers.due, e.timers.hasDue }

func (e *expiringKeys) backlog() bool { return hasBacklog(e.inner) }

func (e *expiringKeys) step(tick ids.Tick, rows []*gathered, now int64) (err error) {
	if in := &rows[0].rows; in.N > 0 {
		err = e.take(tick, in, now)
	} else if e.backlog() {
		err = e.inner.endTick(tick, NoMarks)
	}
	if err != nil {
		return err
	}
	if err := e.timers.fire(now, func(_ int64, key []byte) error { return e.examine(key, now) }); err != nil {
		return err
	}
	if err := e.flushEnded(); err != nil {
		return err
	}
	return e.timers.write(tick)
}

// take processes a step's rows.
func (e *expiringKeys) take(tick ids.Tick, in *record.Delta, now int64) error {
	if err := e.slots.assign(e.table, in, e.keys); err != nil {
		return err
	}
	n := e.table.n
	e.table.appendKeys(e.keyCols.Cols, 0, n)
	e.slots.sort(n)
	for slot := range n {
		if rows := e.slots.rows(slot); len(rows) > 0 {
			if err := e.takeKey(in, slot, rows, now); err != nil {
				return err
			}
		}
	}
	// Lifetimes end before the rows of the next ones are pushed.
	if err := cmp.Or(e.flushEnded(), e.flushReplaced()); err != nil {
		return err
	}
	for rows := range slices.Chunk(e.picked, chunkRows) {
		if err := e.pass(in, rows); err != nil {
			return err
		}
	}
	e.picked = buffer.Shrink(e.picked, len(e.picked))
	e.table.reset()
	e.slots.reset()
	for _, d := range []*record.Delta{e.keyCols, &e.part} {
		d.Reset()
		for c := range d.Cols {
			d.Cols[c].Trim()
		}
	}
	if e.inner == nil {
		return nil
	}
	return e.inner.endTick(tick, NoMarks)
}

func (e *expiringKeys) pass(in *record.Delta, rows []int32) error {
	e.part.Gather(in, rows, nil)
	if e.inner != nil {
		return e.inner.push(e.part.Only(e.sees))
	}
	once := e.part
	once.Weights = nil
	return e.out.emit(&once)
}

// takeKey divides a key's rows into lifetimes, and picks the rows to pass on.
func (e *expiringKeys) takeKey(in *record.Delta, slot int, rows []int32, now int64) error {
	ticks, times := in.Cols[e.stamp.Tick].Ints, in.Cols[e.stamp.Time].Ints
	slices.SortFunc(rows, func(a, b int32) int {
		return cmp.Or(cmp.Compare(ticks[a], ticks[b]), cmp.Compare(times[a], times[b]))
	})
	if e.replaced != nil {
		return e.takeEarliest(in, slot, rows, now)
	}
	stored, had, err := e.lastArrival(e.keyCols, slot)
	if err != nil {
		return err
	}
	last, start := stored, -1 // start is the first row of the newest lifetime, or -1 while the stored one continues
	for k, i := range rows {
		if k == 0 && !had || times[i] >= e.expiry(last) {
			if start >= 0 && e.inner == nil {
				e.pickFirst(in, rows[start:k])
			}
			start, last = k, times[i]
		}
		last = max(last, times[i])
	}
	alive := e.expiry(last) > now
	switch {
	case e.inner == nil && start >= 0:
		e.pickFirst(in, rows[start:])
	case e.inner != nil && alive:
		e.picked = append(e.picked, rows[max(start, 0):]...)
		if had && start >= 0 {
			e.ended.AppendRow(e.keyCols, slot, 1)
		}
	}
	// A stored key that is not alive any more has a timer that fires in this step.
	if !alive || had && (last == stored || e.ttl == 0) {
		return nil
	}
	if !had {
		e.schedule(last, record.AppendRow(e.buf[:0], e.keyCols, e.keyAt, slot))
	}
	e.buf = binary.AppendVarint(e.buf[:0], last)
	return e.state.Set(e.key, e.buf)
}

// expiry returns when a key expires whose last row arrived at a time.
func (e *expiringKeys) expiry(last int64) int64 {
	if e.ttl == 0 {
		return math.MaxInt64
	}
	return later(last, e.ttl)
}

func (e *expiringKeys) schedule(last int64, key []byte) {
	if at, ok := tickOf(e.expiry(last), true); ok {
		e.timers.add(int64(at), key)
	}
}

// setKey sets e.key to the state key of key i of keys.
func (e *expiringKeys) setKey(keys *record.Delta, i int) {
	e.key = append(e.key[:0], e.index, spaceLastArrival)
	for c := range keys.Cols {
		e.key = record.AppendOrdered(e.key, &keys.Cols[c], i)
	}
}

// lastArrival reads the entry of key i of keys, and leaves its state key in e.key.
func (e *expiringKeys) lastArrival(keys *record.Delta, i int) (last int64, found bool, err error) {
	e.setKey(keys, i)
	found, err = loadInts(e.state, e.key, &last)
	return last, found, err
}

// pickFirst picks the row that a deduplication emits for a lifetime: the first in its order among those of the first tick.
func (e *expiringKeys) pickFirst(in *record.Delta, rows []int32) {
	ticks, first := in.Cols[e.stamp.Tick].Ints, rows[0]
	if len(rows) > 1 {
		for k, i := range rows {
			if ticks[i] != ticks[first] {
				break
			}
			e.buf = e.order.appendTie(e.order.appendOrder(e.buf[:0], in, int(i)), in, int(i))
			if k == 0 || bytes.Compare(e.buf, e.best) < 0 {
				first, e.best, e.buf = i, e.buf, e.best
			}
		}
	}
	e.picked = append(e.picked, first)
}

// examine handles a timer: it expires the key, or sets the timer again.
func (e *expiringKeys) examine(key []byte, now int64) error {
	n := e.ended.N
	if err := record.DecodeRow(key, e.ended, e.keyAt); err != nil {
		return err
	}
	last, found, err := e.lastArrival(e.ended, n)
	switch {
	case err != nil:
		return err
	case !found:
		return corrupted("operator %d has a timer for a key that it does not store", e.index)
	case e.expiry(last) > now:
		e.schedule(last, key)
		for c := range e.ended.Cols {
			e.ended.Cols[c].Truncate(n)
		}
		return nil
	}
	if err := e.state.Delete(e.key); err != nil {
		return err
	}
	if e.ended.N++; e.ended.N < chunkRows {
		return nil
	}
	return e.flushEnded()
}

// flushEnded makes the wrapped operator forget the keys whose lifetime has ended.
func (e *expiringKeys) flushEnded() (err error) {
	if e.inner != nil && e.ended.N > 0 {
		err = e.inner.forget(e.ended)
	}
	e.ended.Reset()
	for c := range e.ended.Cols {
		e.ended.Cols[c].Trim()
	}
	return err
}

// forget implements forgetter.
func (a *aggregate) forget(keys *record.Delta) error {
	own := a.keyCols
	a.keyCols = keys
	defer func() { a.keyCols = own }()
	a.beginRows()
	a.clearSlot(0, 1)
	for i := range keys.N {
		a.key = append(a.key[:0], a.index)
		for c := range keys.Cols {
			a.key = record.AppendOrdered(a.key, &keys.Cols[c], i)
		}
		if err := a.forgetGroup(i); err != nil {
			return err
		}
	}
	a.resetSlots()
	return a.endRows()
}

// forgetGroup forgets the group at a.key, which is row i of a.keyCols.
func (a *aggregate) forgetGroup(i int) error {
	if had, err := a.load(0); err != nil || !had {
		return err
	}
	for _, m := range a.sets {
		m.bind(a.state, a.key)
	}
	listed, err := a.isWithheld(0)
	switch {
	case err != nil:
	case listed:
		err = a.state.Delete(a.withheldKey())
	default:
		err = a.appendResult(i, 0, -1)
	}
	if err != nil {
		return err
	}
	if err := a.flushBuf(); err != nil {
		return err
	}
	if slices.ContainsFunc(a.sets, func(m *multiset) bool { return m.spilled[0] }) {
		return deleteRange(a.state, a.key, prefixEnd(a.key))
	}
	return a.state.Delete(a.key)
}

// forget implements forgetter.
func (t *topN) forget(keys *record.Delta) error {
	own := t.keyCols
	t.keyCols = keys
	defer func() { t.keyCols = own }()
	t.emitter.begin()
	for i := range keys.N {
		t.arena, t.old, t.merged = t.arena[:0], t.old[:0], t.merged[:0]
		t.key = append(t.key[:0], t.index, rankHeads)
		for c := range keys.Cols {
			t.key = record.AppendOrdered(t.key, &keys.Cols[c], i)
		}
		if _, err := t.load(); err != nil {
			return err
		}
		if err := t.emit(i); err != nil {
			return err
		}
		if err := t.state.Delete(t.key); err != nil {
			return err
		}
	}
	return t.emitter.finish()
}
