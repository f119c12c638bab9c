package reading

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/dataflow/joinfilter"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views"
)

// ScanRows is how many rows go through a fragment at a time, and ScanBytes about how many bytes of them.
const (
	ScanRows  = 4096
	ScanBytes = 4 << 20
)

// processors is how many the node has while it works; at rest it may have fewer, also in the moment in which a statement comes.
var processors = runtime.GOMAXPROCS(0)

// aMoment is how long ago something was acknowledged that every statement sees. Ticks mostly close in less; more often asking would have statements wait for each tick.
const aMoment = 40 * time.Millisecond

// Partitions reads partitions that this node has, for queries of its own and of other nodes.
type Partitions struct {
	self       ids.NodeID
	applied    *catalogcache.Applied
	views      Views
	host       Logs
	queries    *Memory
	spill      *Spill
	log        *slog.Logger
	guarded    func(func() error) func() error
	columnFile columnscan.Limits
	demand     *derived.Demand
	avro       func(context.Context) formats.AvroSource
	valid      func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)

	workers *workers
}

func (pr *Partitions) catalog() *catalogcache.Snapshot { return pr.applied.Current.Load() }

// Progress answers a request for the progress of one or more objects, from this node or another.
func (pr *Partitions) Progress(ctx context.Context, req *internalv1.ProgressRequest) (resp *internalv1.ProgressResponse, err error) {
	if len(req.More) == 0 {
		return pr.progressOf(ctx, req)
	}
	// Waiting for a view gives it priority, so all waits begin at once.
	g, ctx := errgroup.WithContext(ctx)
	answers := make([]*internalv1.ProgressResponse, 1+len(req.More))
	for i, one := range append([]*internalv1.ProgressRequest{req}, req.More...) {
		g.Go(func() (err error) {
			answers[i], err = pr.progressOf(ctx, one)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	answers[0].More = answers[1:]
	return answers[0], nil
}

// progressOf is Progress for one object.
func (pr *Partitions) progressOf(ctx context.Context, req *internalv1.ProgressRequest) (*internalv1.ProgressResponse, error) {
	if len(req.Replicas) > 0 {
		return pr.replicaProgress(req)
	}
	object := ids.StreamID(req.Object)
	var parts []ids.PartitionID
	err := pr.applied.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		if object != 0 && c.Streams[object] == nil && c.Views[object] == nil {
			return false, nil // this node has not applied its CREATE
		}
		parts = parts[:0]
		for _, p := range c.State.Partitions {
			if _, asked := slices.BinarySearch(req.Partitions, p.Id); ids.NodeID(p.Primary) == pr.self && (asked || len(req.Partitions) == 0) {
				parts = append(parts, ids.PartitionID(p.Id))
			}
		}
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	resp := &internalv1.ProgressResponse{}
	defer func() { resp.PartitionCount = pr.grownCount() }()
	for _, p := range parts {
		resp.Partitions = append(resp.Partitions, uint32(p))
		resp.UnclosedTick = max(resp.UnclosedTick, uint64(pr.host.Unclosed(p, aMoment-viewSnapshotReuse)))
	}
	if req.View {
		done, err := pr.beginRead(ctx, object, parts, ids.Tick(req.MinTick))
		if err != nil {
			return nil, NotServedYet(err)
		}
		resp.Tick, resp.Unchanged = least(done), pr.unchanged(req, parts)
		resp.UnclosedTick = max(resp.UnclosedTick, uint64(pr.views.Deferred(object)))
		if last, ok := pr.applied.LastReadable(object); ok && len(done) > 0 {
			if resp.Tick = min(resp.Tick, uint64(last)); resp.Tick == 0 || resp.Tick < req.MinTick {
				return nil, WasReplaced(pr.catalog().Views[object].GetName())
			}
		}
		if req.Oldest {
			oldest, err := pr.views.Oldest(ctx, object, parts)
			if err != nil {
				return nil, NotServedYet(err)
			}
			resp.OldestTick = uint64(oldest)
		}
		return resp, nil
	}
	closed := make([]ids.Tick, len(parts))
	err = pr.applied.Await(ctx, func(*catalogcache.Snapshot) (bool, error) {
		for i, p := range parts {
			t, ok := pr.host.Closed(p)
			if !ok {
				return false, fault.New(fault.NotPrimary, "partition %d has moved; retry", p)
			}
			if uint64(t) < max(req.MinTick, 1) {
				pr.applied.WantTick()
				return false, nil
			}
			closed[i] = t
		}
		return true, nil
	})
	resp.Tick, resp.Unchanged = least(closed), pr.unchanged(req, parts)
	return resp, err
}

// beginRead is views.Reader.BeginRead. It reports a paused or failed view only once the runtime has applied the catalog of minTick, which
// may have resumed the view.
func (pr *Partitions) beginRead(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, minTick ids.Tick) ([]ids.Tick, error) {
	done, err := pr.views.BeginRead(ctx, view, parts, minTick)
	if !fault.HasReason(err, views.ReasonViewPaused) && !fault.HasReason(err, views.ReasonViewFailed) {
		return done, err
	}
	c, err := pr.applied.Covering(ctx, minTick)
	if err != nil {
		return nil, err
	}
	if err := pr.applied.Await(ctx, func(*catalogcache.Snapshot) (bool, error) { return pr.views.AppliedIndex() >= c.State.Index, nil }); err != nil {
		return nil, err
	}
	return pr.views.BeginRead(ctx, view, parts, minTick)
}

func least(ticks []ids.Tick) uint64 {
	var out ids.Tick
	for i, t := range ticks {
		if i == 0 || t < out {
			out = t
		}
	}
	return uint64(out)
}

// Serve answers another node's Scan.
func (pr *Partitions) Serve(req *internalv1.ScanRequest, stream internalv1.Query_ScanServer) error {
	p, err := plan.Unmarshal(req.Plan)
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "scan")
	}
	parts, err := pr.Requested(req.Partitions)
	if err != nil {
		return err
	}
	if int(req.Stage) >= len(p.Stages) {
		return fault.New(fault.Invalid, "scan of stage %d of %d", req.Stage, len(p.Stages))
	}
	snap := &Snapshot{Tick: ids.Tick(req.Tick), left: supersededFrom(req.Superseded), followers: req.Followers, Late: new(atomic.Int64)}
	if req.Analyze {
		snap.Measure = &Measured{Stages: map[int][]uint64{}}
	}
	if req.TellMoved {
		snap.moved = &movedPartitions{}
	}
	if snap.MustSee = ids.Tick(req.AsNow); snap.MustSee != 0 {
		if !pr.stageUnchanged(&p.Stages[req.Stage], parts, snap) {
			return ErrRowChanged
		}
		if err := stream.Send(&internalv1.ScanResponse{AsNow: true}); err != nil {
			return err
		}
	}
	statement := pr.queries.Start(stream.Context(), resource.Spec{Kind: resource.Statement, ID: req.Statement, Role: req.Role, Background: req.Background})
	defer statement.Close()
	w := pr.workers.find(req.Work)
	err = statement.Explain(pr.scan(statement, p, int(req.Stage), parts, snap, func(d *record.Delta) error {
		if w != nil {
			return w.explain(w.route(int(req.Stage), d))
		}
		return SendDelta(d, func(piece []byte, more bool) error {
			return stream.Send(&internalv1.ScanResponse{Delta: piece, More: more})
		})
	}))
	if err == nil && req.Analyze {
		err = stream.Send(&internalv1.ScanResponse{OpRows: snap.Measure.Stages[int(req.Stage)], Counts: snap.Measure.scans[int(req.Stage)]})
	}
	if late := snap.Late.Load(); err == nil && late > 0 {
		err = stream.Send(&internalv1.ScanResponse{Late: late})
	}
	if err == nil && req.Background {
		err = stream.Send(&internalv1.ScanResponse{CpuNs: int64(statement.Usage().CPU)})
	}
	if err == nil && req.TellMoved && len(snap.moved.parts) > 0 {
		err = stream.Send(&internalv1.ScanResponse{Moved: PartitionNumbers(snap.moved.parts)})
	}
	return err
}

// Requested checks the partitions that another node asks for: each exists and comes once. A cluster never loses partitions, so an unknown one
// means that this node's catalog is lagging, for example while it replays the Raft log at startup.
func (pr *Partitions) Requested(numbers []uint32) ([]ids.PartitionID, error) {
	if len(numbers) == 0 {
		return nil, fault.New(fault.Invalid, "no partitions were requested")
	}
	seen := make([]bool, pr.catalog().Partitions())
	parts := make([]ids.PartitionID, len(numbers))
	for i, p := range numbers {
		switch {
		case p >= catalog.MaxPartitions:
			return nil, fault.New(fault.Invalid, "partition %d cannot exist; a cluster has at most %d partitions", p, catalog.MaxPartitions)
		case int(p) >= len(seen):
			return nil, fault.New(fault.Unavailable, "partition %d is not known yet on one of the nodes; retry", p).WithRetryAfter(retry.Soon)
		case seen[p]:
			return nil, fault.New(fault.Invalid, "partition %d was requested twice", p)
		}
		seen[p], parts[i] = true, ids.PartitionID(p)
	}
	return parts, nil
}

// scan runs a stage of p over partitions of which this node is the primary, at the snapshot's tick, which Progress allowed.
// emit is called by one goroutine at a time and must not keep the delta. Partitions that aren't here any more are noted in snap.moved.
func (pr *Partitions) scan(ctx context.Context, p *plan.Plan, number int, parts []ids.PartitionID, snap *Snapshot, emit func(*record.Delta) error) error {
	first := &p.Stages[number]
	leaf := LeafOf(first)
	if leaf < 0 {
		return fault.New(fault.Internal, "plan has no scan")
	}
	first, counted := laneStage(p, number, leaf)
	var mu sync.Mutex
	locked := func(d *record.Delta) error {
		if d == nil || d.N == 0 {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		return emit(d)
	}
	memory := pr.queries.Begin(ctx)
	defer memory.End()
	todo := make(chan ids.PartitionID, len(parts))
	for _, id := range parts {
		todo <- id
	}
	close(todo)
	workers := min(processors, len(parts))
	held := scanMemory{memory, scanBytes(memory.Limit(), p, workers)}
	work := func(ctx context.Context) error {
		for id := range todo {
			began := false
			err := pr.scanPartition(ctx, first, leaf, counted, id, snap, number, held, func(d *record.Delta) error {
				began = began || d != nil && d.N > 0
				return locked(d)
			})
			if err != nil && (began || !snap.moved.take(err, id)) {
				return err
			}
		}
		return nil
	}
	if len(parts) == 1 {
		return work(ctx)
	}
	pr.queries.Governor.NoteParallel()
	g, ctx := errgroup.WithContext(ctx)
	for range workers {
		g.Go(pr.guarded(func() error { return work(ctx) }))
	}
	return g.Wait()
}

// LeafOf returns which operator of a stage is its scan; below 0: none.
func LeafOf(s *plan.Stage) int {
	for i := range s.Ops {
		if s.Ops[i].Kind == plan.OpScan {
			return i
		}
	}
	return -1
}

// Linear tells whether a stage's output for some rows doesn't depend on other rows, so that it can be streamed.
func Linear(s *plan.Stage) bool {
	return !slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return !op.Linear() })
}

