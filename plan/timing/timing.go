// Package timing derives from a view's plan how far behind the watermark each operator can still emit rows.
//
// A join, for example, emits a row of one stream when its match arrives in the other, which can be hours of event time later. An operator above it that
// closes windows or discards state must wait that much longer. The planner gives such an operator the delay that the definition of its time column
// implies. This package adds what the operators in between cause, also those of other views, as a plan.Hold.
//
// The result depends only on the plans and is never stored, so it also applies to the plans of earlier releases. See DESIGN.md of package dataflow.
package timing

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// View is the result for one plan. It is immutable.
type View struct {
	// Holds has the hold of each operator, by stage.
	Holds [][]plan.Hold
	// Overtakes lists the operators that close a time although records that are on time can still produce rows with it, arbitrarily late.
	Overtakes []*plan.Op

	columns record.Schema
	output  flow
}

// Input describes the relation that a scan reads. The zero value is one whose rows can change at any time, such as a table.
type Input struct {
	// EventTime is the WATERMARK column of a stream, and Ties says that its delay is 0.
	EventTime string
	Ties      bool
	// View is set for a view.
	View *View
	// Ignored leaves out all that depends on the relation. The holds are then only lower bounds.
	Ignored bool
}

// flow has the changes of an operator's output.
type flow struct {
	// onTime are caused by records that are not late. Their mark is the watermark, which closes windows.
	onTime changes
	// all includes those by late records. Their mark is the horizon, by which state is discarded.
	all changes
}

// Of analyzes the plan of a view, whose operators must be valid.
func Of(p *plan.Plan, input func(*plan.Scan) Input) *View {
	v := &View{Holds: make([][]plan.Hold, len(p.Stages)), columns: p.Output}
	stages := make([]flow, len(p.Stages))
	for i := range p.Stages {
		ops := p.Stages[i].Ops
		flows := make([]flow, len(ops))
		v.Holds[i] = make([]plan.Hold, len(ops))
		for k := range ops {
			switch op := &ops[k]; op.Kind {
			case plan.OpScan:
				flows[k] = input(op.Scan).flow(op.Scan)
			case plan.OpInput:
				flows[k] = stages[op.Input.Stage]
			default:
				flows[k], v.Holds[i][k] = v.analyze(op, ops, flows)
			}
			stages[i] = flows[k]
		}
		v.output = stages[i]
	}
	return v
}

func (v *View) analyze(op *plan.Op, ops []plan.Op, flows []flow) (flow, plan.Hold) {
	onTime, all := step{Op: op}, step{Op: op}
	for _, in := range op.Inputs {
		onTime.in, all.in = append(onTime.in, flows[in].onTime), append(all.in, flows[in].all)
		all.widths = append(all.widths, len(ops[in].Schema))
	}
	onTime.widths = all.widths
	var h holder
	if op.UsesMarks() {
		if h = holdOf(onTime, all); h.overtakes {
			v.Overtakes = append(v.Overtakes, op)
		}
	}
	onTime.wait, all.wait = h.hold.Watermark, h.hold.Watermark
	return flow{onTime.output(), all.output()}, h.hold
}

func (in Input) flow(scan *plan.Scan) flow {
	switch {
	case in.Ignored:
		return flow{}
	case in.View != nil:
		cols := make([]int, len(scan.Columns))
		for i, name := range scan.Columns {
			cols[i] = in.View.columns.Index(name)
		}
		return flow{in.View.output.onTime.pick(cols, 0).compact(), in.View.output.all.pick(cols, 0).compact()}
	}
	all, watermark := newChange(), slices.Index(scan.Columns, plan.ColWatermark)
	if watermark >= 0 {
		all.limit(mark, watermark, 0)
	}
	onTime := all.clone()
	if time := slices.Index(scan.Columns, in.EventTime); time >= 0 {
		onTime.limit(mark, time, -tolerance(in.Ties)-1)
		onTime.notLate(time, watermark, tolerance(in.Ties))
	}
	return flow{changes{onTime}, changes{all}}
}

// LongestWait returns the most by which the watermark of an operator is held back.
func (v *View) LongestWait() (wait int64) {
	for _, stage := range v.Holds {
		for _, h := range stage {
			wait = max(wait, h.Watermark)
		}
	}
	return wait
}

// HoldsMarks reports whether the watermark or the horizon of any operator is held back.
func (v *View) HoldsMarks() bool {
	return slices.ContainsFunc(slices.Concat(v.Holds...), func(h plan.Hold) bool { return h != plan.Hold{} })
}
