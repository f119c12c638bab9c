package reading

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// quietForQuery is how long a log must have had no appends for a query to summarize its incomplete last block. A busy log would
// cost a write for each query.
const quietForQuery = 250 * time.Millisecond

// streamScan reads the part of one partition's log that a stage needs.
type streamScan struct {
	*logWalk
	out     *PartitionScan
	bounds  pruning.Bounds
	inOrder bool // the stage reads _watermark, which depends on all earlier rows
	counted bool // only the number of rows matters
	dead    bool // the stage reads dead letters

	unsealed   offsets.Range // the last batches that were decoded
	reachesEnd bool          // later records would be read too

	top   *pruning.TopN      // nil: the stage has no ORDER BY and LIMIT that narrow the bounds
	probe *dataflow.Fragment // computes the rows that top needs
}

// scanStream feeds a stage with the rows of a stream, or its dead letters, in one partition. If counted is true, one row
// with a weight may stand for many.
func (pr *Partitions) scanStream(ctx context.Context, out *PartitionScan, stage *plan.Stage, p ids.PartitionID, counted bool) (*internalv1.ScanCounts, error) {
	scan := stage.Ops[out.leaf].Scan
	def := pr.catalog().Streams[ids.StreamID(scan.Object)]
	if def == nil {
		return nil, pr.Gone("stream", scan)
	}
	s := &streamScan{
		out: out, bounds: pruning.BoundsOf(stage, def.Stream, out.Tick), dead: scan.Kind == plan.ScanDead,
		inOrder: slices.Contains(scan.Columns, plan.ColWatermark), counted: counted && scan.Kind == plan.ScanStream,
	}
	if !s.inOrder {
		s.top = pruning.TopNOf(stage, def.Stream)
	}
	var err error
	if s.top != nil {
		if s.probe, err = dataflow.New(s.top.Input, operator.Env{Mode: dataflow.AdHoc, NowTick: out.Tick, Partition: p, AppendOnly: true}); err != nil {
			return nil, err
		}
	}
	if s.logWalk, err = pr.newLogWalk(ctx, def.Stream, scan, p, s.push); err != nil {
		return nil, err
	}
	if scan.Aborted {
		return s.counts, s.readAborted(ctx)
	}
	if scan.ErasedSince != 0 {
		return s.counts, s.readErased(ctx)
	}
	if s.counted || s.dead || s.inOrder || s.bounds.NeedSummaries() || s.top != nil && s.top.NeedsSummaries() {
		// A builder resets the decoder's watermark, and dead letters are decoded without the columns that it needs.
		s.useSummaries(s.decide, !s.inOrder && !s.dead)
	}
	s.useColumnFiles(columnscan.Config{Stage: stage, Now: out.Tick, Cutoff: out.cutoff, Step: out.task.Check})
	defer s.close()
	// Files do not help a count, which summaries answer, or a search for the first or the last records.
	if !s.dead && columnscan.Applies(def.Stream) && !s.counted && (s.top == nil || s.top.NeedsSummaries()) && !resource.InBackground(ctx) {
		s.decoded = s.noteDecoded
		defer s.reportDecoded()
	}
	if err := s.run(ctx, def.Stream); err != nil {
		return nil, err
	}
	if s.decoded != nil && s.reachesEnd {
		pr.demand.Queried(p, ids.StreamID(def.Stream.Id), s.walk.End, time.Now())
	}
	return s.measured(), s.flush()
}

// noteDecoded extends the range of decoded batches, or reports it and begins another one.
func (s *streamScan) noteDecoded(from, to ids.Offset) {
	if from < s.unsealed.From || from > s.unsealed.To+ids.Offset(s.local.columnFile.Rows) || s.unsealed.To == 0 {
		s.reportDecoded()
		s.unsealed.From = from
	}
	s.unsealed.To = to
}

// reportDecoded asks for the last range of decoded batches to be sealed.
func (s *streamScan) reportDecoded() {
	if r := s.unsealed; r.To-r.From >= ids.Offset(s.local.columnFile.Shortest()) {
		s.local.demand.Scanned(s.p, ids.StreamID(s.def.Id), r.From, r.To)
	}
}

func (s *streamScan) run(ctx context.Context, def *streamv1.Stream) error {
	loc, err := s.locate()
	if err != nil {
		return err
	}
	s.begin(loc, s.out.Tick, quietForQuery)
	if resource.InBackground(ctx) && loc.Local > loc.Start {
		s.archivedBelow = loc.Local
	}
	bounds := s.bounds.OfHeaders()
	s.reachesEnd = loc.To == loc.End || bounds.MaxOffset == math.MaxInt64 && bounds.MaxTime == math.MaxInt64
	switch {
	case s.out.asOf == 0 || s.bounds.Excludes(int64(formats.TopicPartition(def, s.p))) || loc.From >= loc.To && len(loc.Markers) == 0:
		return nil
	case s.inOrder:
		if n := len(loc.Markers); n > 0 {
			loc.To = loc.Markers[n-1] + 1
		}
		return s.visit(ctx, loc.First, loc.To)
	case s.top != nil && s.top.Descending:
		return s.backwards(ctx, loc)
	case s.top != nil:
		return s.forwards(ctx, loc)
	}
	if err := s.visit(ctx, loc.From, loc.To); err != nil {
		return err
	}
	return s.readMarkers(ctx, loc.Markers, loc.To)
}

