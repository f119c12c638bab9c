package ttl

import (
	"bytes"
	"cmp"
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

// expiringKeys applies a TTL to the keys of an aggregate, a DISTINCT, a top-N or a deduplication. A *lifetime* is a run of
// a key's rows of which each arrives less than the TTL after the previous ones.
//
// State: (op, spaceLastArrival, key) is the key's highest arrival time. Each such key has one timer in spaceKeyTimers. The
// timer is not moved when rows arrive: when it fires for a key that is still alive, it is set again.
type expiringKeys struct {
	index  byte
	state  opstate.State
	ttl    int64 // 0: keys never expire
	stamp  plan.Stamp
	keys   []int // input columns
	timers timeindex.Timers

	inner operator.Forgetter // nil: it deduplicates
	sees  []int              // the input columns that inner reads
	order sortkey.Codec      // of a deduplication
	out   *operator.Link
	// replaced collects the rows to retract. It is nil without plan.Deduplicate's Replaces; see takeEarliest.
	replaced *record.Delta

	table    *batch.GroupTable
	slots    batch.SlotOrder
	keyCols  *record.Delta // of the step's slots
	keyAt    []int         // all columns of keyCols
	ended    *record.Delta // keys for inner to forget
	picked   []int32       // rows to pass on
	part     record.Delta
	key, buf []byte
	best     []byte
}

func newExpiringKeys(b *operator.Builder, build BuildFunc) (expiring, error) {
	e := &expiringKeys{index: b.Index, state: b.Env.State, ttl: b.Op.TTL.Duration, stamp: b.Op.TTL.Stamps[0], out: b.Out}
	var err error
	if b.Op.Kind == plan.OpDeduplicate && b.Op.Deduplicate != nil {
		err = e.deduplicate(b)
	} else {
		err = e.wrap(b, build)
	}
	if err != nil {
		return nil, err
	}
	var schema record.Schema
	for _, k := range e.keys {
		schema = append(schema, b.In.Schema[k])
	}
	e.table, e.keyAt = batch.NewGroupTable(schema, false), batch.AllColumns(len(schema))
	e.keyCols, e.ended = record.NewDelta(schema, 0), record.NewDelta(schema, 0)
	e.timers, err = timeindex.NewTimers(b, spaceKeyTimers)
	return e, err
}

func (e *expiringKeys) deduplicate(b *operator.Builder) error {
	p := b.Op.Deduplicate
	e.keys, e.order = p.Keys, sortkey.Codec{Order: p.Order, Cols: batch.AllColumns(len(b.In.Schema))}
	if p.Replaces {
		e.replaced = record.NewDelta(b.In.Schema, 0)
	}
	err := b.CheckSchema(0)
	for _, k := range p.Keys {
		err = cmp.Or(err, b.CheckColumn(k, record.Unknown))
	}
	for _, k := range p.Order {
		err = cmp.Or(err, b.CheckColumn(k.Col, record.Unknown))
	}
	return err
}

// wrap builds the operator itself, over the input without the stamp.
func (e *expiringKeys) wrap(b *operator.Builder, build BuildFunc) error {
	in := &operator.Link{}
	for c, f := range b.In.Schema {
		if c != e.stamp.Tick && c != e.stamp.Time {
			e.sees, in.Schema = append(e.sees, c), append(in.Schema, f)
		}
	}
	in.Need = batch.AllNeeded(in.Schema)
	op, inner := *b.Op, *b
	op.TTL = plan.TTL{}
	inner.Op, inner.In, inner.Inputs = &op, in, []*operator.Link{in}
	made, err := build(&inner)
	if err != nil {
		return err
	}
	var keys []int
	if o, ok := made.(operator.Forgetter); ok {
		e.inner, keys = o, o.ExpirableKeys()
	}
	if len(keys) == 0 || e.ttl == 0 {
		return operator.Defect("operator %d (%s) cannot have this TTL", b.Index, op.Kind)
	}
	for _, k := range keys {
		e.keys = append(e.keys, e.sees[k])
	}
	b.Out.Distinct = nil // a key that starts afresh may retract a row and emit it again
	return nil
}

func (e *expiringKeys) nextExpiry() (int64, bool) { return e.timers.Due(), e.timers.HasDue() }

func (e *expiringKeys) Backlog() bool { return operator.HasBacklog(e.inner) }

func (e *expiringKeys) step(tick ids.Tick, rows []*batch.Buffer, now int64) (err error) {
	if in := &rows[0].Rows; in.N > 0 {
		err = e.take(tick, in, now)
	} else if e.Backlog() {
		err = e.inner.EndTick(tick, operator.NoMarks)
	}
	if err != nil {
		return err
	}
	if err := e.timers.Fire(now, func(_ int64, key []byte) error { return e.examine(key, now) }); err != nil {
		return err
	}
	if err := e.flushEnded(); err != nil {
		return err
	}
	return e.timers.Write(tick)
}

// take processes a step's rows.
func (e *expiringKeys) take(tick ids.Tick, in *record.Delta, now int64) error {
	if err := e.slots.Assign(e.table, in, e.keys); err != nil {
		return err
	}
	n := e.table.Len()
	e.table.AppendKeys(e.keyCols.Cols, 0, n)
	e.slots.Sort(n)
	for slot := range n {
		if rows := e.slots.Rows(slot); len(rows) > 0 {
			if err := e.takeKey(in, slot, rows, now); err != nil {
				return err
			}
		}
	}
	// Lifetimes end before the rows of the next ones are pushed.
	if err := cmp.Or(e.flushEnded(), e.flushReplaced()); err != nil {
		return err
	}
	for rows := range slices.Chunk(e.picked, batch.ChunkRows) {
		if err := e.pass(in, rows); err != nil {
			return err
		}
	}
	e.picked = buffer.Shrink(e.picked, len(e.picked))
	e.table.Reset()
	e.slots.Reset()
	for _, d := range []*record.Delta{e.keyCols, &e.part} {
		d.Reset()
		for c := range d.Cols {
			d.Cols[c].Trim()
		}
	}
	if e.inner == nil {
		return nil
	}
	return e.inner.EndTick(tick, operator.NoMarks)
}

func (e *expiringKeys) pass(in *record.Delta, rows []int32) error {
	e.part.Gather(in, rows, nil)
	if e.inner != nil {
		return e.inner.Push(e.part.Only(e.sees))
	}
	once := e.part
	once.Weights = nil
	return e.out.Emit(&once)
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
	return operator.Later(last, e.ttl)
}

func (e *expiringKeys) schedule(last int64, key []byte) {
	if at, ok := operator.TickOf(e.expiry(last), true); ok {
		e.timers.Add(int64(at), key)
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
	found, err = opstate.LoadInts(e.state, e.key, &last)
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
			e.buf = e.order.AppendTie(e.order.AppendOrder(e.buf[:0], in, int(i)), in, int(i))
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
		return opstate.Corrupted("operator %d has a timer for a key that it does not store", e.index)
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
	if e.ended.N++; e.ended.N < batch.ChunkRows {
		return nil
	}
	return e.flushEnded()
}

// flushEnded makes the wrapped operator forget the keys whose lifetime has ended.
func (e *expiringKeys) flushEnded() (err error) {
	if e.inner != nil && e.ended.N > 0 {
		err = e.inner.Forget(e.ended)
	}
	e.ended.Reset()
	for c := range e.ended.Cols {
		e.ended.Cols[c].Trim()
	}
	return err
}
