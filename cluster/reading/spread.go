package reading

import (
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/dataflow/joinfilter"
	"github.com/millrace/millrace/dataflow/spread"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// A query begins with all joins and groupings on the gateway. If a scan then sends them many rows, it starts over on all nodes. No
// estimate is needed, and small queries pay nothing.

var errSpread = errors.New("the query is large enough to use all nodes")

// untilLarge returns g.take, which fails with errSpread once the query should be spread.
func (gw *Gateway) untilLarge(p *plan.Plan, snap *Snapshot, g *gathering) func(stage int, d *record.Delta) error {
	if g.stream || snap.Alone || snap.InOrder || len(snap.nodes) < 2 || !catalog.Upgraded(gw.catalog().State) && p.NewFeature() != "" {
		return g.take
	}
	rows, limit, large := make([]int64, len(p.Stages)), gw.cfg.SpreadRows, false
	return func(stage int, d *record.Delta) error {
		before := rows[stage]
		if rows[stage] += int64(d.N); before < limit && rows[stage] >= limit && !g.emitted && !large {
			sp := gw.spreadPlan(p, nil)
			large = sp != nil && slices.ContainsFunc(sp.Stages[:len(sp.Stages)-1], func(s plan.Stage) bool { return readsStage(&s, stage) })
		}
		if large {
			return errSpread
		}
		return g.take(stage, d)
	}
}

func readsStage(s *plan.Stage, stage int) bool {
	return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Input != nil && op.Input.Stage == stage })
}

func (gw *Gateway) spreadPlan(p *plan.Plan, watched map[int][]int) *spread.Plan {
	return spread.New(p, func(stage int) bool {
		s := &p.Stages[stage]
		rows := gw.scannedRows(s.Ops[LeafOf(s)].Scan)
		return rows > 0 && rows < gw.cfg.SpreadRows
	}, watched)
}

// spreadQuery directs the workers of a query.
type spreadQuery struct {
	*spread.Plan
	own      *worker
	others   []internalv1.Query_WorkClient
	schedule *joinfilter.Schedule // may be nil
	finished []bool               // by stage
	opRows   [][]uint64           // by stage and operator, on all nodes
	late     int64                // rows that the workers have dropped as late
}

// querySpread is queryOnce on all nodes.
func (gw *Gateway) querySpread(ctx context.Context, p *plan.Plan, base *Snapshot, emit func(*record.Delta) error) error {
	memory := gw.queries.Begin(ctx)
	q := &spreadQuery{schedule: gw.scheduleJoins(p, base, memory.Limit())}
	memory.End()
	var watched map[int][]int
	if q.schedule != nil {
		watched = q.schedule.Watched()
	}
	if q.Plan = gw.spreadPlan(p, watched); q.Plan == nil { // a side of a join is no longer small
		return gw.queryHere(ctx, p, base, false, emit)
	}
	snap, nodes := *base, []ids.NodeID{gw.self}
	for _, node := range slices.Sorted(maps.Keys(snap.nodes)) {
		if node != gw.self {
			nodes = append(nodes, node)
		}
	}
	if snap.work = rand.Uint64() | 1; snap.Measure != nil {
		*snap.Measure = Measured{Stages: map[int][]uint64{}, Nodes: len(nodes)}
	}
	var err error
	if q.own, err = gw.workers.start(ctx, snap.work, q.Stages, nodes, snap.Tick, emit); err != nil {
		return err
	}
	defer q.own.close()
	if err = q.start(gw, snap.Tick); err == nil {
		err = q.run(gw, p, &snap)
	}
	if err != nil && ctx.Err() != nil { // the workers report only that they have ended
		return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "the query has ended")
	}
	if err == nil && snap.Measure != nil {
		snap.Measure.add(len(p.Stages)-1, q.originalRows(p, snap.Measure))
	}
	return err
}

// start starts the other nodes' workers. They end with this node's.
func (q *spreadQuery) start(gw *Gateway, tick ids.Tick) error {
	q.finished, q.opRows = make([]bool, len(q.Stages)), make([][]uint64, len(q.Stages))
	encoded, err := gw.encodePlan(&plan.Plan{Version: plan.AdHocVersion, Stages: q.Stages})
	if err != nil {
		return err
	}
	start := &internalv1.WorkRequest_Start{Id: q.own.id, Plan: encoded, Tick: uint64(tick), RoleMemory: q.own.memory.most}
	start.Role, start.Statement = statementOf(q.own.ctx)
	for i, node := range q.own.nodes {
		if start.Nodes = append(start.Nodes, string(node)); i == 0 {
			continue
		}
		client, err := gw.QueryClient(node)
		if err != nil {
			return err
		}
		stream, err := client.Work(q.own.ctx)
		if err != nil {
			return fault.FromGRPC(err)
		}
		q.others = append(q.others, stream)
	}
	_, err = q.step(&internalv1.WorkRequest{Start: start})
	return err
}

