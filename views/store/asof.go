package store

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// snapshot is the state store as of the last flush, for all readers that come before the rows change.
type snapshot struct {
	snap    *storage.Snapshot
	changed uint64 // rowStore.changed when it was taken
	stored  uint64 // the same for rowStore.stored
	refs    int
}

func (p *Partition) acquire() *snapshot {
	p.snapMu.Lock()
	defer p.snapMu.Unlock()
	if s := p.snap; s != nil && s.refs > 0 && s.changed == p.rows.changed && s.stored == p.rows.stored {
		s.refs++
		return s
	}
	p.snap = &snapshot{snap: p.o.Store.Snapshot(), changed: p.rows.changed, stored: p.rows.stored, refs: 1}
	return p.snap
}

func (p *Partition) free(s *snapshot) {
	p.snapMu.Lock()
	defer p.snapMu.Unlock()
	if s.refs--; s.refs == 0 {
		_ = s.snap.Close() // fails only if the store is closed, which has released it
		if p.snap == s {
			p.snap = nil
		}
	}
}

// AsOf is the rows as of a tick, or those of an index's range. Scan has to follow, once.
type AsOf struct {
	o     *Options
	tick  ids.Tick
	from  storage.Reader
	later []TickDelta // changes since, which are taken back
	index *indexRange // nil: by the rows themselves
	done  func()      // releases the snapshot; nil: the caller does

	unstored *unstoredRows // see UnstoredAsOf; may be nil
}

// AsOf returns the rows as of a tick from the view's created_tick on, by an index if read isn't nil. All rows must be stored: the snapshot and the
// deltas to take back in it are of one moment.
func (p *Partition) AsOf(tick ids.Tick, read *plan.IndexRead) (*AsOf, error) {
	a := &AsOf{o: &p.o, tick: tick}
	if p.o.Codec.retention > 0 && tick < p.deltas.floor {
		return nil, p.deltas.notRetained(tick)
	}
	if read != nil {
		var err error
		if a.index, err = p.o.Codec.rangeOf(p.index(read.ID), read); err != nil {
			return nil, err
		}
	}
	snap := p.acquire()
	a.from, a.done = snap.snap, func() { p.free(snap) }
	if p.o.Last && p.o.Codec.layout != appended { // blocks tell their ticks; an earlier stage's rows are those of its history
		var err error
		if a.later, err = p.o.later(&p.deltas, snap.snap, tick); err != nil {
			a.done()
			return nil, err
		}
	}
	return a, nil
}

// ShippedAsOf returns the rows of a view's last stage as of a tick from a snapshot of what another node has stored here, of which the past is
// retained above floor. The caller closes the snapshot, and may scan several times until then.
func ShippedAsOf(o Options, snap *storage.Snapshot, floor, tick ids.Tick) (*AsOf, error) {
	// What blocks there are is looked up in the snapshot.
	deltas := deltaLog{prefix: o.Prefix(storage.SpaceDeltas), p: o.Partition, floor: floor, blocks: make([]deltaBlock, 1)}
	if tick < floor {
		return nil, deltas.notRetained(tick)
	}
	a := &AsOf{o: &o, tick: tick, from: snap}
	if o.Codec.layout == appended {
		return a, nil
	}
	var err error
	a.later, err = o.later(&deltas, snap, tick)
	return a, err
}

// later returns the deltas after a tick.
func (o *Options) later(l *deltaLog, r storage.Reader, tick ids.Tick) ([]TickDelta, error) {
	deltas, all, err := l.between(r, tick, maxTick, o.UndoBytes)
	if err == nil && !all {
		err = fault.New(fault.NotFound, "more than %d MiB of changes have occurred since tick %d in partition %d; read a newer tick", o.UndoBytes>>20, tick, o.Partition).
			WithReason(ReasonNotRetained)
	}
	return deltas, err
}

// Scan begins to read the rows with some keys; there may be others among them. The scan must be closed.
func (a *AsOf) Scan(keys Keys) (*Scan, error) {
	c := a.o.Codec
	s := &Scan{codec: c, readBytes: a.o.ReadBytes, restBytes: a.o.RestBytes, out: c.newRows(), keys: keys, release: a.done}
	open := s.openRows
	if a.index != nil {
		open = s.openIndex
	}
	var err error
	if s.inState, err = c.reader(); err == nil {
		err = open(a)
	}
	if err != nil {
		if a.done != nil {
			a.done()
		}
		return nil, err
	}
	return s, nil
}

