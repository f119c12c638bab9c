package partition

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// archiveWorkers is how many segments a node uploads or verifies at once.
	archiveWorkers = 2
	// maxArchivePause bounds the backoff after failed jobs of a log, in intervals.
	maxArchivePause = 8
)

// archiver schedules the uploads and evictions of a node. Each log has at most one job at a time.
type archiver struct {
	h      *Host
	notify chan struct{} // a job has ended

	mu      sync.Mutex
	logs    map[logID]*archiveState
	running int
	// While the archive fails, all logs pause. Otherwise each would keep compressing segments in vain.
	failures int
	retryAt  time.Duration
}

type logID struct {
	p      ids.PartitionID
	stream ids.StreamID
}

// archiveState is what the archiver knows of one log.
type archiveState struct {
	// Only the scheduling goroutine uses these. They avoid reading the log store while nothing changes.
	unuploaded header     // the first batch that is in no segment
	evictable  header     // the last batch of the first segment that is still local
	local      ids.Offset // the local start for which evictable was read

	// The archiver's lock guards the rest.
	backlog  uint64
	dueSince time.Duration // when a job became due, or the last one succeeded; 0: none is due
	busy     bool
	err      error // of the last job
	failures int
	retryAt  time.Duration
}

// archiveJob is an upload or an eviction that is due.
type archiveJob struct {
	state *archiveState
	age   int64 // time of its oldest batch; the oldest job runs first
	run   func(context.Context) error
}

func (a *archiver) run(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	ticker := time.NewTicker(a.h.cfg.Tiering.Interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.notify:
		case <-ticker.C:
			a.h.blocks.expire()
		}
		due := a.survey()
		slices.SortFunc(due, func(x, y archiveJob) int { return cmp.Compare(x.age, y.age) })
		a.mu.Lock()
		for _, j := range due[:min(len(due), archiveWorkers-a.running)] {
			j.state.busy = true
			a.running++
			jobs.Go(func() { a.finish(ctx, j.state, j.run(ctx)) })
		}
		a.mu.Unlock()
	}
}

func (a *archiver) finish(ctx context.Context, s *archiveState, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer poke(a.notify)
	now, interval := a.h.now(), a.h.cfg.Tiering.Interval
	s.busy = false
	a.running--
	switch {
	case err == nil:
		s.dueSince, s.err, s.failures = now, nil, 0
		a.failures, a.retryAt = 0, 0
	case ctx.Err() != nil, errors.Is(err, errUploadObsolete):
		s.retryAt = now + interval
	default:
		if s.failures == 0 {
			a.h.log.Warn("cannot move a log's batches to the archive; they stay local, and the attempt is repeated", "error", err)
		}
		a.h.counts.archiveErrors.Add(1)
		s.err, s.failures = err, s.failures+1
		s.retryAt = now + time.Duration(min(s.failures, maxArchivePause))*interval
		if fault.KindOf(err) != fault.Corrupted && !isCold(err) { // damage concerns only one log
			a.failures++
			a.retryAt = now + time.Duration(min(a.failures, maxArchivePause))*interval/4
		}
	}
}

// survey returns the jobs that can start. If the disk is nearly full, it also evicts what it can.
func (a *archiver) survey() (due []archiveJob) {
	logs := a.candidates()
	tight := len(logs) > 0 && a.h.store.Tight()
	states := make(map[logID]*archiveState, len(logs))
	for _, l := range logs {
		// busy is read before the log is, so that a job is never planned from a state that its predecessor has since changed.
		a.mu.Lock()
		s := cmp.Or(a.logs[l], &archiveState{})
		blocked := s.busy || a.h.now() < max(s.retryAt, a.retryAt)
		a.mu.Unlock()
		states[l] = s
		job, backlog, err := a.plan(l, s, tight)
		if err != nil {
			job = &archiveJob{run: func(context.Context) error { return err }}
		}
		a.mu.Lock()
		s.backlog = backlog
		if job == nil && !s.busy {
			s.dueSince, s.err, s.failures = 0, nil, 0
		} else if s.dueSince == 0 {
			s.dueSince = a.h.now()
		}
		a.mu.Unlock()
		if job != nil && !blocked {
			job.state = s
			due = append(due, *job)
		}
	}
	a.mu.Lock()
	a.logs = states
	a.mu.Unlock()
	return due
}

// candidates returns the logs that are uploaded and have local batches.
func (a *archiver) candidates() (logs []logID) {
	a.h.all(func(hd *hosted) {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		if r := hd.r; r.cat.archive != nil && hd.readable() == nil {
			for s, st := range r.streams {
				if r.cat.uploads(s) && st.start < st.committed {
					logs = append(logs, logID{r.id, s})
				}
			}
		}
	})
	return logs
}

// plan returns a log's due job, if any, and its backlog in bytes.
func (a *archiver) plan(id logID, s *archiveState, tight bool) (job *archiveJob, backlog uint64, err error) {
	l, err := a.h.tieredLog(id.p, id.stream)
	if err != nil || !l.cat.uploads(l.stream) {
		return nil, 0, nil // it has just changed
	}
	if tight {
		if err := a.evictEarly(&l); err != nil {
			return nil, 0, err
		}
	}
	if !l.leads {
		return nil, 0, nil
	}
	upload, backlog, err := a.planUpload(&l, s, tight || a.h.links.short.Load() > 0)
	if err != nil {
		return nil, backlog, err
	}
	job, err = a.planEviction(&l, s)
	// An eviction that keeps failing must not prevent uploads, or the reverse, so they alternate after a failure.
	a.mu.Lock()
	defer a.mu.Unlock()
	if upload != nil && (job == nil || s.failures%2 == 1) {
		job = upload
	}
	return job, backlog, err
}

