package reading

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// Input is a stream or view that a plan scans.
type Input struct {
	Object uint64
	View   bool
	Name   string
	AsOf   ids.Tick // the tick that it is read at; 0: the statement's

	row   ids.PartitionID // with inOne, the only partition that is read; see RowInputs
	inOne bool
}

// InputsOf returns what a plan scans, but for PostgreSQL's catalog.
func InputsOf(p *plan.Plan) []Input {
	var out []Input
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			if s := p.Stages[i].Ops[j].Scan; s != nil && s.Kind != plan.ScanSystem {
				out = append(out, Input{Object: s.Object, View: s.Kind == plan.ScanView, Name: s.Name, AsOf: ids.Tick(s.AsOf)})
			}
		}
	}
	return out
}

// Snapshot is the tick at which a statement reads, with the node that it asks for each partition.
type Snapshot struct {
	Tick     ids.Tick
	Alone    bool     // this node reads everything itself, as the others don't answer
	unclosed ids.Tick // a read at it sees what the inputs' nodes have acknowledged, but for the last moment; 0: any does
	nodes    placement
	streams  []narrowStream // the inputs of which only some partitions are scanned

	maxStaleness time.Duration // of the tick, when it was picked

	Measure *Measured     // nil: nobody asked
	Late    *atomic.Int64 // receives the number of rows that a query drops as late; may be nil
	Scans   *ScanCache    // shared by the queries at this snapshot; may be nil
	InOrder bool          // the partitions are read one after another, so that a repeated scan returns its rows in the same order

	Placement string // for a read within a zone, describes where the partitions are read
	followers bool   // nodes includes followers

	// MustSee, if not 0, makes a read fail unless its row is unchanged since Tick, and includes all writes up to MustSee; see ConfirmedSnapshot.
	MustSee ids.Tick
	unasked bool // nobody has said that the nodes have the partitions, and answer

	work uint64 // the ID of the workers of a spread query

	moved *movedPartitions // where to note partitions that aren't here, or there, any more; nil: that is an error

	Own    Overlay            // of the transaction that reads, at the node that its client is at; nil: none
	left   *SupersededRows    // at another node: the stored rows that the scan leaves out; nil: none
	Reads  noted              // where to note what is read; nil: nobody relies on it
	System *pgcatalog.Catalog // PostgreSQL's, of who asks; nil: the statement doesn't read it
}

// noted takes what a serializable transaction reads.
type noted interface {
	// Note takes what a plan reads, over what the transaction has written.
	Note(c *catalogcache.Snapshot, p *plan.Plan, own Overlay) error
}

// Gateway answers queries: it picks a tick that can be read, and asks the partitions' nodes. Sessions, the console and whatever else reads rows use it.
type Gateway struct {
	self    ids.NodeID
	applied *catalogcache.Applied
	views   Views
	host    Logs
	peers   queryPeers
	cfg     Limits
	queries *Memory
	spill   *Spill
	log     *slog.Logger
	awaits  func() ids.Tick
	guarded func(func() error) func() error

	awaitsOne func() ids.Tick

	local   *Partitions
	workers *workers // shared with local, through which other nodes send rows to this node's workers

	cached  atomic.Pointer[cachedPrimaries]
	reached reachedTicks
	zoned   zoneCounts
	shared  sharedSnapshots
	lookups lookupStreams
}

func (gw *Gateway) catalog() *catalogcache.Snapshot { return gw.applied.Current.Load() }

// QueryClient returns what asks another node.
func (gw *Gateway) QueryClient(node ids.NodeID) (internalv1.QueryClient, error) {
	return queryClient(gw.peers, node)
}

