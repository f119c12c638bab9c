package dataflow

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// alert keeps the instances of an alert and what time makes of them.
//
// State: (op, 0, ordered encoding of the labels) is an instance; (op, 1, tick, labels) wakes it in that tick.
type alert struct {
	*plan.Alert
	index   byte
	cols    []int // of the query
	state   opstate.State
	rows    *batch.Buffer
	table   *batch.GroupTable
	slots   batch.SlotOrder
	wakes   timeindex.Queue
	wakeBuf []byte
	emitter *operator.Emitter

	key   []byte
	entry []byte
	nets  []netRow
	arena []byte
	woken [][]byte
}

// netRow is a row of the tick and the sum of its weights.
type netRow struct {
	from, to int // of the arena
	at       int // in the tick's rows
	weight   int64
}

// instance is what is kept for a set of labels. Times are ticks; 0: not yet.
type instance struct {
	since    int64
	fired    int64
	left     int64 // when the condition ceased, while the alert fires on for Keep
	resolved int64
	wake     int64 // the tick in which time alone changes it
	row      []byte
}

func newAlert(b *operator.Builder) (operator.Operator, error) {
	p, width := b.Op.Alert, len(b.Out.Schema)-len(plan.AlertColumns)
	if width < 0 || width > len(b.In.Schema) {
		return nil, operator.Defect("operator %d has %d columns over an input of %d", b.Index, len(b.Out.Schema), len(b.In.Schema))
	}
	for c, f := range b.Out.Schema {
		if c >= width && f.Type != plan.AlertColumns[c-width].Type {
			return nil, operator.Defect("operator %d has a column %q of type %s", b.Index, f.Name, f.Type)
		}
		if c < width && f.Type != b.In.Schema[c].Type {
			return nil, operator.Defect("operator %d declares column %d as %s, but its input is %s", b.Index, c, f.Type, b.In.Schema[c].Type)
		}
	}
	var labels record.Schema
	for _, k := range p.Keys {
		if k < 0 || k >= width {
			return nil, operator.Defect("operator %d uses column %d as a label, but has only %d columns", b.Index, k, width)
		}
		labels = append(labels, b.In.Schema[k])
	}
	for _, flag := range []int{p.On, p.Off} {
		if flag != 0 {
			if err := b.CheckColumn(flag-1, record.Boolean); err != nil {
				return nil, err
			}
		}
	}
	if p.For < 0 || p.Keep < 0 || p.Resolved < 0 {
		return nil, operator.Defect("operator %d has a negative duration", b.Index)
	}
	a := &alert{
		Alert: p, index: b.Index, cols: batch.AllColumns(width), state: b.Env.State, rows: batch.NewBuffer(b.Env.Room, b.In.Schema, batch.AllNeeded(b.In.Schema)),
		table: batch.NewGroupTable(labels, false), wakes: timeindex.NewQueue(b, 1), emitter: operator.NewEmitter(b.Out),
	}
	return a, a.wakes.Load()
}

func (a *alert) Push(in *record.Delta) error { return a.rows.Push(in) }

func (a *alert) EndTick(tick ids.Tick, _ operator.Marks) error {
	a.emitter.Begin()
	// Rows come before time: an instance that leaves in the tick in which it would fire doesn't.
	if a.rows.Rows.N > 0 {
		if err := a.changed(int64(tick)); err != nil {
			return err
		}
	}
	for a.wakes.HasDue() && a.wakes.Due() <= int64(tick) {
		if err := a.wake(int64(tick)); err != nil {
			return err
		}
	}
	return a.emitter.Finish()
}

// NextTick implements timed.
func (a *alert) NextTick() (ids.Tick, bool) {
	return ids.Tick(max(0, a.wakes.Due())), a.wakes.HasDue()
}

