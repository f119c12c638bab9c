package deadletters

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

const (
	// countEvery is how often the logs are checked. After reading, the counter sleeps countRest times as long as it read, or countRestBusy
	// times while appends need the CPU.
	countEvery    = time.Second
	countRest     = 9
	countRestBusy = 49
	// storeCounts is how often the counts are stored, and adopted by followers. Later records are counted again after a crash or a failover.
	storeCounts = 10 * time.Second
	// fewRecords is how many uncounted records of a log are counted although nobody has asked. Of more, only the newest batch is checked.
	fewRecords = 4096
	// countsAfterLeading is how long a former primary continues to count, because only it reports the dead letters that it has accepted.
	countsAfterLeading = 3 * storeCounts
)

// Run counts until ctx ends, and then stores the counts.
func (d *Counter) Run(ctx context.Context, clock *chores.Clock) error {
	defer d.save()
	stored, terms := time.Now(), map[ids.PartitionID]term{}
	turn := clock.Every(countEvery)
	defer turn.Stop()
	for turn.Await(ctx) == nil {
		due, c := d.due.take(), d.Applied.Snapshot()
		for _, part := range c.State.Partitions {
			p := ids.PartitionID(part.Id)
			if ids.NodeID(part.Primary) == d.Self {
				terms[p] = terms[p].extend(part.Epoch)
			}
			if !slices.Contains(part.Replicas, string(d.Self)) || time.Since(terms[p].until) > countsAfterLeading {
				continue
			}
			streams := c.State.Streams
			if ids.NodeID(part.Primary) == d.Self && time.Since(terms[p].since) > countsAfterLeading {
				streams = readersOf(c, due[p])
			}
			for _, s := range streams {
				if !catalogcache.AlwaysDecodes(s.Stream) && !d.catchUp(ctx, p, s.Stream) {
					d.due.add(p, catalogcache.RecordsOf(s.Stream))
				}
				if ctx.Err() != nil {
					return nil
				}
			}
		}
		if time.Since(stored) >= storeCounts {
			d.adoptCounts(ctx, c)
			d.save()
			stored = time.Now()
		}
	}
	return nil
}

// term is the time for which this node has been a partition's primary in one epoch. Around its start and end, records can be committed without
// a call of Appended, so the counter then checks all logs.
type term struct {
	epoch        uint64
	since, until time.Time
}

func (t term) extend(epoch uint64) term {
	if t.until = time.Now(); t.epoch != epoch || t.since.IsZero() {
		t.epoch, t.since = epoch, t.until
	}
	return t
}

// dueLogs has the logs that may have uncounted records. The zero value is empty, and it is safe for concurrent use.
type dueLogs struct {
	mu   sync.Mutex
	logs map[ids.PartitionID]map[ids.StreamID]bool
}

func (d *dueLogs) add(p ids.PartitionID, log ids.StreamID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logs == nil {
		d.logs = map[ids.PartitionID]map[ids.StreamID]bool{}
	}
	if d.logs[p] == nil {
		d.logs[p] = map[ids.StreamID]bool{}
	}
	d.logs[p][log] = true
}

func (d *dueLogs) take() (logs map[ids.PartitionID]map[ids.StreamID]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	logs, d.logs = d.logs, nil
	return logs
}

// Appended reports that a log has new records in a partition whose primary is here. It does not block.
func (d *Counter) Appended(p ids.PartitionID, log ids.StreamID) { d.due.add(p, log) }

// readersOf returns the streams that decode the records of some logs.
func readersOf(c *catalogcache.Snapshot, logs map[ids.StreamID]bool) (streams []*internalv1.StreamDef) {
	if len(logs) == 0 {
		return nil
	}
	for _, log := range slices.Sorted(maps.Keys(logs)) {
		if def := c.Streams[log]; def != nil {
			streams = append(streams, def)
		}
	}
	for _, def := range c.Aliases() {
		if logs[catalogcache.RecordsOf(def.Stream)] {
			streams = append(streams, def)
		}
	}
	return streams
}

// catchUp counts the new records of a log, if that is worth its cost. It reports whether none is left.
func (d *Counter) catchUp(ctx context.Context, p ids.PartitionID, def *streamv1.Stream) (done bool) {
	for first := true; ctx.Err() == nil; first = false {
		end, err := d.Logs.End(p, catalogcache.RecordsOf(def))
		if err != nil || end.End == end.Start {
			return err == nil // after an error, the replica is missing or not yet in sync
		}
		k := d.of(logID{ids.StreamID(def.Id), p})
		began := time.Now()
		k.mu.Lock()
		more, err := d.step(ctx, k, p, def, end, first)
		done = err == nil && k.count.next >= end.End
		k.mu.Unlock()
		if err != nil && fault.KindOf(err) != fault.Canceled {
			d.Log.Debug("cannot count dead letters; retrying", "stream", def.Name, "partition", p, "err", err)
		}
		if err != nil || !more {
			return done
		}
		rest := countRest
		if d.Logs.PendingBytes() > 0 {
			rest = countRestBusy
		}
		if retry.Pause(ctx, time.Duration(rest)*time.Since(began)) != nil {
			return false
		}
	}
	return false
}

// step counts a part of a log, and reports whether to go on. first is set for the log's first step in a pass. The caller holds k.mu.
func (d *Counter) step(ctx context.Context, k *logCount, p ids.PartitionID, def *streamv1.Stream, end replica.LogEnd, first bool) (more bool, err error) {
	if k.count.next >= end.End {
		k.wanted = false
		return false, d.trim(k, p, def, end)
	}
	// A reader that has made progress will probably decode the next records too, unless it has already left them behind.
	skipped, passed := d.skipValid(k, p, def, end)
	decodes := passed || !skipped && (first || k.decoding)
	if k.decoding = false; decodes && k.count.next < end.End {
		if k.decoding, err = d.worthCounting(ctx, k, p, def, end); k.decoding {
			before := k.count.next
			err = d.decode(ctx, k, p, def, end)
			more = k.count.next > before
		}
	}
	if err == nil {
		err = d.trim(k, p, def, end)
	}
	return more, err
}

// worthCounting reports whether the uncounted records of a log are decoded in the background. Where nothing else decodes them, that waits until a
// request needs the count, or a sample has a dead letter.
func (d *Counter) worthCounting(ctx context.Context, k *logCount, p ids.PartitionID, def *streamv1.Stream, end replica.LogEnd) (bool, error) {
	if k.wanted || end.End-k.count.next <= fewRecords || d.Viewed(catalogcache.RecordsOf(def)) {
		return true, nil
	}
	if k.sampled == end.End {
		return false, nil
	}
	k.sampled = end.End
	last, err := d.Logs.Reader().BatchStart(p, catalogcache.RecordsOf(def), max(end.Stable, 1)-1)
	if err != nil {
		return false, err
	}
	err = d.scan(ctx, &ranges{next: max(last, end.Local)}, p, def, end.Stable, func(*logformat.Batch, ids.Offset) { k.wanted = true })
	return k.wanted, err
}
