package views

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TieredLogs is implemented by a LogReader whose ReadTicks may have to wait for an archive.
type TieredLogs interface {
	// LocalStart returns the offset from which ReadTicks does not wait.
	LocalStart(p ids.PartitionID, stream ids.StreamID) ids.Offset
	// Prefetch calls fn with the offsets and the payload size of the batches from an offset on, until fn returns false or the log ends. It does not wait:
	// at a batch that is not in memory it returns false, and usually calls wake once it is worth trying again.
	Prefetch(p ids.PartitionID, stream ids.StreamID, from ids.Offset, wake func(), fn func(base, end ids.Offset, bytes int) (more bool)) (complete bool)
}

// archiveRetry is how long a scan waits for Prefetch to wake it.
const archiveRetry = time.Second

// prefetched is how far a scan's archived input has been brought into memory.
type prefetched struct {
	last, next ids.Offset // the offsets of the last batch
	retryAt    time.Time  // the scan waits until then, or until woken is set
	woken      atomic.Bool
}

func (f *prefetched) waits(now time.Time) bool { return now.Before(f.retryAt) && !f.woken.Load() }

// prefetch reports whether the chunk can be read without waiting for the archive, and sets where it must end. A worker that waited would delay the live
// views, so the scan is set aside until its input has arrived.
func (c *chunk) prefetch() bool {
	s, sc := c.source, c.scan
	logs, tiered := s.rt.logs.(TieredLogs)
	if !tiered || s.up != nil || s.plan.Log.ID == 0 || sc.pos.Low() >= logs.LocalStart(s.p, s.plan.Log.StoredIn()) {
		return true
	}
	if s.view.StartNow && !s.plan.Log.NeedsPastTimes && sc.pos.Through < s.view.Created {
		return true // the history is skipped
	}
	f, bytes, full := &sc.fetched, 0, false
	if f.last > sc.pos.Offset {
		c.until = f.last
		return true
	}
	f.woken.Store(false)
	wake := func() {
		f.woken.Store(true)
		s.rt.sched.Wake(s)
	}
	complete := logs.Prefetch(s.p, s.plan.Log.StoredIn(), max(f.next, sc.pos.Low()), wake, func(base, end ids.Offset, size int) bool {
		f.last, f.next = base, end
		bytes += size
		full = bytes >= s.rt.cfg.ChunkBytes && base > sc.pos.Offset
		return !full
	})
	switch {
	case complete && !full:
	case f.last > sc.pos.Offset:
		c.until = f.last // a chunk has to see the batch after its end
	default:
		f.retryAt = time.Now().Add(archiveRetry)
		return false
	}
	return true
}

// localStart returns the offset from which reading the source's log does not wait for the archive.
func (s *source) localStart() ids.Offset {
	if logs, ok := s.rt.logs.(TieredLogs); ok {
		return logs.LocalStart(s.p, s.plan.Log.StoredIn())
	}
	return 0
}

// replicaPatience is how long a target waits for replicas that do not respond before it replays the archive.
const replicaPatience = 10 * time.Second

// archiveReplay returns an optional lack if a target that was just loaded would have to read archived records, while another replica may have newer
// state. Only the logs that this node replicates are considered. Called with mu held.
func (rt *Runtime) archiveReplay(st *internalv1.ClusterState, t *target) *lack {
	logs, tiered := rt.logs.(TieredLogs)
	if !tiered || st.Archive == nil || len(st.Partitions[t.p].Replicas) < 2 {
		return nil
	}
	for src, in := range t.plan.Inflows(t.p) {
		log, at := t.plan.Inputs[in.Input].Source.Log, t.loaded.Positions[src].Low()
		if log == nil || log.ID == 0 || log.Compacted() || at >= logs.LocalStart(in.Partition, log.StoredIn()) {
			continue
		}
		// Any state that is further in this log is newer.
		lost := lostInput{src: src, reason: fmt.Sprintf("the records of %q are in the archive", log.Stream.Name), goneInput: goneInput{start: at + 1}}
		return &lack{plan: t.plan, p: t.p, lost: []lostInput{lost}, replayAt: time.Now().Add(replicaPatience)}
	}
	return nil
}

const (
	// liveLag is the lag, in ticks, up to which a source keeps up with its log.
	liveLag ids.Tick = 30_000_000
	// A source no longer holds back eviction when it has not kept up for liveFor, or when its targets have not stored anything for storedFor.
	liveFor   = time.Minute
	storedFor = 10 * time.Minute
)

// LiveLowWater is LowWater for only those views that keep up with the log. A stalled view continues from the archive, and does not fill the disks.
func (rt *Runtime) LiveLowWater(stream ids.StreamID, p ids.PartitionID) ids.Offset {
	inv := rt.all.Load()
	if inv.byStream == nil {
		return 0 // not configured yet
	}
	low, now := ids.Offset(math.MaxUint64), time.Now().UnixNano()
	for id, v := range inv.views {
		for _, plan := range v.Sources {
			if plan.Log == nil || plan.Log.StoredIn() != stream {
				continue
			}
			switch s := inv.sources[sourceKey{id, plan.Index, p}]; {
			case v.failed.Load() != nil:
			case s == nil:
				return 0 // this node has just become the primary
			case now-s.keptUp.Load() < int64(liveFor) && now-s.lowMoved.Load() < int64(storedFor):
				low = min(low, ids.Offset(s.low.Load()))
			}
		}
	}
	return low
}
