package changelog

import (
	"context"
	"hash/maphash"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record"
)

// knownKeys bounds the keys of a log that are in memory while its rows are compared, each some 50 bytes. Of more there are several passes over both.
var knownKeys = 1 << 20

// compare writes the difference between the view's rows and the log, and returns the tick of those rows. That is least if exactly is set, and
// otherwise the newest tick.
func (f *follower) compare(ctx context.Context, least ids.Tick, exactly bool) (ids.Tick, error) {
	f.comparing.Lock()
	defer f.comparing.Unlock()
	// A comparison that has failed may have left records that are not in the log. This one does not see them, and writes what is missing.
	f.holds = false
	f.batch.Reset(recordbatch.Plain(recordbatch.None))
	ticks, err := f.views.BeginRead(ctx, f.at.View, []ids.PartitionID{f.at.Partition}, least)
	if err != nil {
		return 0, err
	}
	if exactly {
		ticks[0] = least
	}
	c := &comparison{follower: f, tick: ticks[0], seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	err = EachShare(2, math.MaxUint32, func(s Share) (fits bool, err error) {
		c.share = s
		if fits, err = c.read(); !fits || err != nil {
			return false, err
		}
		if err := c.writeRows(ctx); err != nil {
			return false, err
		}
		return true, c.writeGone(ctx)
	})
	if err != nil {
		return 0, err
	}
	return c.tick, f.end(ctx)
}

// comparison goes over the log and the rows once for each share of the keys.
type comparison struct {
	*follower
	tick   ids.Tick
	seeds  [2]maphash.Seed
	share  Share
	oldest *int64          // the lowest value of the rows in rows.expiry
	known  map[hash]uint64 // by key, the hash of the row that the log has; by row without a key, how many of it there are
}

type hash [2]uint64

func (c *comparison) hash(b []byte) hash {
	return hash{maphash.Bytes(c.seeds[0], b), maphash.Bytes(c.seeds[1], b)}
}

func (c *comparison) mine(h hash) bool { return c.share.Has(h[1]) }

// read loads the log's rows of the current share into known, and reports whether they fit.
func (c *comparison) read() (fits bool, err error) {
	c.known = map[hash]uint64{}
	err = c.eachWhile(0, func(_ ids.Offset, r *recordbatch.Record) bool {
		switch id := c.hash(r.Key); {
		case !c.rows.keyed:
			if id = c.hash(r.Value); c.mine(id) {
				c.known[id]++
			}
		case !c.mine(id):
		case r.Value == nil:
			delete(c.known, id)
		default:
			c.known[id] = c.hash(r.Value)[0]
		}
		return len(c.known) <= knownKeys
	})
	return len(c.known) <= knownKeys, err
}

// writeRows writes the rows that the log hasn't, or has otherwise. What stays in known are rows that have gone.
func (c *comparison) writeRows(ctx context.Context) error {
	var key, value []byte
	return c.views.Read(ctx, c.at.View, c.at.Partition, c.tick, nil, func(d *record.Delta) error {
		for i := range d.N {
			if at := c.rows.expiry; at >= 0 && !d.Cols[at].Null(i) && (c.oldest == nil || d.Cols[at].Ints[i] < *c.oldest) {
				c.oldest = new(d.Cols[at].Ints[i])
			}
			var problem error
			key = c.rows.appendKey(key[:0], d, i)
			value, problem = c.rows.appendValue(value[:0], d, i)
			row, times := c.hash(value), int(d.Weight(i))
			id := row
			if c.rows.keyed {
				id, times = c.hash(key), 1
			}
			if !c.mine(id) {
				continue
			}
			had, there := c.known[id]
			switch {
			case c.rows.keyed:
				delete(c.known, id)
				if there && had == row[0] && problem == nil {
					continue
				}
			case had >= uint64(times):
				c.known[id] -= uint64(times)
				continue
			default:
				times -= int(had)
				delete(c.known, id)
			}
			if err := c.write(ctx, c.tick, change{key: slices.Clone(key), value: slices.Clone(value), problem: problem, times: times}); err != nil {
				return err
			}
		}
		return nil
	})
}

// writeGone writes that the rows have gone whose keys are left in known. Rows without a key don't go.
func (c *comparison) writeGone(ctx context.Context) error {
	if !c.rows.keyed || len(c.known) == 0 {
		return nil
	}
	var gone [][]byte
	err := c.each(0, func(r *recordbatch.Record) {
		if id := c.hash(r.Key); c.mine(id) && r.Value != nil {
			if _, left := c.known[id]; left {
				if delete(c.known, id); !c.mayHaveExpired(r.Value) {
					gone = append(gone, slices.Clone(r.Key))
				}
			}
		}
	})
	for _, key := range gone {
		if err == nil {
			err = c.write(ctx, c.tick, change{key: key, times: 1})
		}
	}
	return err
}

// mayHaveExpired reports whether the view's retention may be the reason why it lacks a row of the log. Such a row gets no tombstone.
func (c *comparison) mayHaveExpired(value []byte) bool {
	if !c.rows.expires || c.oldest == nil {
		return c.rows.expires
	}
	at, known := c.rows.expiryOf(value)
	return !known || at.Int < *c.oldest
}