// step sends a request to all workers, and adds up their responses. After the first error, the workers end.
func (q *spreadQuery) step(req *internalv1.WorkRequest) (opRows []uint64, failed error) {
	var mu sync.Mutex
	var all sync.WaitGroup
	ask := func(call func() (*internalv1.WorkResponse, error)) {
		all.Go(func() {
			var resp *internalv1.WorkResponse
			err := q.own.pool.guarded(func() (err error) { resp, err = call(); return err })()
			mu.Lock()
			defer mu.Unlock()
			q.late += resp.GetLate()
			if opRows = AddUp(opRows, resp.GetOpRows()); err != nil && failed == nil {
				failed = err
				q.own.cancel()
			}
		})
	}
	ask(func() (*internalv1.WorkResponse, error) { return q.own.step(req) })
	for _, stream := range q.others {
		ask(func() (*internalv1.WorkResponse, error) {
			if err := stream.Send(req); err != nil && !errors.Is(err, io.EOF) { // otherwise Recv has the cause
				return nil, fault.FromGRPC(err)
			}
			resp, err := stream.Recv()
			return resp, fault.FromGRPC(err)
		})
	}
	all.Wait()
	return opRows, failed
}

func (q *spreadQuery) run(gw *Gateway, p *plan.Plan, snap *Snapshot) (err error) {
	last := len(q.Stages) - 1
	scan := func(p *plan.Plan, stages []int) error {
		if err := q.muteWatches(); err != nil {
			return err
		}
		if err := gw.gatherStages(q.own.ctx, p, stages, snap, q.own.route); err != nil {
			return err
		}
		return q.finish(stages)
	}
	if q.schedule == nil {
		stages := make([]int, len(p.Stages)-1)
		for i := range stages {
			stages[i] = i
		}
		err = scan(p, stages)
	} else if err = q.own.with(last, q.watch); err == nil {
		err = inTurn(q.schedule, snap, q.endEarly, scan)
	}
	if err != nil {
		return err
	}
	resp, err := q.own.step(&internalv1.WorkRequest{Finish: []uint32{uint32(last)}})
	q.opRows[last] = resp.GetOpRows()
	snap.countLate(q.late + resp.GetLate())
	return err
}

// finish ends some scan stages, and then each stage before the last one whose inputs have ended.
func (q *spreadQuery) finish(scans []int) (err error) {
	req := &internalv1.WorkRequest{}
	for _, stage := range scans {
		req.Finish, q.finished[stage] = append(req.Finish, uint32(stage)), true
	}
	_, err = q.step(req)
	for i := 0; i < len(q.Stages)-1 && err == nil; i++ {
		waits := func(op plan.Op) bool { return op.Scan != nil || op.Input != nil && !q.finished[op.Input.Stage] }
		if !q.finished[i] && !slices.ContainsFunc(q.Stages[i].Ops, waits) {
			q.finished[i] = true
			q.opRows[i], err = q.step(&internalv1.WorkRequest{Finish: []uint32{uint32(i)}})
		}
	}
	return err
}

// watch makes the last stage pass the keys for join filters to the schedule.
func (q *spreadQuery) watch(g *gathering) error {
	for op, columns := range q.schedule.Watched() {
		if input, ok := q.Watches[op]; ok {
			g.frag.Watch(input, func(d *record.Delta) { q.schedule.Observe(op, d) })
		} else {
			g.frag.Watch(q.Places[op].Op, func(d *record.Delta) { q.schedule.Observe(op, d.Only(columns)) })
		}
	}
	return nil
}

// muteWatches tells the workers which keys no join filter needs any more.
func (q *spreadQuery) muteWatches() (err error) {
	req := &internalv1.WorkRequest{}
	for op, input := range q.Watches {
		if !q.schedule.Needs(op) {
			req.Mute = append(req.Mute, uint32(input))
			delete(q.Watches, op)
		}
	}
	if len(req.Mute) > 0 {
		_, err = q.step(req)
	}
	return err
}

// endEarly ends those among some operators of the original plan that run on the gateway. The others have ended with their stages.
func (q *spreadQuery) endEarly(ops []int) error {
	last := len(q.Stages) - 1
	var here []int
	for _, op := range ops {
		if at := q.Places[op]; at.Stage == last {
			here = append(here, at.Op)
		}
	}
	return q.own.with(last, func(g *gathering) error { return g.endEarly(here) })
}

// originalRows returns how many rows each operator of p's last stage has produced.
func (q *spreadQuery) originalRows(p *plan.Plan, m *Measured) []uint64 {
	out := make([]uint64, len(q.Places))
	for op, at := range q.Places {
		if scanned := m.Stages[at.Stage]; at.Stage < len(p.Stages)-1 && len(scanned) > 0 {
			out[op] = scanned[len(scanned)-1]
		} else if at.Op < len(q.opRows[at.Stage]) {
			out[op] = q.opRows[at.Stage][at.Op]
		}
	}
	return out
}