// openRows begins with the rows themselves.
func (s *Scan) openRows(a *AsOf) error {
	rows, keys := a.o.rowsPrefix(), s.keys
	s.skip = len(rows)
	if s.codec.ranked != nil {
		var err error
		if keys.from, err = s.inState.group(keys.Prefix); err != nil {
			return err
		}
		keys.to = keys.from
	}
	lo, hi := keys.bounds(rows)
	if s.codec.layout == appended {
		lo = binary.BigEndian.AppendUint64(a.o.Prefix(storage.SpaceRows), uint64(s.codec.firstVisible(a.tick)))
		hi = binary.BigEndian.AppendUint64(a.o.Prefix(storage.SpaceRows), uint64(min(a.tick, math.MaxUint64-1))+1)
	}
	var err error
	if s.undo, err = s.codec.undo(a.later, func(k []byte, _ *record.Delta, _ int) bool { return s.keys.have(k) }); err != nil {
		return err
	}
	a.unstored.addTo(s.undo)
	if s.codec.Order() != nil && s.undo.old.N > 0 {
		s.undo.inOrder(s.keys.Backwards)
	}
	return s.begin(a.from, lo, hi)
}

// openIndex begins with the entries of an index.
func (s *Scan) openIndex(a *AsOf) error {
	x := a.index.x
	s.skip = len(x.table.prefix)
	s.by = &entries{rows: a.o.rowsPrefix(), from: a.from, inState: s.inState}
	if s.codec.layout == appended {
		s.by.blocks = &blockRows{codec: s.codec, rows: s.by.rows, from: a.from, tick: a.tick}
	}
	var err error
	if s.undo, err = s.codec.undo(a.later, func(_ []byte, d *record.Delta, i int) bool { return a.index.has(d, i) }); err != nil {
		return err
	}
	lo, hi := a.index.keys()
	return s.begin(a.from, lo, hi)
}

// Points are rows that were looked up by their whole keys.
type Points struct {
	codec *Codec
	keys  [][]byte
	now   *record.Delta
	at    map[string]int // where the row of a key is in now; -1: nowhere. It is nil if there are no later changes
	later []TickDelta
}

// Points looks for the rows with some keys, as of a tick. With cache, a table's rows stay in memory as in Point, because a statement that reads
// them may be about to change them.
func (p *Partition) Points(tick ids.Tick, keys [][]byte, cache bool) (*Points, error) {
	out := &Points{codec: p.o.Codec, keys: keys, now: p.o.Codec.newRows()}
	rows, err := p.rows.getAll(keys, out.now, cache && p.o.Codec.upserted != nil)
	if err != nil {
		return nil, err
	}
	// A key without a row had none at the tick either, unless a row has been removed since. An INSERT of new keys then decodes no changes.
	if out.now.N == 0 && tick >= max(p.retracted, p.deltas.floor) {
		return out, nil
	}
	if out.later, err = p.o.later(&p.deltas, p.o.Store, tick); err != nil || len(out.later) == 0 {
		return out, err
	}
	out.at = make(map[string]int, len(keys))
	for i, key := range keys {
		if out.at[string(key)] = -1; rows != nil {
			out.at[string(key)] = rows[i]
		}
	}
	return out, nil
}

// Point is Points for one key. It reads into row, which is empty or has been used with this view before. With cache, a row that has to be read from
// the store stays in memory, if the limit allows it.
func (p *Partition) Point(tick ids.Tick, key []byte, row *record.Delta, cache bool) (Points, error) {
	if row.Reset(); row.Cols == nil {
		*row = *p.o.Codec.newRows()
	}
	if _, inState := p.o.Codec.inState(); cache && !inState && !p.cachesRows {
		p.cachesRows = true
		p.SetLimit(p.state.limit)
	}
	later, err := p.o.later(&p.deltas, p.o.Store, tick)
	if err == nil {
		err = p.rows.get(key, row, cache)
	}
	out := Points{codec: p.o.Codec, now: row, later: later}
	if len(later) > 0 {
		out.keys, out.at = [][]byte{key}, map[string]int{string(key): min(row.N-1, 0)}
	}
	return out, err
}

// Rows returns the rows as of the tick. current is true if none of them has changed since.
func (p *Points) Rows() (rows *record.Delta, current bool, err error) {
	if len(p.later) == 0 {
		return p.now, true, nil
	}
	u, err := p.codec.undo(p.later, func(k []byte, _ *record.Delta, _ int) bool { _, ok := p.at[string(k)]; return ok })
	if err != nil {
		return nil, false, err
	}
	if len(u.rows) == 0 {
		return p.now, true, nil
	}
	out := p.codec.newRows()
	for _, key := range p.keys {
		i, known := p.at[string(key)]
		if !known {
			continue // the same key again
		}
		delete(p.at, string(key))
		old, changed := u.rows[string(key)]
		switch {
		case changed && old >= 0:
			out.AppendRow(u.old, int(old), 1)
		case !changed && i >= 0:
			out.AppendRow(p.now, i, 1)
		}
	}
	return out, false, nil
}