// changed handles the rows of the tick.
func (a *alert) changed(tick int64) error {
	in := &a.rows.Rows
	if err := a.slots.Assign(a.table, in, a.Keys); err != nil {
		return err
	}
	n := a.table.Len()
	a.slots.Sort(n)
	for slot := range n {
		rows := a.slots.Rows(slot)
		if len(rows) == 0 {
			continue
		}
		a.key = append(a.key[:0], a.index, 0)
		for _, k := range a.Keys {
			a.key = record.AppendOrdered(a.key, &in.Cols[k], int(rows[0]))
		}
		if err := a.instance(tick, rows); err != nil {
			return err
		}
	}
	a.table.Reset()
	a.rows.Reset()
	a.slots.Reset()
	if cap(a.arena) > batch.ArenaBytes {
		a.arena = nil
	}
	return nil
}

// net finds the row that the labels have at the end of the tick: -1, if there is none. Not ok: it is the one that was there.
func (a *alert) net(rows []int32) (at int, ok bool) {
	a.arena, a.nets = a.arena[:0], a.nets[:0]
	in := &a.rows.Rows
next:
	for _, i := range rows {
		from := len(a.arena)
		a.arena = record.AppendRow(a.arena, in, a.cols, int(i))
		for _, flag := range []int{a.On, a.Off} { // which may change while the row stays the same
			if flag != 0 {
				a.arena = append(a.arena, flagOf(&in.Cols[flag-1], int(i)))
			}
		}
		for k := range a.nets {
			if r := &a.nets[k]; bytes.Equal(a.arena[r.from:r.to], a.arena[from:]) {
				r.weight += in.Weight(int(i))
				a.arena = a.arena[:from]
				continue next
			}
		}
		a.nets = append(a.nets, netRow{from, len(a.arena), int(i), in.Weight(int(i))})
	}
	at = -1
	var best []byte
	for _, r := range a.nets {
		row := a.arena[r.from:r.to]
		ok = ok || r.weight != 0
		if r.weight > 0 && (at < 0 || bytes.Compare(row, best) < 0) {
			at, best = r.at, row
		}
	}
	return at, ok
}

func flagOf(c *record.Column, i int) byte {
	if !c.Null(i) && c.Bools[i] {
		return 1
	}
	return 0
}

// instance brings the instance at a.key up to date with its rows of the tick.
func (a *alert) instance(tick int64, rows []int32) error {
	at, ok := a.net(rows)
	if !ok {
		return nil
	}
	in := &a.rows.Rows
	on := at >= 0 && (a.On == 0 || flagOf(&in.Cols[a.On-1], at) == 1)
	off := at < 0 || a.Off == 0 || flagOf(&in.Cols[a.Off-1], at) == 1
	old, _, err := a.load()
	if err != nil || !on && !old.holds() { // nothing to keep, or it runs out by time
		return err
	}
	next := old
	if at >= 0 {
		next.row = record.AppendRow(nil, in, a.cols, at)
	}
	switch {
	case on && (old.since == 0 || old.resolved != 0):
		next = instance{since: tick, row: next.row}
		if a.For == 0 {
			next.fired = tick
		} else {
			next.wake = operator.CeilNow(tick + a.For)
		}
	case on && old.left != 0: // it came back before Keep was over
		next.left, next.wake = 0, 0
	case on:
	case old.since == tick:
		// What came before the view was made is ended in several pieces, all of them in one tick. What one of them began and the
		// next one takes back never was, whatever lies between the thresholds: else the state would tell where the pieces were cut.
		return a.change(&old, nil)
	case off:
		return a.ceased(tick, &old, &next)
	}
	return a.change(&old, &next)
}

// holds tells whether the condition holds, or hasn't ceased since it did.
func (i *instance) holds() bool { return i.since != 0 && i.left == 0 && i.resolved == 0 }

// ceased handles an instance whose condition doesn't hold any more.
func (a *alert) ceased(tick int64, old, next *instance) error {
	switch {
	case old.fired == 0:
		return a.change(old, nil)
	case a.Keep > 0:
		next.left, next.wake = tick, operator.CeilNow(tick+a.Keep)
	default:
		a.resolve(next, tick)
	}
	return a.change(old, next)
}

func (a *alert) resolve(i *instance, tick int64) {
	i.left, i.resolved, i.wake = 0, tick, operator.CeilNow(tick+max(1, a.Resolved))
}

