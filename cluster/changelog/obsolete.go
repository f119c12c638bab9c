package changelog

import (
	"context"
	"hash/maphash"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record"
)

var errTooManyRows = fault.New(fault.TooLarge, "a partition of the view has too many rows to compare with its topic")

// Obsolete returns the records of a log that are not rows of its view, and the tombstones of some ticks. Consumers may still need the other tombstones.
//
// Errors: Unavailable until the log has caught up with its view; TooLarge; those of reading either.
func (w *Writer) Obsolete(ctx context.Context, at Place, tombstones []uint64) (offsets.Set, error) {
	w.mu.Lock()
	from, wanted := w.wanted[at]
	w.mu.Unlock()
	if _, follows := w.following.Load(at); !wanted || !follows {
		return nil, fault.New(fault.Unavailable, "the topic of a view has yet to catch up in partition %d", at.Partition)
	}
	w.comparing.Lock()
	defer w.comparing.Unlock()
	c := &comparison{follower: &follower{Writer: w, at: at, rows: newRows(from)}, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, known: map[hash]uint64{}}
	load := c.countRows
	if c.rows.keyed {
		load = c.findLast
	}
	if err := load(ctx); err != nil {
		return nil, err
	}
	var out offsets.Builder
	err := c.eachAt(0, func(offset ids.Offset, r *recordbatch.Record) {
		obsolete := false
		if c.rows.keyed {
			obsolete = uint64(offset) < c.known[c.hash(r.Key)] || r.Value == nil && uint64(offset) == c.known[c.hash(r.Key)] && slices.Contains(tombstones, tickOf(r))
		} else if row := c.hash(r.Value); c.known[row] > 0 {
			c.known[row]--
		} else {
			obsolete = tickOf(r) <= uint64(c.tick)
		}
		if obsolete {
			out.Add(offset, offset+1)
		}
	})
	return out.Set(), err
}

// findLast sets c.known to the offset of each key's last record.
func (c *comparison) findLast(context.Context) error {
	err := c.eachAt(0, func(offset ids.Offset, r *recordbatch.Record) {
		if len(c.known) <= knownKeys {
			c.known[c.hash(r.Key)] = uint64(offset)
		}
	})
	if len(c.known) > knownKeys {
		return errTooManyRows
	}
	return err
}

// countRows sets c.known to the view's rows at its newest tick, which it stores in c.tick.
func (c *comparison) countRows(ctx context.Context) error {
	ticks, err := c.views.BeginRead(ctx, c.at.View, []ids.PartitionID{c.at.Partition}, 0)
	if err != nil {
		return err
	}
	c.tick = ticks[0]
	var value []byte
	return c.views.Read(ctx, c.at.View, c.at.Partition, c.tick, nil, func(d *record.Delta) error {
		for i := range d.N {
			value, _ = c.rows.appendValue(value[:0], d, i) // its record has no value either
			c.known[c.hash(value)] += uint64(d.Weight(i))
		}
		if len(c.known) > knownKeys {
			return errTooManyRows
		}
		return nil
	})
}

func tickOf(r *recordbatch.Record) (tick uint64) {
	for name, value := range r.Headers.All() {
		if string(name) == TickHeader {
			tick, _ = strconv.ParseUint(string(value), 10, 64) // only this package writes the log
		}
	}
	return tick
}