// Query runs an ad-hoc plan at the snapshot's tick. emit gets the result in parts, in order, and must not keep them. When
// partitions move, or a node is lost, before rows have gone out, it begins anew at the same tick.
func (gw *Gateway) Query(ctx context.Context, p *plan.Plan, snap *Snapshot, emit func(*record.Delta) error) error {
	if snap.Reads != nil {
		if err := snap.Reads.Note(gw.catalog(), p, snap.Own); err != nil {
			return err
		}
	}
	done, err := gw.queryLookup(ctx, p, snap, emit)
	if done {
		return err
	}
	out := &firstRows{schema: p.Output, emit: emit}
	out.inOrder(p)
	maySpread := !resource.InBackground(ctx) // the workers do not report their CPU time
	once := func(ctx context.Context) error { return gw.queryOnce(ctx, p, snap, &maySpread, out.take) }
	local := len(InputsOf(p)) == 0 // no other node takes part, however long it runs
	if local {
		err = once(ctx)
	} else if err == nil {
		err = gw.firstTry(ctx, snap, once)
	}
	if Elsewhere(err) && !local && !snap.Alone && snap.Measure == nil && !errors.As(err, new(searched)) {
		wait, cancel := retry.WithinDeadline(ctx, gw.cfg.StatementTimeout)
		defer cancel()
		for Elsewhere(err) && out.drop() && retry.Pause(wait, retry.Soon) == nil {
			now, lerr := gw.Readable(wait, InputsOf(p), snap.Tick, 0, snap.maxStaleness)
			if lerr != nil {
				return lerr
			}
			switch {
			case now.Alone && snap.MustSee != 0: // this node can't tell what others have changed since
				return ErrRowChanged
			case now.Alone && !snap.unasked:
				return err
			}
			snap.nodes, snap.Alone, snap.unasked = now.nodes, now.Alone, false
			err = once(ctx)
		}
	}
	if err != nil {
		out.drop()
		return err
	}
	return out.end()
}

// firstTry calls once, for no longer than a statement waits to hear where partitions are, if nobody was asked.
func (gw *Gateway) firstTry(ctx context.Context, snap *Snapshot, once func(context.Context) error) error {
	if _, here := snap.nodes[gw.self]; !snap.unasked || here && len(snap.nodes) == 1 {
		return once(ctx)
	}
	try, cancel := context.WithTimeout(ctx, catalogcache.StaleGrace)
	defer cancel()
	err := once(try)
	if err != nil && (try.Err() != nil || fault.KindOf(err) == fault.Deadline) && ctx.Err() == nil { // gRPC may report the deadline before try does
		return fault.New(fault.Unavailable, "a node is not responding: %v", err) // whatever it was, Query looks where the partitions are
	}
	return err
}

// Elsewhere tells whether an error says that another node may have the answer, or the same one a moment later.
func Elsewhere(err error) bool {
	kind := fault.KindOf(err)
	return err != nil && (kind == fault.NotPrimary || kind == fault.Unavailable) && !partition.IsRangeError(err)
}

// queryOnce runs all stages but the last in the partitions, each a scan, all at one tick; the last one here, or spread over all nodes.
func (gw *Gateway) queryOnce(ctx context.Context, p *plan.Plan, snap *Snapshot, maySpread *bool, emit func(*record.Delta) error) error {
	last := len(p.Stages) - 1
	for i := range last {
		if LeafOf(&p.Stages[i]) < 0 || p.Stages[i].Exchange == nil || !p.Stages[i].Exchange.Gather {
			return fault.New(fault.Internal, "stage %d of an ad-hoc plan is not a scan", i)
		}
	}
	snap.resetLate(p)
	err := gw.queryHere(ctx, p, snap, *maySpread, emit)
	if errors.Is(err, errSpread) {
		*maySpread = false // if that fails, the next attempt depends on fewer connections
		snap.resetLate(p)
		err = gw.querySpread(ctx, p, snap, emit)
	}
	return err
}