// wake handles some of the instances whose time has come.
func (a *alert) wake(now int64) error {
	a.woken = a.woken[:0]
	err := a.wakes.Pop(now, func(key, _ []byte) (bool, error) {
		a.woken = append(a.woken, bytes.Clone(key[timeindex.KeyBytes:]))
		return len(a.woken) < batch.ChunkRows, nil
	})
	if err != nil {
		return err
	}
	for _, labels := range a.woken {
		a.key = append(append(a.key[:0], a.index, 0), labels...)
		old, ok, err := a.load()
		if err != nil {
			return err
		}
		if !ok || old.wake == 0 {
			return opstate.Corrupted("operator %d has a timer for an alert instance that does not exist", a.index)
		}
		next, tick := old, old.wake
		next.wake, old.wake = 0, 0 // its entry is gone
		switch {
		case old.resolved != 0:
			err = a.change(&old, nil)
		case old.left != 0:
			a.resolve(&next, tick)
			err = a.change(&old, &next)
		default:
			next.fired = tick
			err = a.change(&old, &next)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// change replaces the instance at a.key, and emits what that changes. next is nil if it goes.
func (a *alert) change(old, next *instance) error {
	if old.since != 0 && (next == nil || !old.looksLike(next)) {
		if err := a.emit(old, -1); err != nil {
			return err
		}
	}
	if old.wake != 0 && (next == nil || next.wake != old.wake) {
		if err := a.state.Delete(a.wakeKey(old.wake)); err != nil {
			return err
		}
	}
	if next == nil {
		return a.state.Delete(a.key)
	}
	if next.wake != 0 && next.wake != old.wake {
		if err := a.state.Set(a.wakeKey(next.wake), nil); err != nil {
			return err
		}
		a.wakes.Note(next.wake)
	}
	a.entry = next.append(a.entry[:0])
	if err := a.state.Set(a.key, a.entry); err != nil {
		return err
	}
	if old.looksLike(next) {
		return nil
	}
	return a.emit(next, 1)
}

func (a *alert) wakeKey(tick int64) []byte {
	a.wakeBuf = append(a.wakes.AppendKey(a.wakeBuf[:0], tick), a.key[2:]...)
	return a.wakeBuf
}

// looksLike tells whether both are the same row of the output.
func (i *instance) looksLike(j *instance) bool {
	return i.since == j.since && i.fired == j.fired && i.resolved == j.resolved && bytes.Equal(i.row, j.row)
}

func (a *alert) emit(i *instance, weight int64) error {
	out := a.emitter.Rows()
	if err := record.DecodeRow(i.row, out, a.cols); err != nil {
		return err
	}
	state := plan.AlertPending
	switch {
	case i.resolved != 0:
		state = plan.AlertResolved
	case i.fired != 0:
		state = plan.AlertFiring
	}
	more := out.Cols[len(a.cols):]
	more[0].AppendString(state)
	for c, at := range []int64{i.since, i.fired, i.resolved} {
		if at == 0 {
			more[1+c].AppendNull()
		} else {
			more[1+c].AppendInt(at)
		}
	}
	return a.emitter.EndRow(weight)
}

// load reads the instance at a.key.
func (a *alert) load() (instance, bool, error) {
	var i instance
	v, ok, err := a.state.Get(a.key)
	if err != nil || !ok {
		return i, false, err
	}
	for _, at := range i.times() {
		n, size := binary.Uvarint(v)
		if size <= 0 || n > math.MaxInt64 {
			return i, false, opstate.Corrupted("an instance of an alert of operator %d cannot be decoded", a.index)
		}
		*at, v = int64(n), v[size:]
	}
	i.row = bytes.Clone(v)
	return i, true, nil
}

func (i *instance) append(dst []byte) []byte {
	for _, at := range i.times() {
		dst = binary.AppendUvarint(dst, uint64(*at))
	}
	return append(dst, i.row...)
}

func (i *instance) times() [5]*int64 {
	return [...]*int64{&i.since, &i.fired, &i.left, &i.resolved, &i.wake}
}
