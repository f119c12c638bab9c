package source

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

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
	logs := s.host.deps.Tiered
	if logs == nil || s.up != nil || s.plan.Log.ID == 0 || sc.pos.Low() >= logs.LocalStart(s.p, s.plan.Log.StoredIn()) {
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
	f.retryAt = time.Time{}
	wake := func() {
		f.woken.Store(true)
		s.host.deps.Scheduler.Wake(s)
	}
	complete := logs.Prefetch(s.p, s.plan.Log.StoredIn(), max(f.next, sc.pos.Low()), wake, func(base, end ids.Offset, size int) bool {
		f.last, f.next = base, end
		bytes += size
		full = bytes >= s.host.cfg.ChunkBytes && base > sc.pos.Offset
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
func (s *Source) localStart() ids.Offset {
	if logs := s.host.deps.Tiered; logs != nil {
		return logs.LocalStart(s.p, s.plan.Log.StoredIn())
	}
	return 0
}

const (
	// liveLag is the lag, in ticks, up to which a source keeps up with its log.
	liveLag ids.Tick = 30_000_000
	// A source no longer holds back eviction when it has not kept up for liveFor, or when its targets have not stored anything for storedFor.
	liveFor   = time.Minute
	storedFor = 10 * time.Minute
)

// KeepsUp reports whether the source has recently read current ticks, and its targets have recently stored their state.
func (s *Source) KeepsUp(now time.Time) bool {
	return now.UnixNano()-s.keptUp.Load() < int64(liveFor) && now.UnixNano()-s.lowMoved.Load() < int64(storedFor)
}