// PartitionScan feeds one partition's rows to a fragment.
type PartitionScan struct {
	frag   *dataflow.Fragment
	leaf   int
	Tick   ids.Tick
	asOf   ids.Tick        // the rows that are read
	stream bool            // linear: pass results on as they come
	left   *SupersededRows // stored rows that are left out; nil: none
	emit   func(*record.Delta) error
	task   *task
	sieve  joinfilter.Sieve
	cache  *ScanCache // may be nil
}

// Push feeds the fragment with rows, whose columns are those of the scan. It doesn't keep them.
func (s *PartitionScan) Push(d *record.Delta) error {
	if err := s.task.Check(); err != nil {
		return err
	}
	if err := s.frag.Push(s.leaf, s.sieve.Apply(d)); err != nil {
		return err
	}
	if s.stream {
		return s.flush()
	}
	return nil
}

func (s *PartitionScan) cutoff() *record.Delta { return s.frag.Cutoff() }

func (s *PartitionScan) flush() error {
	out, err := s.frag.EndTick(s.Tick, operator.NoMarks)
	if err != nil {
		return err
	}
	defer s.task.release()
	return s.emit(out)
}

// scanPartition runs a stage over one partition. counted is as for laneStage.
func (pr *Partitions) scanPartition(ctx context.Context, first *plan.Stage, leaf int, counted bool, p ids.PartitionID, snap *Snapshot, number int, memory scanMemory, emit func(*record.Delta) error) error {
	scan := first.Ops[leaf].Scan
	backwards := false
	if snap.Measure == nil {
		if f := pr.firstBy(first, leaf); f != nil {
			first, emit, backwards = f.stage, f.upTo(emit), f.backwards
		}
	}
	err := pr.scanInto(ctx, first, leaf, p, snap, number, memory, emit, func(s *PartitionScan) error {
		switch scan.Kind {
		case plan.ScanView:
			if s.left = snap.superseded(scan); s.left == nil && snap.Measure == nil && countsAll(first) {
				if done, err := pr.countView(ctx, s, scan, p); done || err != nil {
					return NotServedYet(err)
				}
			}
			var files scanCounts
			err := pr.scanView(ctx, s, first, p, backwards, &files)
			if err == nil && snap.Measure != nil && files != (scanCounts{}) {
				snap.Measure.addScan(number, &internalv1.ScanCounts{ColumnFiles: files[:]})
			}
			return err
		case plan.ScanStream, plan.ScanDead:
			if err := pr.checkReached(snap, p, s.asOf); err != nil {
				return err
			}
			counts, err := pr.scanStream(ctx, s, first, p, counted || countsAll(first))
			if err == nil && snap.Measure != nil {
				snap.Measure.addScan(number, counts)
			}
			return err
		}
		return fault.New(fault.Internal, "unknown scan kind %q", scan.Kind)
	})
	if err != nil && !errors.Is(err, errEnough) {
		return pr.Spared(p, err)
	}
	return nil
}

