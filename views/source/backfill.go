package source

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
)

// A backfill reads all input up to the view's created_tick as one tick, in bounded chunks. The same scan then continues with the live ticks,
// so that no record is missed or read twice in between.

// backfillRows is the most rows of a stage's output in one step of a backfill.
const backfillRows = 1024

// backfillLog reads the next chunk of a log's backfill.
func (c *chunk) backfillLog() error {
	s := c.source
	limit := min(c.closed, s.view.Created)
	c.closed = limit
	atEnd := func() error {
		if limit < s.view.Created {
			if c.bytes == 0 {
				return nil
			}
			return c.finish(true, 0)
		}
		return c.finish(false, limit)
	}
	c.tick = s.view.Created
	switch {
	case !s.view.StartNow || s.plan.Log.NeedsPastTimes: // what is skipped tells the highest event time
		if c.skipUnselected(limit); c.openColumnFiles() {
			defer c.reader.CloseFiles()
			if !s.view.StartNow {
				defer c.noteScanned(c.scan.pos.Offset)
			}
		}
		if err := c.readLog(limit, c.backfillBatch, atEnd); err != nil {
			return err
		}
	case limit < s.view.Created:
	default:
		if err := c.skip(); err != nil {
			c.logErr = true
			return err
		}
		if err := c.finish(false, limit); err != nil {
			return err
		}
	}
	return nil
}

func (c *chunk) backfillBatch(b *logformat.Batch) (bool, error) {
	if c.bytes > 0 && (c.full() || c.stops[c.scan.pos.Offset]) {
		c.cut = true
		return false, c.finish(true, 0)
	}
	c.beforeStart = b.Tick <= c.source.view.Start
	if b.Bulk() {
		return true, c.backfillBulk(b)
	}
	return true, c.decode(b)
}

// skip goes to the first batch after the view's created_tick, which is closed, without reading what lies before.
func (c *chunk) skip() error {
	s, sc := c.source, c.scan
	lo, hi, err := s.host.deps.Logs.End(s.p, s.plan.Log.StoredIn())
	if err != nil {
		return err
	}
	// A binary search, since ticks never fall along a log. The batch that holds mid may begin before it.
	for local := s.localStart(); lo < hi; {
		mid := lo + (hi-lo)/2
		if local < hi { // the result is almost always on the disk
			mid = max(mid, local)
		}
		next := hi
		after := true
		err := s.readLog(mid, progress.MaxTick, func(b *logformat.Batch) (bool, error) {
			after = b.Tick > s.view.Created
			if !after {
				next = b.BaseOffset + ids.Offset(b.Count)
				sc.pos.LastTick = max(sc.pos.LastTick, b.Tick)
			} else {
				next = b.BaseOffset
			}
			return false, nil
		})
		if err != nil {
			return err
		}
		if after {
			hi = min(next, mid)
		} else {
			lo = next
		}
	}
	sc.pos.Offset = lo
	return c.skipOpen()
}

// dropMovedRows removes from a backfill of a table's rows the records of keys that had left the partition when the rows were created. The new partition
// has a later record of each such key, or has compacted its tombstone away, and a backfill has no order between partitions. Live ticks need no filter,
// because a key's records of one tick are all in one partition.
func (c *chunk) dropMovedRows() {
	s, in := c.source, c.scan.in
	l := s.plan.Log
	if l == nil || !l.Table || c.tick != s.view.Created || in == nil || in.N == 0 {
		return
	}
	moved := catalog.MovedKeys(l.Stream, s.p, s.view.Created)
	if moved == nil {
		return
	}
	columns, values := make([]*record.Column, len(l.Stream.PrimaryKey)), make([]record.Value, len(l.Stream.PrimaryKey))
	for k, name := range l.Stream.PrimaryKey {
		columns[k] = &in.Cols[slices.Index(l.Columns, name)]
	}
	var key []byte
	kept := make([]int32, 0, in.N)
	for i := range in.N {
		for k, col := range columns {
			values[k] = col.Value(i)
		}
		if key = record.AppendKey(key[:0], values); !moved(key) {
			kept = append(kept, int32(i))
		}
	}
	*in = *in.Gathered(kept)
}

// admitLateRows removes the watermark from the decoded rows of a recomputation's backfill, so that none is late.
func (c *chunk) admitLateRows() {
	s, in := c.source, c.scan.in
	if s.view.Selection == nil || c.live || in == nil || in.N == 0 {
		return
	}
	if at := slices.Index(s.plan.Log.Columns, plan.ColWatermark); at >= 0 {
		in.Cols[at].Reset()
		for range in.N {
			in.Cols[at].AppendNull()
		}
	}
}

