package timeseries

import (
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
)

const (
	// A file is complete with samplesPerSeries, which make the size of its labels negligible, but not before it has the rows of minColumnFiles.
	samplesPerSeries, minColumnFiles = 120, 16
	// maxAge bounds the time between the appends of a file, because retention and the archive wait for all of them.
	maxAge = 2 * time.Hour
	// A series counts as ended when those that still get samples are endedAfter ahead of it.
	endedAfter = 10 * time.Minute
	// A log is quiet after three times its usual pause, but at least minQuiet. maxPause bounds that pause.
	minQuiet, maxPause = 5 * time.Second, 5 * time.Minute
	// idleAfter is how much longer the head of a quiet log stays in memory, in case its file can still grow.
	idleAfter = 70 * time.Second
)

// Pass implements derived.Builder, and gives each of this node's replicas a turn. It is urgent: a query would have to do the same work.
func (s *Service) Pass(ctx context.Context, _ *derived.Pacer) (more bool) {
	c, present := s.Applied.Snapshot(), map[*logIndex]bool{}
	for _, def := range s.streams.Of(c.State.Streams, func(def *internalv1.StreamDef) bool { return sample.IsStream(def.Stream) }) {
		for _, p := range c.State.Partitions {
			if x, _ := s.index(logID{ids.PartitionID(p.Id), ids.StreamID(def.Stream.Id)}); x != nil {
				present[x] = true
				x.follows = ids.NodeID(p.Primary) != s.Self
				x.report(ctx, def, s.Scope.Guarded(func() error {
					again, err := x.maintain(ctx, def)
					more = more || again
					return err
				})())
				more = s.relieve(ctx, c) || more
			}
		}
	}
	for _, x := range s.indexes() {
		if !present[x] {
			s.forget(x)
		}
	}
	return more
}

// report logs a permanent error. The log's present records then stay unindexed, so that it is not repeated every second.
func (x *logIndex) report(ctx context.Context, def *internalv1.StreamDef, err error) {
	if kind := fault.KindOf(err); err == nil || ctx.Err() != nil || kind != fault.Internal && kind != fault.Invalid {
		return
	}
	x.Log.Warn("could not build a series file; queries will decode its batches", "stream", def.Stream.Name, "partition", x.p, "error", err)
	end, _ := x.Logs.End(x.p, x.stream) // after an error, the next pass tries again
	x.lock.Lock()
	defer x.lock.Unlock()
	x.floor = max(x.floor, end.End)
	x.dropHead()
}

// relieve frees the largest head if memory is short, and reports whether it did. Those of followers go first, because only a failover needs
// them. The rest of the memory lets queries advance heads meanwhile.
func (s *Service) relieve(ctx context.Context, c *catalogcache.Snapshot) bool {
	if s.headBytes.Load() < s.headLimit()-s.headLimit()/8 {
		return false
	}
	var largest *logIndex
	most := int64(0)
	for _, x := range s.indexes() {
		x.lock.RLock()
		if x.bytes > 0 && c.Streams[x.stream] != nil && (largest == nil || x.follows && !largest.follows || x.follows == largest.follows && x.bytes > most) {
			largest, most = x, x.bytes
		}
		x.lock.RUnlock()
	}
	if largest == nil {
		return false
	}
	if largest.follows {
		largest.shed()
		return true
	}
	def := c.Streams[largest.stream]
	err := s.Scope.Guarded(func() error { return largest.seal(ctx, def, true) })()
	largest.report(ctx, def, err)
	return err == nil
}

// shed drops a follower's head. It gets no other until the primary has sent the file with those samples.
func (x *logIndex) shed() {
	x.lock.Lock()
	defer x.lock.Unlock()
	if x.head != nil {
		x.shedAt = x.head.End
	}
	x.dropHead()
}

// follow keeps a follower's head behind the files that it has fetched.
func (x *logIndex) follow(ctx context.Context, def *internalv1.StreamDef, log replica.LogEnd) error {
	sealed, err := x.files.LastEnd()
	if err != nil || max(sealed, log.Local) < x.shedAt {
		return err
	}
	x.lock.Lock()
	if x.head != nil && x.head.From < sealed {
		x.dropHead()
	}
	x.lock.Unlock()
	_, err = x.advance(ctx, def.Stream, log.End, x.incomplete)
	return err
}