// scanInto runs a stage over the rows that read pushes into its scan, as partition p's.
func (pr *Partitions) scanInto(ctx context.Context, first *plan.Stage, leaf int, p ids.PartitionID, snap *Snapshot, number int, memory scanMemory, emit func(*record.Delta) error,
	read func(*PartitionScan) error) error {
	s := &PartitionScan{leaf: leaf, Tick: snap.Tick, cache: snap.Scans, stream: Linear(first), sieve: joinfilter.Sieve{Filters: first.Ops[leaf].Scan.JoinFilters}}
	s.task = memory.newTask(ctx, s.stream)
	s.emit = s.task.outside(emit)
	s.task.Begin(resource.AdHoc)
	defer s.task.End()
	defer s.task.release()
	if s.task.scansAll = readsAll(first.Ops[leaf].Scan); s.task.scansAll {
		s.task.AwaitTurn()
	}
	env := s.task.env(operator.Env{Mode: dataflow.AdHoc, NowTick: snap.Tick, Partition: p, AppendOnly: s.stream})
	if s.stream {
		env.Pass = s.emit
	} else if combines(first) {
		env.Pass, env.PassAfter, env.CombineBytes, env.PartBytes = s.emit, memory.share/4, memory.share, min(env.PartBytes, int(memory.share))
	}
	var err error
	if s.frag, err = dataflow.New(first.Ops, env); err != nil {
		return err
	}
	if s.asOf = snap.Tick; first.Ops[leaf].Scan.AsOf > 0 {
		s.asOf = ids.Tick(first.Ops[leaf].Scan.AsOf)
	}
	if err := read(s); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	if snap.Measure != nil {
		snap.Measure.add(number, s.frag.OpRows(nil))
	}
	snap.countLate(s.frag.Counts().Late)
	return nil
}