// backfillOutput makes steps of the rows with which the view begins.
func (c *chunk) backfillOutput() error {
	s, sc := c.source, c.scan
	created := s.view.Created
	finish := func() error {
		sc.out.close()
		sc.pos = progress.DeltaPosition(created, created)
		c.steps = append(c.steps, &shuffle.Step{Tick: created, Through: created, Position: sc.pos})
		return nil
	}
	if s.plan.Probed {
		return finish()
	}
	var err error
	if sc.out.rows == nil {
		var rows int64
		if sc.out.rows, rows, err = s.up.Rows(created); err != nil {
			return err
		}
		ticks := s.view.Plan.Stamped() && slices.Contains(s.plan.Columns, plan.ColTick)
		sc.out.rows.Stamped = s.plan.InputView != 0 && (ticks || slices.Contains(s.plan.Columns, plan.ColArrival))
		s.baseRows.Add(rows)
	}
	for c.bytes < s.host.cfg.ChunkBytes {
		d, err := sc.out.rows.Next(backfillRows)
		if err != nil {
			return err
		}
		if d == nil {
			return finish()
		}
		if d, err = s.pick(d, sc.out.rows.Ticks, created); err != nil {
			return err
		}
		s.baseRead.Add(int64(d.N))
		if err := c.sendOutput(d, created, true); err != nil {
			return err
		}
	}
	c.cut = true
	return nil
}

// inBackfill tells whether a scan is in the history of a log.
func (s *Source) inBackfill(sc *scan) bool { return s.up == nil && sc.pos.Through < s.view.Created }

// joinsSoon tells whether a scan of the history waits for one that stands below, to go on as one from where it is: after partitions
// have moved each of them would else read the whole log for itself. It doesn't wait for readers that take nothing for long.
func (s *Source) joinsSoon(sc *scan, closed ids.Tick, now time.Time) bool {
	if !s.inBackfill(sc) {
		return false
	}
	for _, o := range s.scans {
		if !s.inBackfill(o) || o.pos.Offset >= sc.pos.Offset || o.readTo >= closed || len(o.readers) == 0 {
			continue
		}
		since := o.stalled()
		if since.IsZero() {
			return true
		}
		if until := since.Add(stallGrace); now.Before(until) {
			s.wakeAt(until)
			return true
		}
	}
	return false
}

// stalled is the time since when none of the readers has had room; zero: some has.
func (sc *scan) stalled() (since time.Time) {
	for _, r := range sc.readers {
		if r.stalled.IsZero() {
			return time.Time{}
		}
		if r.stalled.After(since) {
			since = r.stalled
		}
	}
	return since
}

// stops returns the offsets at which a piece of the history that a scan reads must end: where its readers' targets stand, and where other
// scans wait for it.
func (s *Source) stops(sc *scan) map[ids.Offset]bool {
	if !s.inBackfill(sc) {
		return nil
	}
	out := map[ids.Offset]bool{}
	for _, r := range sc.readers {
		for _, o := range r.stops {
			out[o] = true
		}
	}
	for _, o := range s.scans {
		if o != sc && s.inBackfill(o) {
			out[o.pos.Offset] = true
		}
	}
	return out
}

// allHere tells whether there are readers for all target partitions: then nobody else has to be waited for.
func (s *Source) allHere() bool {
	n, want := 0, 0
	for _, in := range s.plan.Consumers {
		switch {
		case int(s.slot) >= in.Span:
		case in.Local:
			want++
		default:
			want += s.view.Partitions
		}
	}
	for _, r := range s.readers {
		n += len(r.targets)
	}
	return n >= want
}

// BackfillProgress returns the fraction of a view's backfill that these sources have delivered to all readers. It counts the records of
// logs and the rows of other views, but not the output of the view's own stages.
func BackfillProgress(sources []*Source) float64 {
	var done, total float64
	for _, s := range sources {
		if s.plan.InputView != 0 {
			read, rows := s.baseProgress()
			done, total = done+float64(read), total+float64(rows)
		}
		if s.up != nil || s.plan.Log.ID == 0 {
			continue
		}
		start, end, err := s.host.deps.Logs.End(s.p, s.plan.Log.StoredIn())
		if err != nil || end <= start {
			continue
		}
		at := end
		s.mu.Lock()
		for _, r := range s.readers {
			if r.pos.Through < s.view.Created {
				at = min(at, max(r.pos.Offset, start))
			}
		}
		s.mu.Unlock()
		done += float64(at - start)
		total += float64(end - start)
	}
	if total == 0 {
		return 1
	}
	return done / total
}

// baseProgress returns how many a source has read of the rows of another view with which its own begins, and how many there are, about: one until it is known.
func (s *Source) baseProgress() (read, rows int64) {
	rows = max(1, s.baseRows.Load())
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.readers) > 0 && !slices.ContainsFunc(s.readers, func(r *Reader) bool { return r.pos.Through < s.view.Created }) {
		return rows, rows
	}
	return min(s.baseRead.Load(), rows), rows
}
