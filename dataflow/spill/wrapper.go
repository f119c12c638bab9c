package spill

import (
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/join"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/window"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// maxDepth bounds how often rows are partitioned. Only keys whose hashes keep colliding reach it, and they then have to fit in memory.
const maxDepth = 16

// wrapper is an operator that spills. It lives for one tick.
type wrapper struct {
	pool   *Pool
	base   operator.Builder
	build  Constructor
	keys   [][]int // see partitionKeys
	inputs []layout
	limit  int64 // bytes

	collector *instance // receives the input rows; nil once the tick ends
	tick      ids.Tick
	marks     operator.Marks

	// These fields are set by the first eviction.
	spilled      *partitioner
	resume       *plan.Op         // the operator that computes the result from evicted rows
	resumeInputs []*operator.Link // its inputs
	evicted      []layout         // of those inputs
	witness      witness
	block        []byte
}

// chunkBytes bounds the rows that an instance receives at a time, so that it cannot exceed the limit by much.
func (w *wrapper) chunkBytes() int64 { return min(w.limit/16, batch.ChunkBytes) }

// Port implements operator.MultiInput.
func (w *wrapper) Port(input int) operator.Port {
	return operator.PortFunc(func(in *record.Delta) error { return w.receive(input, in) })
}

func (w *wrapper) Push(*record.Delta) error {
	return operator.Defect("operator %d received rows without an input number", w.base.Index)
}

func (w *wrapper) receive(input int, in *record.Delta) error {
	if w.collector == nil {
		return operator.Defect("operator %d received rows after the single tick of an ad hoc query", w.base.Index)
	}
	if in.Bytes() <= w.chunkBytes() {
		return w.collect(input, in)
	}
	l := &w.inputs[input]
	return inChunks(in.Only(l.used), w.chunkBytes(), func(d *record.Delta) error { return w.collect(input, l.widen(d)) })
}

func (w *wrapper) collect(input int, in *record.Delta) error {
	if err := w.collector.push(input, in); err != nil {
		return err
	}
	return w.pool.enforce(w.limit)
}

// evictCollector writes the rows so far to disk. Later rows pass through a new instance, which may combine or discard many of them.
func (w *wrapper) evictCollector() error {
	if w.spilled == nil {
		w.beginSpilling()
	}
	if err := w.collector.evict(w.spilled); err != nil {
		return err
	}
	var err error
	w.collector, err = w.newInstance(w.base.Op, w.base.Inputs, w.base.Out.Emit)
	return err
}

func (w *wrapper) beginSpilling() {
	w.resume, w.resumeInputs, w.evicted = w.base.Op, w.base.Inputs, w.inputs
	if kind := w.base.Op.Kind; kind == plan.OpAggregate || kind == plan.OpDistinct {
		var partials record.Schema
		w.resume, partials = aggregate.FinalPhase(w.base.Op)
		in := &operator.Link{Schema: partials, Need: batch.AllNeeded(partials)}
		w.resumeInputs, w.evicted = []*operator.Link{in}, []layout{newLayout(in.Schema, in.Need)}
	}
	w.spilled = w.newPartitioner(0)
}

func (w *wrapper) EndTick(tick ids.Tick, marks operator.Marks) error {
	last := w.collector
	if last == nil {
		return nil
	}
	w.collector, w.tick, w.marks = nil, tick, marks
	if w.spilled == nil {
		return last.finish()
	}
	return w.finishSpilled(last, w.spilled)
}

// finishSpilled adds the rows of the last instance to the partitions, and emits the result of each partition.
func (w *wrapper) finishSpilled(last *instance, p *partitioner) error {
	if err := last.evict(p); err != nil {
		return err
	}
	last.op, last.ports = nil, nil // the callers still refer to the instance
	for i := range p.parts {
		part := &p.parts[i]
		var err error
		switch {
		case !part.used:
		case part.mixed && p.depth < maxDepth:
			err = w.processKeys(part.runs, p.depth+1)
		case !part.mixed:
			err = w.processKey(part.runs)
		default:
			err = w.process(part.runs...)
		}
		if err == nil {
			err = closeRuns(part.runs)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// processKey emits the result of a partition with a single key, which cannot be partitioned again.
func (w *wrapper) processKey(runs []run) error {
	switch w.resume.Kind {
	case plan.OpJoin:
		return w.joinInPieces(runs)
	case plan.OpTemporalJoin:
		return w.lookUpInPieces(runs)
	case plan.OpTopN:
		return w.rankInPieces(runs)
	case plan.OpAsOfJoin:
		return w.processWith(join.NewExternalAsOf, runs)
	case plan.OpWindow:
		return w.processWith(window.NewExternal, runs)
	case plan.OpAggregate:
		return w.processWith(aggregate.NewExternal, runs)
	}
	return w.process(runs...)
}

// processKeys emits the result of a partition with several keys. If it is too large, it is partitioned again.
func (w *wrapper) processKeys(runs []run, depth int) error {
	x, err := w.newInstance(w.resume, w.resumeInputs, w.base.Out.Emit)
	if err != nil {
		return err
	}
	var again *partitioner
	for input := range runs {
		err := runs[input].eachChunk(&w.evicted[input], func(rows *record.Delta) error {
			err := x.push(input, rows)
			if err != nil || x.held <= w.limit {
				return err
			}
			if again == nil {
				again = w.newPartitioner(depth)
			}
			if err = x.evict(again); err == nil {
				x, err = w.newInstance(w.resume, w.resumeInputs, w.base.Out.Emit)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if err := closeRuns(runs); err != nil {
		return err
	}
	if again != nil {
		return w.finishSpilled(x, again)
	}
	return w.finishPartition(x)
}

// process emits the result of one run for each input, however much memory that needs.
func (w *wrapper) process(runs ...run) error { return w.processWith(w.build, runs) }

// processWith is process with another implementation of the operator.
func (w *wrapper) processWith(build Constructor, runs []run) error {
	x, err := w.buildInstance(build, w.resume, w.resumeInputs, w.base.Out.Emit)
	if err != nil {
		return err
	}
	for input := range runs {
		if err := w.load(x, input, &runs[input]); err != nil {
			return err
		}
	}
	return w.finishPartition(x)
}

func (w *wrapper) load(x *instance, input int, r *run) error {
	return r.eachChunk(&w.evicted[input], func(rows *record.Delta) error { return x.push(input, rows) })
}

func (w *wrapper) finishPartition(x *instance) error {
	if row := w.witness.row; row != nil {
		if err := x.push(right, w.evicted[right].widen(row)); err != nil {
			return err
		}
	}
	return x.finish()
}