// queryHere is queryOnce with all of the last stage on this node. Errors: errSpread, before any row is emitted.
func (gw *Gateway) queryHere(ctx context.Context, p *plan.Plan, snap *Snapshot, maySpread bool, emit func(*record.Delta) error) error {
	last := len(p.Stages) - 1
	some, rest := gw.anyRowsOf(p, snap)
	if some != nil {
		p = rest
	}
	memory := gw.queries.Begin(ctx)
	defer memory.End()
	g := &gathering{stage: &p.Stages[last], tick: snap.Tick, stream: last == 1 && Linear(&p.Stages[last])}
	env := operator.Env{AppendOnly: g.stream}
	if snap.System != nil {
		env.System = snap.System.FunctionsIn(ctx)
	}
	defer g.close(gw.log)
	err := g.open(ctx, gw.spill, memory, 1, env, emit)
	if err == nil && snap.System != nil {
		err = snap.System.Feed(g.stage, g.frag)
	}
	if err == nil && snap.System != nil {
		err = g.takeJobs(ctx, snap.System)
	}
	if err != nil {
		return err
	}
	take := g.take
	if maySpread {
		take = gw.untilLarge(p, snap, g)
	}
	switch schedule := gw.scheduleJoins(p, snap, memory.Limit()); {
	case some != nil:
		err = some.gather(ctx, gw, p, snap, g.take)
	case schedule != nil:
		for op, columns := range schedule.Watched() {
			g.frag.Watch(op, func(d *record.Delta) { schedule.Observe(op, d.Only(columns)) })
		}
		err = inTurn(schedule, snap, g.endEarly, func(p *plan.Plan, stages []int) error { return gw.gatherStages(ctx, p, stages, snap, take) })
	case last > 0:
		err = gw.gather(ctx, p, snap, take)
	}
	if err != nil {
		return err
	}
	if err = g.finish(); snap.Measure != nil {
		snap.Measure.add(last, g.frag.OpRows(nil))
		snap.Measure.Spilled = g.spilled.size
	}
	snap.countLate(g.frag.Counts().Late)
	return err
}

// gather runs all stages but the last in all partitions; take is called by one goroutine at a time.
func (gw *Gateway) gather(ctx context.Context, p *plan.Plan, snap *Snapshot, take func(stage int, d *record.Delta) error) error {
	return gw.gatherStages(ctx, p, nil, snap, take)
}

// gatherStages is gather for some stages, unless those are nil.
func (gw *Gateway) gatherStages(ctx context.Context, p *plan.Plan, stages []int, snap *Snapshot, take func(stage int, d *record.Delta) error) error {
	left, err := gw.leftOut(p, snap)
	if err != nil {
		return err
	}
	encode := sync.OnceValues(func() ([]byte, error) {
		if st := gw.catalog().State; !catalog.Upgraded(st) {
			// The last stage runs on this node, so it may use new features.
			if feature := (&plan.Plan{Stages: p.Stages[:len(p.Stages)-1]}).NewFeature(); feature != "" {
				return nil, catalog.RequireUpgrade(st, feature)
			}
		}
		return gw.encodePlan(p)
	})
	var mu sync.Mutex
	var failed error
	g, ctx := errgroup.WithContext(ctx)
	for stage := range len(p.Stages) - 1 {
		if stages != nil && !slices.Contains(stages, stage) {
			continue
		}
		ops := p.Stages[stage].Ops
		schema := ops[len(ops)-1].Schema
		locked := func(d *record.Delta) error {
			mu.Lock()
			defer mu.Unlock()
			return take(stage, d)
		}
		nodes := snap.nodesOf(gw.catalog(), &p.Stages[stage])
		start := func(f func() error) { g.Go(gw.guarded(f)) }
		if snap.InOrder || len(p.Stages) == 2 && onePartition(nodes) { // a row is looked for, which costs less than a goroutine whose stack has to grow
			start = func(f func() error) {
				if failed == nil {
					failed = f()
				}
			}
		}
		if snap.overlaid() {
			start(func() error { return gw.scanOwn(ctx, p, stage, snap, locked) })
		}
		scan := &stageScan{stage: stage, schema: schema, encode: encode, left: left[stage], take: locked}
		for node, parts := range snap.scanOrder(nodes) {
			start(func() error {
				return gw.whereverTheyAre(ctx, p, snap, node, parts, func(node ids.NodeID, parts []ids.PartitionID, snap *Snapshot) error {
					if node == gw.self {
						if snap.MustSee != 0 && !gw.local.stageUnchanged(&p.Stages[stage], parts, snap) {
							return ErrRowChanged
						}
						return gw.local.scan(ctx, p, stage, parts, snap, locked)
					}
					return gw.scanThere(ctx, node, parts, snap, scan)
				})
			})
		}
	}
	return cmp.Or(failed, g.Wait())
}