func (s *streamScan) readAborted(ctx context.Context) error {
	cursor := logformat.NewCursor(s.p, catalogcache.RecordsOf(s.def), 0)
	cursor.Isolation, cursor.Context = logformat.Invisible, ctx
	return s.host.Read(cursor, s.addBatch)
}

// readErased reads the committed records that plan.Scan.ErasedSince selects.
func (s *streamScan) readErased(ctx context.Context) error {
	from := func(offset ids.Offset) *logformat.Cursor {
		c := logformat.NewCursor(s.p, catalogcache.RecordsOf(s.def), offset)
		c.Context, c.View, c.OnlyErased, c.HideTrimmed = ctx, ids.StreamID(s.scan.ErasedSince), true, true
		return c
	}
	return s.host.Read(from(0), func(b *logformat.Batch) (bool, error) {
		switch {
		case b.Committed:
			return true, logformat.ReadTransaction(s.host, from(b.First), b, s.addBatch)
		case b.Control, b.Transactional:
			return true, nil
		}
		return s.addBatch(b)
	})
}

func (s *streamScan) addBatch(b *logformat.Batch) (more bool, err error) {
	if _, err := s.plain.add(b); err != nil {
		return false, err
	}
	return true, s.flush()
}

func (s *streamScan) locate() (partition.Location, error) {
	b := s.bounds.OfHeaders()
	b.MaxTick = min(b.MaxTick, int64(min(s.out.asOf, math.MaxInt64)))
	if s.inOrder { // the walk begins at the first batch
		b.MinOffset, b.MinTick, b.MinTime = 0, 0, 0
	}
	return s.host.Reader().Locate(s.p, catalogcache.RecordsOf(s.def), b)
}

// decide is the pruning.Walk's Decide.
func (s *streamScan) decide(sum *pruning.Summary, exact bool) pruning.Action {
	switch {
	case s.dead && sum.Dead > 0, s.inOrder && !exact:
		return pruning.Read
	case s.dead || !s.bounds.Match(sum):
		return pruning.Skip
	case s.counted && exact:
		return pruning.Count
	}
	return pruning.Read
}

// readMarkers reads the transactions of the commit markers at or after an offset.
func (s *streamScan) readMarkers(ctx context.Context, markers []ids.Offset, from ids.Offset) error {
	for _, m := range markers {
		if m < from {
			continue
		}
		if err := s.read(ctx, pruning.Piece{From: m, To: m + 1}); err != nil {
			return err
		}
	}
	return nil
}

// backwards reads from the end of the log, in ranges of doubling size, until the rows so far exclude the rest.
func (s *streamScan) backwards(ctx context.Context, loc partition.Location) error {
	if err := s.readMarkers(ctx, loc.Markers, loc.To); err != nil {
		return err
	}
	for to, size := loc.To, ids.Offset(1); to > loc.From; size = max(2*size, pruning.BlockOffsets) {
		from := loc.From
		if start := pruning.BlockStart(to - min(size, to)); start > from {
			if start >= loc.Local { // a batch that spans many blocks would otherwise be read for each range within it
				batch, err := s.host.Reader().BatchStart(s.p, catalogcache.RecordsOf(s.def), start)
				if err != nil {
					return err
				}
				start = pruning.BlockStart(batch)
			}
			from = max(from, start)
		}
		narrowed, err := s.step(ctx, from, to, loc)
		if err != nil {
			return err
		}
		to, loc.From = from, max(loc.From, narrowed.From)
	}
	return nil
}

// forwards is backwards for an ascending order.
func (s *streamScan) forwards(ctx context.Context, loc partition.Location) (err error) {
	from := loc.From
	for size := ids.Offset(pruning.BlockOffsets); from < loc.To; size *= 2 {
		to := min(pruning.BlockStart(from+size), loc.To)
		if loc, err = s.step(ctx, from, to, loc); err != nil {
			return err
		}
		from = to
	}
	return s.readMarkers(ctx, loc.Markers, from)
}

// step reads one range for ORDER BY and LIMIT, and returns the location of the rows that can still be in the result.
func (s *streamScan) step(ctx context.Context, from, to ids.Offset, loc partition.Location) (partition.Location, error) {
	if err := s.visit(ctx, from, to); err != nil {
		return loc, err
	}
	if err := s.flush(); err != nil || !s.top.Narrow(&s.bounds) || s.top.NeedsSummaries() {
		return loc, err
	}
	return s.locate()
}

// push passes rows to the stage.
func (s *streamScan) push(d *record.Delta) error {
	if s.probe != nil {
		if err := s.probe.Push(s.out.leaf, d); err != nil {
			return err
		}
		if err := flushTo(s.probe, s.out.Tick, func(passed *record.Delta) error { s.top.Add(passed); return nil }); err != nil {
			return err
		}
	}
	return s.out.Push(d)
}