// readsAll reports whether a scan selects no keys.
func readsAll(s *plan.Scan) bool {
	return len(s.KeyPrefix)+len(s.KeyAmong)+len(s.Keys) == 0 && s.Index == nil
}

// Spared turns the word that this node's copy of a partition is damaged into one that is retried, where another node has the
// partition whole: that one takes over.
func (pr *Partitions) Spared(p ids.PartitionID, err error) error {
	parts := pr.catalog().State.Partitions
	if fault.KindOf(err) != fault.Corrupted || partition.IsRangeError(err) || int(p) >= len(parts) {
		return err
	}
	for _, id := range parts[p].InSync {
		if ids.NodeID(id) != pr.self {
			return fault.Wrap(fault.Unavailable, err, "this node's replica of partition %d is damaged, and another node is taking over", p).
				WithReason("DAMAGED_COPY").WithRetryAfter(retry.Soon)
		}
	}
	return err
}

// Gone tells that an object isn't in the catalog here: it was dropped, or this node hasn't heard of it yet. Ids are never
// reused.
func (pr *Partitions) Gone(what string, scan *plan.Scan) error {
	if scan.Object >= pr.catalog().State.NextObjectId {
		return fault.New(fault.Unavailable, "%s %q is not known yet on one of the nodes; retry", what, scan.Name).WithRetryAfter(retry.Soon)
	}
	return fault.SQL(fault.NotFound, "42P01", "%s %q no longer exists", what, scan.Name)
}

