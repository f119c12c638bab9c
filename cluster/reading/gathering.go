package reading

import (
	"context"
	"log/slog"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// gathering is a stage of an ad hoc query that receives the rows of other stages. It is not safe for concurrent use, and must be closed.
type gathering struct {
	stage  *plan.Stage
	tick   ids.Tick
	stream bool // rows can be passed on as they come

	frag    *dataflow.Fragment
	emit    func(*record.Delta) error
	emitted bool
	task    *task
	spilled statementSpill
}

// open builds the fragment. It is one of a number of stages that share the memory.
func (g *gathering) open(ctx context.Context, spill *Spill, memory *Holding, stages int, env operator.Env, emit func(*record.Delta) error) (err error) {
	g.task, g.spilled.space = memory.newTask(ctx, g.stream), spill
	g.emit = g.task.outside(func(d *record.Delta) error {
		g.emitted = true
		return emit(d)
	})
	if env.Mode, env.NowTick, env.Pass = dataflow.AdHoc, g.tick, g.emit; !g.stream {
		share := memory.Limit() / int64(stages)
		env.Spill, env.SpillAfter, env.PassAfter = &g.spilled, spillBytes(share), resultBytes(share)
	}
	g.frag, err = dataflow.New(g.stage.Ops, g.task.env(env))
	return err
}

func (g *gathering) close(log *slog.Logger) {
	g.task.release()
	if err := g.spilled.end(); err != nil {
		log.Warn("could not remove a statement's temporary file", "error", err)
	}
}

// take takes rows of stage from.
func (g *gathering) take(from int, d *record.Delta) error {
	return g.push(d, func(op int) bool { in := g.stage.Ops[op].Input; return in != nil && in.Stage == from })
}

// push passes rows to some of the Input operators.
func (g *gathering) push(d *record.Delta, reads func(op int) bool) error {
	g.task.Begin(resource.AdHoc)
	defer g.task.End()
	if d.N >= longStepRows {
		g.task.AwaitTurn()
	}
	for op := range g.stage.Ops {
		if reads(op) {
			if err := g.frag.Push(op, d); err != nil {
				return err
			}
		}
	}
	if g.stream {
		defer g.task.release()
		return flushTo(g.frag, g.tick, g.emit)
	}
	return nil
}

// endEarly ends the tick of some operators.
func (g *gathering) endEarly(ops []int) error {
	g.task.Begin(resource.AdHoc)
	defer g.task.End()
	for _, op := range ops {
		if err := g.frag.EndEarly(op, g.tick); err != nil {
			return err
		}
	}
	return nil
}

// finish emits the remaining rows, after the last input.
func (g *gathering) finish() error {
	g.task.Begin(resource.AdHoc)
	defer g.task.End()
	return flushTo(g.frag, g.tick, g.emit)
}

func flushTo(f *dataflow.Fragment, tick ids.Tick, emit func(*record.Delta) error) error {
	d, err := f.EndTick(tick, operator.NoMarks)
	if err != nil || d == nil || d.N == 0 {
		return err
	}
	return emit(d)
}