// incomplete reports whether a head should take more batches. The caller holds the lock.
func (x *logIndex) incomplete(h *series.Head) bool {
	perSeries := min(samplesPerSeries, x.ColumnFile.Shortest())
	return h.Samples() < max(minColumnFiles*x.ColumnFile.Rows, perSeries*h.Series()) && !h.Full() && (x.began.IsZero() || x.last.Sub(x.began) < maxAge)
}

// maintain advances the head, and seals it if that is due. It reports whether another head is to follow at once.
func (x *logIndex) maintain(ctx context.Context, def *internalv1.StreamDef) (more bool, err error) {
	log, err := x.Logs.End(x.p, x.stream)
	if err != nil {
		return false, err
	}
	if x.dropOutdated(log.Start); x.follows {
		return false, x.follow(ctx, def, log)
	}
	arrived, err := x.advance(ctx, def.Stream, log.End, x.incomplete)
	if err != nil {
		return false, err
	}
	due, final := x.due(arrived)
	if due {
		err = x.seal(ctx, def, final)
	}
	return final && !arrived && err == nil, err
}

// dropOutdated drops a head of which retention has removed half, or whose provisional file has been archived: a damaged segment can be recreated
// only from the files that it was made of.
func (x *logIndex) dropOutdated(start ids.Offset) {
	archived := x.files.Archived()
	outdated := func() bool {
		return x.head != nil && (2*start > x.head.From+x.head.End || x.written > 0 && x.head.From < archived)
	}
	x.lock.RLock()
	drop := outdated()
	x.lock.RUnlock()
	if drop {
		x.lock.Lock()
		defer x.lock.Unlock()
		x.dropHead()
	}
}

// due reports whether the head needs a file, and whether it ends with that.
func (x *logIndex) due(arrived bool) (due, final bool) {
	x.lock.RLock()
	defer x.lock.RUnlock()
	h, now := x.head, x.Logs.Time()
	if h == nil || x.began.IsZero() {
		return false, false
	}
	if !x.incomplete(h) || h.Series() > x.ColumnFile.Shortest() && x.mostlyEnded(h) {
		return true, true
	}
	quietFor := now.Sub(x.last) - max(3*x.pause, minQuiet)
	final = arrived && (now.Sub(x.began) >= maxAge || x.written > 0 && quietFor >= idleAfter)
	return final || arrived && quietFor >= 0 && h.End-max(h.From, x.written) >= ids.Offset(x.ColumnFile.Shortest()), final
}

// mostlyEnded reports whether most series of a head have ended. The caller holds the lock.
func (x *logIndex) mostlyEnded(h *series.Head) bool {
	endedAt := func(micros int64) bool { return h.EndedBefore(micros-endedAfter.Microseconds()) > h.Series()/2 }
	return endedAt(min(h.MaxTime, x.last.UnixMicro())) && endedAt(h.Reached())
}

// seal stores the head as a file, which replaces its provisional one. Queries may extend the head meanwhile.
func (x *logIndex) seal(ctx context.Context, def *internalv1.StreamDef, final bool) error {
	if !x.files.HasRoom() {
		return fault.New(fault.Exhausted, "the disk has no space for a series file")
	}
	x.lock.RLock()
	head, written := x.head, x.written
	if head == nil {
		x.lock.RUnlock()
		return nil
	}
	h := head.Snapshot()
	x.lock.RUnlock()
	if written < h.End {
		if err := x.store(ctx, def, h); err != nil {
			return err
		}
	}
	x.lock.Lock()
	defer x.lock.Unlock()
	if x.written = h.End; final || x.head != head { // another head may begin within the new file
		x.dropHead()
	}
	return nil
}

func (x *logIndex) store(ctx context.Context, def *internalv1.StreamDef, h *series.Head) error {
	var turn yield.Turn
	file := &partition.NewFile{From: h.From, End: h.End, Step: turn.Check}
	columns, _, err := columnscan.Empty(def.Stream, h.From, h.End, false)
	if err == nil {
		file.Content, file.Rebuilds, err = h.Seal(columns, turn.Check)
	}
	if err != nil {
		return err
	}
	if catalog.NeverSealed(def) { // the file is only an index
		clear(file.Rebuilds)
	}
	if err := x.files.Replace(ctx, file); err != nil {
		return err
	}
	x.Built(x.p, x.stream, h.From, h.End)
	return nil
}
