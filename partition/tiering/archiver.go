package tiering

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/sample"
)

const (
	// archiveWorkers is how many segments a node uploads or verifies at once.
	archiveWorkers = 2
	// maxArchivePause bounds the backoff after failed jobs of a log, in intervals.
	maxArchivePause = 8
	// These bound the time for which a due upload waits for column files.
	sealingWait, sealingWaitWhenOld = 10 * time.Minute, time.Minute
	// seriesWait takes their place for a metrics stream. It exceeds the time that a series file can cover.
	seriesWait = 3 * time.Hour
)

// archiver schedules the uploads and evictions of a node. Each log has at most one job at a time.
type archiver struct {
	tier   *Tier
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
	unuploaded logformat.Header // the first batch that is in no segment
	evictable  logformat.Header // the last batch of the first segment that is still local
	local      ids.Offset       // the local start for which evictable was read

	awaitsSealing time.Duration // since when a due upload has waited for column files; 0: none does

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
	ticker := time.NewTicker(a.tier.cfg.Interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.notify:
		case <-ticker.C:
			a.tier.blocks.expire()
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
	select { // the scheduler waits for the lock before it plans
	case a.notify <- struct{}{}:
	default:
	}
	now, interval := a.tier.driver.Now(), a.tier.cfg.Interval
	s.busy = false
	a.running--
	switch {
	case err == nil:
		s.dueSince, s.err, s.failures = now, nil, 0
		a.failures, a.retryAt = 0, 0
	case ctx.Err() != nil, errors.Is(err, replica.ErrUploadObsolete):
		s.retryAt = now + interval
	default:
		if s.failures == 0 {
			a.tier.log.Warn("cannot move a log's batches to the archive; they stay local, and the attempt is repeated", "error", err)
		}
		a.tier.counts.archiveErrors.Add(1)
		s.err, s.failures = err, s.failures+1
		s.retryAt = now + time.Duration(min(s.failures, maxArchivePause))*interval
		if fault.KindOf(err) != fault.Corrupted && !fault.HasReason(err, replica.ReasonDamaged) && !isCold(err) { // damage concerns only one log
			a.failures++
			a.retryAt = now + time.Duration(min(a.failures, maxArchivePause))*interval/4
		}
	}
}

// survey returns the jobs that can start. If the disk is nearly full, it also evicts what it can.
func (a *archiver) survey() (due []archiveJob) {
	logs := a.candidates()
	tight := len(logs) > 0 && a.tier.store.Tight()
	states := make(map[logID]*archiveState, len(logs))
	for _, l := range logs {
		// busy is read before the log is, so that a job is never planned from a state that its predecessor has since changed.
		a.mu.Lock()
		s := cmp.Or(a.logs[l], &archiveState{})
		blocked := s.busy || a.tier.driver.Now() < max(s.retryAt, a.retryAt)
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
			s.dueSince = a.tier.driver.Now()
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
	a.tier.driver.Each(func(hd replica.Handle) {
		hd.View(func(r *replica.Replica) {
			if r.Catalog().Archive == nil || r.Readable() != nil {
				return
			}
			for s := range r.Streams() {
				if l := r.Log(s); l.Catalog.Uploads(s) && l.Local < l.Committed {
					logs = append(logs, logID{l.Partition, s})
				}
			}
		})
	})
	return logs
}

// plan returns a log's due job, if any, and its backlog in bytes.
func (a *archiver) plan(id logID, s *archiveState, tight bool) (job *archiveJob, backlog uint64, err error) {
	l, err := a.tier.logOf(id.p, id.stream)
	if err != nil || !l.Catalog.Uploads(l.Stream) {
		return nil, 0, nil // it has just changed
	}
	if tight {
		if err := a.evictEarly(&l); err != nil {
			return nil, 0, err
		}
	}
	if !l.Established {
		return nil, 0, nil
	}
	upload, backlog, err := a.planUpload(&l, s, tight || a.tier.host.PeerDiskNearlyFull())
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

func (a *archiver) planUpload(l *replicaLog, s *archiveState, hurry bool) (job *archiveJob, backlog uint64, err error) {
	t, cfg := a.tier, &a.tier.cfg
	from, first := max(l.Local, l.Archived), &s.unuploaded
	if from >= l.Committed {
		s.awaitsSealing = 0
		return nil, 0, nil
	}
	if from < first.Base || from >= first.End() {
		err := t.storedBatches(t.store, l, from, from+1, func(head *logformat.Header, _ []byte) (bool, error) { *first = *head; return false, nil })
		if err != nil {
			return nil, 0, err
		}
	}
	backlog = l.CommittedBytes - first.StreamBytes
	keep := localRetentionOf(l.Catalog.Streams[l.Stream])
	old := hurry || a.age(first) >= keep.micros || backlog > keep.bytes
	if backlog < uint64(cfg.MinSegmentBytes) || !old && backlog < uint64(cfg.SegmentBytes) {
		s.awaitsSealing = 0
		return nil, backlog, nil
	}
	if l.SegmentPending || first.Tick > l.Closed {
		return nil, backlog, nil
	}
	canName := false
	l.hd.View(func(r *replica.Replica) {
		canName = r.CanAppendSegment(l.Stream) && !r.Rewriter().HasErased(l.Stream) && !r.Files().HasEarlyFile(l.Stream)
	})
	if !canName {
		return nil, backlog, nil
	}
	if l.Stable < l.Committed { // an open transaction holds back the rest, and must not cause tiny segments
		at, err := logformat.Search(t.store, l.Partition, l.Stream, from, l.Committed, func(b *logformat.Header) bool { return b.End() > l.Stable })
		if err != nil || at.Bytes < first.StreamBytes+uint64(cfg.MinSegmentBytes) {
			return nil, backlog, l.hd.ReportDamage(err)
		}
	}
	to := l.Committed
	if !hurry {
		if to, err = a.uploadEnd(l, s, old, backlog); err != nil || to <= from {
			return nil, backlog, l.hd.ReportDamage(err)
		}
	}
	return &archiveJob{age: first.TimeMicros, run: func(ctx context.Context) error { return t.upload(ctx, l, to) }}, backlog, nil
}

// uploadEnd returns the offset up to which a due upload may go, or 0 if it waits for column files. A segment never changes, so batches
// that are uploaded before they are sealed stay unsealed in the archive. old reports that the backlog exceeds the local retention.
func (a *archiver) uploadEnd(l *replicaLog, s *archiveState, old bool, backlog uint64) (ids.Offset, error) {
	t, cfg, first := a.tier, &a.tier.cfg, &s.unuploaded
	if cfg.SealRecords == 0 || !l.Catalog.Seals(l.Stream) || catalog.NeverSealed(l.Catalog.Streams[l.Stream]) {
		return l.Committed, nil
	}
	sealed, err := logformat.LastColumnFile(t.store, l.Partition, l.Stream, l.Committed)
	if sealed = max(sealed, first.Base); err != nil || l.Committed-sealed < ids.Offset(cfg.SealRecords) {
		return l.Committed, err
	}
	enough, patience := uint64(cfg.SegmentBytes/2), sealingWait
	if old {
		enough, patience = uint64(cfg.MinSegmentBytes), sealingWaitWhenOld
	}
	if sample.IsStream(l.Catalog.Streams[l.Stream].Stream) {
		patience, old = seriesWait, false
	}
	at, err := logformat.Search(t.store, l.Partition, l.Stream, max(sealed, l.Local), l.Committed, func(*logformat.Header) bool { return true })
	if err != nil || at.Bytes >= first.StreamBytes+enough {
		s.awaitsSealing = 0
		return sealed, err
	}
	now := t.driver.Now()
	if s.awaitsSealing = cmp.Or(s.awaitsSealing, now); now-s.awaitsSealing < patience && (!old || backlog < 2*uint64(cfg.SegmentBytes)) {
		return 0, nil
	}
	return l.Committed, nil
}

func (a *archiver) planEviction(l *replicaLog, s *archiveState) (*archiveJob, error) {
	if l.Archived <= l.Local || a.tier.host.EvictionPaused() {
		return nil, nil
	}
	keep := localRetentionOf(l.Catalog.Streams[l.Stream])
	due := func(last *logformat.Header) bool {
		expired := a.age(last) >= keep.micros || l.CommittedBytes-last.BytesAfter() >= keep.bytes
		return expired && a.tier.host.LiveLowWater(l.Partition, l.Stream) >= last.End() && (last.End() < l.Committed || last.Base > l.Local)
	}
	if s.evictable.LSN != 0 && s.local == l.Local && !due(&s.evictable) {
		return nil, nil
	}
	g, err := a.tier.SegmentAt(l.Partition, l.Stream, max(l.Local, l.Start))
	if err != nil || g == nil || g.Name == "" {
		return nil, err
	}
	if s.evictable, s.local = *g.Newest(), l.Local; !due(&s.evictable) {
		return nil, nil
	}
	return &archiveJob{age: s.evictable.TimeMicros, run: func(ctx context.Context) error { return a.tier.evictSegment(ctx, l, g) }}, nil
}

// evictEarly evicts segments whatever their age. It does not verify them, because appends must not depend on the archive. Followers do this too.
func (a *archiver) evictEarly(l *replicaLog) error {
	for l.Archived > l.Local {
		g, err := a.tier.SegmentAt(l.Partition, l.Stream, max(l.Local, l.Start))
		if err != nil || g == nil || g.Name == "" || a.tier.damage.has(g.Name) {
			return err
		}
		if l.Established && !a.tier.store.Short() && a.tier.host.LiveLowWater(l.Partition, l.Stream) < g.End {
			return nil
		}
		if err := a.tier.evictThrough(l, g); err != nil && !errors.Is(err, replica.ErrUploadObsolete) {
			return err
		}
		next, err := a.tier.logOf(l.Partition, l.Stream)
		if err != nil || next.Local <= l.Local || !next.Catalog.Uploads(l.Stream) {
			return nil
		}
		*l = next
	}
	return nil
}

// age returns how long ago a batch was appended, in microseconds.
func (a *archiver) age(b *logformat.Header) int64 {
	return a.tier.driver.PassedMicros() - b.TimeMicros
}

// Status reports the backlog and the failures of the logs whose primary is here, and the damage that this node has found. It omits ArchivedBytes,
// for which Usage has to read the log store.
func (t *Tier) Status() *internalv1.TieringStatus {
	out := &internalv1.TieringStatus{}
	for _, d := range t.damage.all() {
		list := &out.Damage
		if isCold(d.err) {
			list = &out.Cold
		}
		*list = append(*list, &internalv1.SegmentDamage{
			Stream: uint64(d.stream), Partition: uint32(d.p), First: uint64(d.first), End: uint64(d.end), Error: d.err.Error(),
		})
	}
	if since, err := t.blocks.failing(); err != nil {
		out.StalledUs, out.Error = uint64(since.Microseconds()), err.Error()
	}
	a := &t.archiver
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.logs {
		out.BacklogBytes += s.backlog
		if s.dueSince != 0 {
			out.StalledUs = max(out.StalledUs, uint64((t.driver.Now() - s.dueSince).Microseconds()))
		}
		if s.err != nil {
			out.Error = max(out.Error, s.err.Error()) // any one, but the same each time
		}
	}
	return out
}