func (pr *Partitions) scanView(ctx context.Context, s *PartitionScan, stage *plan.Stage, p ids.PartitionID, backwards bool, files *scanCounts) error {
	op := &stage.Ops[s.leaf]
	def := pr.catalog().Views[ids.StreamID(op.Scan.Object)]
	if def == nil {
		return pr.Gone("view", op.Scan)
	}
	schema := catalogcache.SchemaOf(def.Columns)
	pick := make([]int, len(op.Scan.Columns))
	for i, name := range op.Scan.Columns {
		if pick[i] = schema.Index(name); pick[i] < 0 {
			return fault.New(fault.Internal, "view %q has no column %q", op.Scan.Name, name)
		}
	}
	var skipped []bool
	if s.left == nil && len(pick) < len(schema) { // superseded rows are recognized by other columns
		skipped = slices.Repeat([]bool{true}, len(schema))
		for _, c := range pick {
			skipped[c] = false
		}
	}
	id := logID{p, ids.StreamID(op.Scan.Object)}
	push := func(d *record.Delta) error {
		d = s.left.drop(d, schema)
		cols := make([]record.Column, len(pick))
		for i, c := range pick {
			cols[i] = d.Cols[c]
		}
		if op.Scan.Arrivals {
			cols = append(cols, d.Cols[len(d.Cols)-2:]...)
		}
		return s.Push(&record.Delta{N: d.N, Cols: cols, Weights: d.Weights})
	}
	if s.cache != nil && readsAll(op.Scan) && !op.Scan.Arrivals && !backwards && pr.isSmall(id) {
		read := func(take func(*record.Delta) error) error {
			return pr.views.ReadScan(ctx, id.stream, p, s.asOf, &plan.Scan{}, false, nil, take) // the plan's filter repeats a key range
		}
		if done, err := s.cache.scan(cachedScan{id, s.asOf}, read, push); done {
			return NotServedYet(err)
		}
	}
	if sc := op.Scan; readsAll(sc) && sc.KeyLow == nil && sc.KeyHigh == nil && !sc.Arrivals && !backwards && s.left == nil && !resource.InBackground(ctx) {
		if done, err := pr.scanCopied(ctx, id, &copyReader{scan: s, stage: stage, pick: pick, counts: files, byRow: push}, skipped); done || err != nil {
			return NotServedYet(err)
		}
	}
	return NotServedYet(pr.views.ReadScan(ctx, id.stream, p, s.asOf, WithKeys(op.Scan, p), backwards, skipped, push))
}

// WithKeys is the scan with the rows named that it looks for in a partition, if they are few.
func WithKeys(scan *plan.Scan, p ids.PartitionID) *plan.Scan {
	if len(scan.KeyAmong) == 0 {
		return scan
	}
	out := *scan
	seen := map[string]bool{}
	for _, v := range scan.KeyAmong {
		key := append(slices.Clone(scan.KeyPrefix), v)
		if text := string(record.AppendKey(nil, key)); !seen[text] {
			seen[text] = true
			out.Keys = append(out.Keys, plan.KeyRead{Partition: uint32(p), Key: key})
		}
	}
	return &out
}