func (a *archiver) planUpload(l *tieredLog, s *archiveState, hurry bool) (job *archiveJob, backlog uint64, err error) {
	h, cfg := a.h, &a.h.cfg.Tiering
	from, first := max(l.local, l.archived), &s.unuploaded
	if from >= l.committed {
		return nil, 0, nil
	}
	if from < first.base || from >= first.end() {
		err := h.storedBatches(l, from, from+1, func(head *header, _ []byte) (bool, error) { *first = *head; return false, nil })
		if err != nil {
			return nil, 0, err
		}
	}
	backlog = l.committedBytes - first.streamBytes
	keep := localRetentionOf(l.cat.streams[l.stream])
	old := hurry || a.age(first) >= keep.micros || backlog > keep.bytes
	if l.naming || first.tick > l.closed || backlog < uint64(cfg.MinSegmentBytes) || !old && backlog < uint64(cfg.SegmentBytes) {
		return nil, backlog, nil
	}
	l.hd.mu.Lock()
	canName := l.hd.r.canName(l.stream)
	l.hd.mu.Unlock()
	if !canName {
		return nil, backlog, nil
	}
	if l.stable < l.committed { // an open transaction holds back the rest, and must not cause tiny segments
		at, err := h.searchLocal(l.p, l.stream, from, l.committed, func(b *header) bool { return b.end() > l.stable })
		if err != nil || at.bytes < first.streamBytes+uint64(cfg.MinSegmentBytes) {
			return nil, backlog, h.damaged(l.hd, err)
		}
	}
	return &archiveJob{age: first.timeMicros, run: func(ctx context.Context) error { return h.upload(ctx, l) }}, backlog, nil
}

func (a *archiver) planEviction(l *tieredLog, s *archiveState) (*archiveJob, error) {
	if l.archived <= l.local || a.h.cuts.pending() {
		return nil, nil
	}
	keep := localRetentionOf(l.cat.streams[l.stream])
	due := func(last *header) bool {
		expired := a.age(last) >= keep.micros || l.committedBytes-last.bytesAfter() >= keep.bytes
		return expired && a.liveLowWater(l) >= last.end() && (last.end() < l.committed || last.base > l.local)
	}
	if s.evictable.lsn != 0 && s.local == l.local && !due(&s.evictable) {
		return nil, nil
	}
	g, err := a.h.segmentAt(l.p, l.stream, max(l.local, l.start))
	if err != nil || g == nil || g.Name == "" {
		return nil, err
	}
	if s.evictable, s.local = *g.newest(), l.local; !due(&s.evictable) {
		return nil, nil
	}
	return &archiveJob{age: s.evictable.timeMicros, run: func(ctx context.Context) error { return a.h.evictSegment(ctx, l, g) }}, nil
}

// evictEarly evicts segments whatever their age. It does not verify them, because appends must not depend on the archive. Followers do this too.
func (a *archiver) evictEarly(l *tieredLog) error {
	for l.archived > l.local {
		g, err := a.h.segmentAt(l.p, l.stream, max(l.local, l.start))
		if err != nil || g == nil || g.Name == "" || a.h.damage.has(g.Name) {
			return err
		}
		if l.leads && !a.h.store.Short() && a.liveLowWater(l) < g.end {
			return nil
		}
		if err := a.h.evictThrough(l, g); err != nil && !errors.Is(err, errUploadObsolete) {
			return err
		}
		next, err := a.h.tieredLog(l.p, l.stream)
		if err != nil || next.local <= l.local || !next.cat.uploads(l.stream) {
			return nil
		}
		*l = next
	}
	return nil
}

// age returns how long ago a batch was appended, in microseconds.
func (a *archiver) age(b *header) int64 {
	return a.h.clock.passed(a.h.cfg.Now().UnixMicro()) - b.timeMicros
}

func (a *archiver) liveLowWater(l *tieredLog) ids.Offset {
	if low := a.h.cfg.Tiering.LiveLowWater; low != nil {
		return low(l.p, l.stream)
	}
	return ^ids.Offset(0)
}

// TieringStatus reports the backlog and the failures of the logs whose primary is here, and the damage that this node has found. It omits ArchivedBytes,
// for which Usage has to read the log store.
func (h *Host) TieringStatus() *internalv1.TieringStatus {
	out := &internalv1.TieringStatus{}
	for _, d := range h.damage.all() {
		list := &out.Damage
		if isCold(d.err) {
			list = &out.Cold
		}
		*list = append(*list, &internalv1.SegmentDamage{
			Stream: uint64(d.stream), Partition: uint32(d.p), First: uint64(d.first), End: uint64(d.end), Error: d.err.Error(),
		})
	}
	if since, err := h.blocks.failing(); err != nil {
		out.StalledUs, out.Error = uint64(since.Microseconds()), err.Error()
	}
	a := &h.archiver
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.logs {
		out.BacklogBytes += s.backlog
		if s.dueSince != 0 {
			out.StalledUs = max(out.StalledUs, uint64((h.now() - s.dueSince).Microseconds()))
		}
		if s.err != nil {
			out.Error = max(out.Error, s.err.Error()) // any one, but the same each time
		}
	}
	return out
}
