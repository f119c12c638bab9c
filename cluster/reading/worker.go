package reading

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/spread"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/slowlock"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

var errWorkEnded = fault.New(fault.Unavailable, "a node has stopped working on the query; retry")

// workers has a node's workers, and starts new ones. It is safe for concurrent use.
type workers struct {
	self    ids.NodeID
	peers   queryPeers
	queries *Memory
	spill   *Spill
	log     *slog.Logger
	guarded func(func() error) func() error

	byID sync.Map
}

func (ws *workers) find(id uint64) *worker {
	found, _ := ws.byID.Load(id)
	w, _ := found.(*worker)
	return w
}

// worker runs one node's part of a spread query. Its methods may run concurrently.
//
// A goroutine that holds the locks of a stage waits only for later stages, here or on other nodes, so there is no deadlock.
type worker struct {
	pool   *workers
	id     uint64
	plan   []plan.Stage
	nodes  []ids.NodeID
	stages []workerStage
	ctx    context.Context
	cancel context.CancelFunc
	memory *Holding
}

type workerStage struct {
	mu      slowlock.Mutex
	running *gathering // nil if the stage is a scan, runs elsewhere, or has finished

	outputMu slowlock.Mutex
	outlets  []*outlet
}

// start starts a worker, which must be closed. emit receives the result on the gateway.
func (ws *workers) start(ctx context.Context, id uint64, stages []plan.Stage, nodes []ids.NodeID, tick ids.Tick, emit func(*record.Delta) error) (*worker, error) {
	self, scans := slices.Index(nodes, ws.self), slices.IndexFunc(stages, func(s plan.Stage) bool { return LeafOf(&s) < 0 })
	if self < 0 || scans < 0 || id == 0 {
		return nil, fault.New(fault.Invalid, "this node has no part in the query")
	}
	for i := range stages {
		for _, op := range stages[i].Ops {
			if in := op.Input; in != nil && (in.Stage < 0 || in.Stage >= i || in.Exchange == nil) {
				return nil, fault.New(fault.Invalid, "stage %d has no exchange with an earlier stage", i)
			}
		}
	}
	w := &worker{pool: ws, id: id, plan: stages, nodes: nodes, stages: make([]workerStage, len(stages)), memory: ws.queries.Begin(ctx)}
	w.ctx, w.cancel = context.WithCancel(ctx)
	for i := scans; i < len(stages); i++ {
		w.addOutlets(i, self)
		env, out := operator.Env{AppendOnly: true}, func(d *record.Delta) error { return w.route(i, d) }
		if i == len(stages)-1 {
			if env, out = (operator.Env{}), emit; self != 0 {
				break
			}
		}
		w.stages[i].running = &gathering{stage: &stages[i], tick: tick}
		if err := w.stages[i].running.open(w.ctx, ws.spill, w.memory, len(stages)-scans, env, out); err != nil {
			w.close()
			return nil, err
		}
	}
	ws.byID.Store(id, w)
	return w, nil
}

// addOutlets connects a stage to those that it reads.
func (w *worker) addOutlets(stage, self int) {
	for op, o := range w.plan[stage].Ops {
		if in := o.Input; in != nil {
			w.stages[in.Stage].outlets = append(w.stages[in.Stage].outlets, &outlet{
				of: w, to: spread.Place{Stage: stage, Op: op}, columns: in.Columns, router: spread.Router{Exchange: in.Exchange, Self: self, Nodes: len(w.nodes)},
				pending: make([]*record.Delta, len(w.nodes)), sent: make([]chan error, len(w.nodes)),
			})
		}
	}
}

func (w *worker) close() {
	w.pool.byID.CompareAndDelete(w.id, w)
	w.cancel()
	for i := range w.stages {
		_ = w.with(i, func(g *gathering) error { // it fails if the stage is not running
			w.stages[i].running = nil
			g.close(w.pool.log)
			return nil
		})
	}
	w.memory.End()
}

