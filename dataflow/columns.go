package dataflow

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
)

// NeededColumns returns for each operator of a valid stage which of its output columns are read. A join stores no others.
func NeededColumns(ops []plan.Op) [][]bool {
	links, needed := make([]operator.Link, len(ops)), make([][]bool, len(ops))
	for i := range ops {
		needed[i] = make([]bool, len(ops[i].Schema))
		links[i].Need = needed[i]
	}
	markNeeded(ops, links)
	return needed
}

// markNeeded sets which columns of each operator's output somebody reads, from the last one backwards.
func markNeeded(ops []plan.Op, links []operator.Link) {
	all := func(need []bool) {
		for c := range need {
			need[c] = true
		}
	}
	all(links[len(ops)-1].Need)
	for i := len(ops) - 1; i >= 0; i-- {
		switch {
		case len(ops[i].Inputs) == 0:
		case ops[i].HasTTL():
			for _, in := range ops[i].Inputs {
				all(links[in].Need)
			}
		case ops[i].Kind == plan.OpJoin && ops[i].Join != nil:
			needOfJoin(ops[i].Join, links[ops[i].Inputs[0]].Need, links[ops[i].Inputs[1]].Need, links[i].Need)
		case ops[i].Kind == plan.OpTemporalJoin && ops[i].TemporalJoin != nil:
			needOfTemporalJoin(ops[i].TemporalJoin, links[ops[i].Inputs[0]].Need, links[ops[i].Inputs[1]].Need, links[i].Need)
		case ops[i].Kind == plan.OpUnion:
			for _, in := range ops[i].Inputs {
				copyNeed(links[in].Need, links[i].Need)
			}
		case len(ops[i].Inputs) == 1:
			if need := links[ops[i].Inputs[0]].Need; !needOfOne(&ops[i], need, links[i].Need) {
				all(need)
			}
		default:
			for _, in := range ops[i].Inputs {
				all(links[in].Need)
			}
		}
	}
}

// needOfOne marks what op reads of its one input, given what is read of its output. False: all of it.
func needOfOne(op *plan.Op, need, out []bool) bool {
	mark := func(c int) {
		if c >= 0 && c < len(need) {
			need[c] = true
		}
	}
	switch {
	case op.Kind == plan.OpFilter && op.Filter != nil:
		copyNeed(need, out)
		operator.EachColumn(&op.Filter.Pred, mark)
	case op.Kind == plan.OpProject && op.Project != nil:
		for e := range op.Project.Exprs {
			operator.EachColumn(&op.Project.Exprs[e], mark)
		}
	case op.Kind == plan.OpUnnest && op.Unnest != nil:
		needOfUnnest(op.Unnest, need, out, mark)
	case op.Kind == plan.OpTumble && op.Tumble != nil:
		copyNeed(need, out)
		mark(op.Tumble.Time)
		mark(op.Tumble.Watermark)
	case op.Kind == plan.OpAggregate && op.Aggregate != nil && !op.Aggregate.Phase.ReadsPartials():
		for _, c := range op.Aggregate.Keys {
			mark(c)
		}
		for i := range op.Aggregate.Aggs {
			operator.EachAggColumn(&op.Aggregate.Aggs[i], mark)
		}
	case op.Kind == plan.OpHop && op.Hop != nil:
		copyNeed(need, out)
		mark(op.Hop.Time)
		mark(op.Hop.Watermark)
	case op.Kind == plan.OpDropLate && op.DropLate != nil:
		copyNeed(need, out)
		mark(op.DropLate.Time)
		mark(op.DropLate.Watermark)
		mark(op.DropLate.Event - 1)
	case op.Kind == plan.OpLate && op.Late != nil:
		copyNeed(need, out)
		mark(op.Late.Time)
		mark(op.Late.Watermark)
	case op.Kind == plan.OpExpand && op.Expand != nil:
		copyNeed(need, out)
	default:
		return false
	}
	return true
}

// needOfJoin marks what a join reads of its two inputs.
func needOfJoin(j *plan.Join, left, right, out []bool) {
	mark := func(c int) { markEither(left, right, c) }
	for c, need := range out {
		if need {
			mark(c)
		}
	}
	for _, c := range j.LeftKeys {
		mark(c)
	}
	for _, c := range j.RightKeys {
		mark(len(left) + c)
	}
	for _, e := range []*plan.Expr{j.Residual, j.LeftWhile, j.RightWhile} {
		if e != nil {
			operator.EachColumn(e, mark)
		}
	}
	for i, e := range []*plan.Expire{j.LeftExpire, j.RightExpire, j.LeftLate, j.RightLate} {
		if e != nil {
			mark(i%2*len(left) + e.Col)
		}
	}
}

// needOfTemporalJoin marks what a temporal join reads of its two inputs.
func needOfTemporalJoin(j *plan.TemporalJoin, left, right, out []bool) {
	needOfJoin(&plan.Join{LeftKeys: j.LeftKeys, RightKeys: j.RightKeys, Residual: j.Residual, RightExpire: j.Expire}, left, right, out)
	if j.LeftTime >= 0 {
		buffer.Fill(left, true) // whole rows wait
	}
	if j.RightTime >= 0 {
		markEither(left, right, len(left)+j.RightTime)
	}
}

// markEither marks column c of both inputs' columns.
func markEither(left, right []bool, c int) {
	switch {
	case c >= 0 && c < len(left):
		left[c] = true
	case c >= len(left) && c-len(left) < len(right):
		right[c-len(left)] = true
	}
}

func copyNeed(need, out []bool) {
	for c := range need {
		if c < len(out) && out[c] {
			need[c] = true
		}
	}
}
