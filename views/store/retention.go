package store

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// A view's retention removes rows without retracting them, and the rows at a tick do not depend on when the store deletes them.
//
// In layout appended, a read at tick T skips the blocks up to T minus the retention. They are deleted later. The floor then
// is the lowest tick whose rows are complete, and the changes reach one retention further back.
//
// In the other layouts, plan.Retain retracts the rows, marked by an extra column. The output deltas keep these retractions, so
// that a read at an earlier tick can undo them, and Between hides them.

func (c *Codec) setRetention(p *plan.Plan) {
	switch c.stamped, c.expiring = p.Stamped(), p.RetainsChanges(); {
	case c.expiring:
		c.changes = append(slices.Clone(c.schema), record.Field{Type: record.Boolean})
	case c.layout == appended:
		c.retention = ids.Tick(p.Retention)
	}
}

// rowsOf returns the stage's output without the extra column, in the same memory.
func (c *Codec) rowsOf(out *record.Delta) *record.Delta {
	if len(out.Cols) <= len(c.schema) {
		return out
	}
	return &record.Delta{N: out.N, Weights: out.Weights, Cols: out.Cols[:len(c.schema):len(c.schema)]}
}

// hideExpired replaces output deltas with what their readers get. A delta that becomes empty stays, so that a reader's position passes it.
func (c *Codec) hideExpired(deltas []TickDelta) error {
	for i := range deltas {
		d, err := deltas[i].Decoded(c.changes)
		if err != nil {
			return err
		}
		expired, rows := d.Cols[len(c.schema)].Bools[:d.N], c.rowsOf(d)
		if slices.Contains(expired, true) {
			var kept []int32
			for k := range expired {
				if !expired[k] {
					kept = append(kept, int32(k))
				}
			}
			rows = rows.Gathered(kept)
		}
		deltas[i] = TickDelta{Tick: deltas[i].Tick, rows: rows}
	}
	return nil
}

// firstVisible returns the lowest tick whose blocks a read at a tick includes.
func (c *Codec) firstVisible(tick ids.Tick) ids.Tick {
	if c.retention == 0 || tick < c.retention {
		return 0
	}
	return tick - c.retention + 1
}

// changesFloor is the tick above which all output deltas are here.
func (l *deltaLog) changesFloor() ids.Tick {
	if l.rows == nil {
		return l.floor
	}
	return l.floor - min(l.floor, l.rows.codec.retention)
}

// ChangesFloor is the tick above which Between has all output deltas. It is at most Floor.
func (p *Partition) ChangesFloor() ids.Tick { return p.deltas.changesFloor() }

// OldestDeltas returns the last tick of the oldest stored block of output deltas, if there is one.
func (p *Partition) OldestDeltas() (ids.Tick, bool) {
	if len(p.deltas.blocks) == 0 {
		return 0, false
	}
	return p.deltas.blocks[0].last, true
}

// appendStamped adds rows of the backfill under the ticks at which they would have appeared, had the view existed. Their
// blocks are numbered through the whole backfill, because several of its pieces can have rows of one tick.
func (r *rowStore) appendStamped(created ids.Tick, out *record.Delta) error {
	ticks, rows := out.Cols[len(r.codec.schema)].Ints, r.codec.rowsOf(out)
	var order []int32
	for i := range out.N {
		if ids.Tick(ticks[i]) >= r.codec.firstVisible(created) {
			order = append(order, int32(i))
		}
	}
	slices.SortStableFunc(order, func(a, b int32) int { return cmp.Compare(ticks[a], ticks[b]) })
	r.changed++
	for len(order) > 0 {
		if err := r.watched(0); err != nil {
			return err
		}
		n, tick := 1, ticks[order[0]]
		for n < min(len(order), historyBlockRows) && ticks[order[n]] == tick {
			n++
		}
		block := rows.Gathered(order[:n])
		if err := cmp.Or(r.countAppended(block), r.indexBlocks(ids.Tick(tick), r.next*historyBlockRows, historyBlockRows, block)); err != nil {
			return err
		}
		r.addRows(ids.Tick(tick), r.next, block, false)
		r.next++
		order = order[n:]
	}
	return nil
}

// expiry is how far the blocks of layout appended are deleted.
type expiry struct {
	from, to ids.Tick // the next batch deletes the ticks in [from, to); those below from are gone
	oldest   ids.Tick // no block is older, apart from those; 0: unknown
}

func (e *expiry) written() { e.from = e.to }

// expireBytes is how many bytes of blocks one Expire reads, about. The target cannot end a tick meanwhile.
const expireBytes = 64 << 20

// HasRowsUpTo reports whether Expire may have something to do.
func (p *Partition) HasRowsUpTo(through ids.Tick) bool {
	return p.rows.count > 0 && p.expiry.oldest <= through || p.expiry.from < p.expiry.to
}

// Expire makes the next Write delete the oldest blocks of layout appended, up to a tick, and their index entries.
func (p *Partition) Expire(through ids.Tick) error {
	r, e := p.rows, &p.expiry
	for i := range r.pending { // only stored blocks are found
		through = min(through, max(blockTick(r.pending[i].key[:]), 1)-1)
	}
	if r.openDirty {
		through = min(through, r.openTick-1)
	}
	if through < e.oldest {
		return nil
	}
	_, hi := storage.PrefixRange(r.table.prefix)
	it, err := p.o.Store.Iter(r.tickKey(e.to), hi)
	if err != nil {
		return err
	}
	e.oldest = through + 1
	for ok, size := it.First(), 0; ok && err == nil; ok = it.Next() {
		key := it.Key()[len(r.table.prefix):]
		if len(key) != blockKeyBytes {
			err = badRow("key")
			break
		}
		tick := blockTick(key)
		if tick > through || size > expireBytes && tick >= e.to { // a tick's blocks are deleted together
			e.oldest = tick
			break
		}
		size += it.ValueLen()
		err = r.forgetBlock(key, it.Value())
		e.to, p.deltas.floor = tick+1, max(p.deltas.floor, tick+r.codec.retention)
	}
	return cmp.Or(it.Close(), err)
}

func blockTick(key []byte) ids.Tick { return ids.Tick(binary.BigEndian.Uint64(key)) }

// tickKey is what the stored keys of a tick's blocks begin with.
func (r *rowStore) tickKey(tick ids.Tick) []byte {
	return binary.BigEndian.AppendUint64(slices.Clip(r.table.prefix), uint64(tick))
}

// forgetBlock removes a stored block's rows from the counts and the indexes.
func (r *rowStore) forgetBlock(key, value []byte) error {
	_, d, err := r.codec.decodeBlock(key, value)
	if err != nil {
		return err
	}
	r.bytes -= int64(len(key) + len(value))
	for i := range d.N {
		r.count -= d.Weight(i)
		if len(r.indexes) == 0 {
			continue
		}
		r.keyB = appendPlace(r.keyB[:0], key, i)
		if err := r.indexRow(d, i, r.keyB, true, false); err != nil {
			return err
		}
	}
	return nil
}

// writeExpired adds the deletion that Expire has prepared to a batch.
func (p *Partition) writeExpired(b *storage.Batch) {
	if e := &p.expiry; e.from < e.to {
		b.DeleteRange(p.rows.tickKey(e.from), p.rows.tickKey(e.to))
	}
}