// encodePlan returns a plan for a message to another node.
func (gw *Gateway) encodePlan(p *plan.Plan) ([]byte, error) {
	b, err := plan.Marshal(p)
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "plan")
	}
	if limit := gw.cfg.MaxMessageBytes - 64<<10; len(b) > limit { // constants: nothing else is as large
		return nil, fault.SQL(fault.TooLarge, "54000", "the statement's constants take %d bytes, which exceeds the limit of %d bytes for messages between nodes (--max-message)",
			len(b), limit)
	}
	return b, nil
}

// PartitionNumbers converts partition IDs for a request to another node.
func PartitionNumbers(parts []ids.PartitionID) []uint32 {
	out := make([]uint32, len(parts))
	for i, p := range parts {
		out[i] = uint32(p)
	}
	return out
}

// stageScan is a stage that other nodes run over their partitions.
type stageScan struct {
	stage  int
	schema record.Schema
	encode func() ([]byte, error) // the plan
	left   *internalv1.SupersededRows
	take   func(*record.Delta) error
}

// statementOf returns the IDs by which other nodes account for a statement's work.
func statementOf(ctx context.Context) (role, statement uint64) {
	if c := resource.From(ctx); c != nil {
		return c.Role(), c.ID()
	}
	return 0, 0
}

// scanThere has another node scan partitions. Those that aren't there any more are noted in snap.moved: all of them, where nothing comes from that node.
func (gw *Gateway) scanThere(ctx context.Context, node ids.NodeID, parts []ids.PartitionID, snap *Snapshot, s *stageScan) error {
	encoded, err := s.encode()
	if err != nil {
		return err
	}
	began := snap.work != 0 // the node may have sent rows to others
	role, statement := statementOf(ctx)
	err = gw.askToScan(ctx, node, &internalv1.ScanRequest{
		Plan: encoded, Partitions: PartitionNumbers(parts), Tick: uint64(snap.Tick), Stage: uint32(s.stage), Analyze: snap.Measure != nil, Superseded: s.left, TellMoved: snap.moved != nil,
		AsNow: uint64(snap.MustSee), Followers: snap.followers, Role: role, Statement: statement, Work: snap.work, Background: resource.InBackground(ctx),
	}, snap, s.schema, func(d *record.Delta) error {
		began = true
		return s.take(d)
	})
	if !began && snap.moved.take(err, parts...) {
		return nil
	}
	return err
}

func (gw *Gateway) askToScan(ctx context.Context, node ids.NodeID, req *internalv1.ScanRequest, snap *Snapshot, schema record.Schema, take func(*record.Delta) error) error {
	client, err := gw.QueryClient(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.Scan(ctx, req)
	if err != nil {
		return fault.FromGRPC(err)
	}
	var rows Pieces
	for first := true; ; first = false {
		resp, err := stream.Recv()
		if err != nil && !errors.Is(err, io.EOF) {
			return fault.FromGRPC(err)
		}
		if first && req.AsNow != 0 && !resp.GetAsNow() {
			return ErrRowChanged
		}
		if err != nil {
			return nil
		}
		if snap.Measure != nil && len(resp.OpRows) > 0 {
			snap.Measure.add(int(req.Stage), resp.OpRows)
			snap.Measure.addScan(int(req.Stage), resp.Counts)
		}
		snap.countLate(resp.Late)
		if req.Background {
			resource.From(ctx).AddRemoteCPU(time.Duration(resp.CpuNs))
		}
		for _, p := range resp.Moved {
			snap.moved.take(fault.New(fault.NotPrimary, "partition %d has moved; retry", p), ids.PartitionID(p))
		}
		if len(resp.Delta) == 0 {
			continue
		}
		delta, whole, err := rows.Add(resp.Delta, resp.More)
		if err != nil {
			return err
		}
		if !whole {
			continue
		}
		d, err := record.UnmarshalDelta(delta, schema)
		if err != nil {
			return err
		}
		if err := take(d); err != nil {
			return err
		}
	}
}