func (w *worker) schemaOf(at spread.Place) record.Schema { return w.plan[at.Stage].Ops[at.Op].Schema }

// explain returns the error to report to another node. A canceled worker is only the consequence of something else.
func (w *worker) explain(err error) error {
	if err != nil && errors.Is(w.ctx.Err(), context.Canceled) {
		err = errWorkEnded
	}
	return w.memory.consumer.Explain(err)
}

// with calls fn for a running stage, with its lock.
func (w *worker) with(stage int, fn func(*gathering) error) error {
	s := &w.stages[stage]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		return errWorkEnded
	}
	return fn(s.running)
}

// eachOutlet calls fn for the outlets of a stage, with their lock.
func (w *worker) eachOutlet(stage int, fn func(*outlet) error) error {
	s := &w.stages[stage]
	s.outputMu.Lock()
	defer s.outputMu.Unlock()
	for _, o := range s.outlets {
		if err := fn(o); err != nil {
			return err
		}
	}
	return nil
}

// push passes rows to an Input operator on this node.
func (w *worker) push(to spread.Place, d *record.Delta) error {
	return w.with(to.Stage, func(g *gathering) error { return g.push(d, func(op int) bool { return op == to.Op }) })
}

// route passes rows of a stage to all its readers. It may hold them back until the stage is finished.
func (w *worker) route(stage int, d *record.Delta) error {
	if d == nil {
		return nil
	}
	return w.eachOutlet(stage, func(o *outlet) error { return d.Pieces(pieceBytes, o.add) })
}

// step does what the gateway asks of all workers.
func (w *worker) step(req *internalv1.WorkRequest) (*internalv1.WorkResponse, error) {
	last, resp := len(w.plan)-1, &internalv1.WorkResponse{}
	for _, op := range req.Mute {
		to := spread.Place{Stage: last, Op: int(op)}
		if to.Op >= len(w.plan[last].Ops) || w.plan[last].Ops[op].Input == nil {
			return nil, fault.New(fault.Invalid, "operator %d of the last stage is not an input", op)
		}
		_ = w.eachOutlet(w.plan[last].Ops[op].Input.Stage, func(o *outlet) error { // it cannot fail
			o.muted = o.muted || o.to == to
			return nil
		})
	}
	for _, number := range req.Finish {
		stage := int(number)
		if stage > last {
			return nil, fault.New(fault.Invalid, "stage %d does not exist", stage)
		}
		if LeafOf(&w.plan[stage]) < 0 {
			err := w.with(stage, func(g *gathering) error {
				defer g.close(w.pool.log)
				err := g.finish()
				w.stages[stage].running, resp.OpRows = nil, g.frag.OpRows(nil)
				resp.Late += g.frag.Counts().Late
				return err
			})
			if err != nil {
				return nil, err
			}
		}
		if err := w.eachOutlet(stage, (*outlet).flush); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// ServeWork runs a worker for another node's query.
func (pr *Partitions) ServeWork(stream internalv1.Query_WorkServer) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	start := req.GetStart()
	p, err := plan.Unmarshal(start.GetPlan())
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "work")
	}
	pr.queries.Governor.NoteParallel()
	statement := pr.queries.Governor.Start(stream.Context(), resource.Spec{Kind: resource.Statement, ID: start.Statement, Role: start.Role})
	defer statement.Close()
	nodes := make([]ids.NodeID, len(start.Nodes))
	for i, id := range start.Nodes {
		nodes[i] = ids.NodeID(id)
	}
	w, err := pr.workers.start(WithMemory(statement, start.RoleMemory), start.Id, p.Stages, nodes, ids.Tick(start.Tick), nil)
	if err != nil {
		return err
	}
	defer w.close()
	for {
		resp, err := w.step(req)
		if err != nil {
			return w.explain(err)
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
		if req, err = stream.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
