package joinfilter

import (
	"slices"

	"github.com/millrace/millrace/plan"
)

// column is an output column of an operator.
type column struct{ op, col int }

// target is a column of a stage's scan.
type target struct{ stage, col int }

// route leads from one side of a join's key to the scans below the other side.
type route struct {
	sources []column // inputs of joins in the last stage; each has at least the values of the key
	targets []target
}

// graph is the last stage of a plan, in which all joins are.
type graph struct {
	stages  []plan.Stage
	ops     []plan.Op
	readers []int // by operator, how many operators read it
	inputs  []int // by stage, how many operators read it
}

func newGraph(p *plan.Plan) *graph {
	g := &graph{stages: p.Stages, ops: p.Stages[len(p.Stages)-1].Ops, inputs: make([]int, len(p.Stages))}
	g.readers = readersOf(g.ops)
	for _, op := range g.ops {
		if op.Input != nil {
			g.inputs[op.Input.Stage]++
		}
	}
	return g
}

func readersOf(ops []plan.Op) []int {
	readers := make([]int, len(ops))
	for _, op := range ops {
		for _, in := range op.Inputs {
			readers[in]++
		}
	}
	return readers
}

// needsMatch reports whether the rows of a join's side have no effect unless their key is equal to one of the other side.
func needsMatch(j *plan.Join, side int) bool {
	switch {
	case j.NullsEqual:
		return false
	case j.Kind == plan.JoinInner, j.Kind == plan.JoinSemi:
		return true
	case side == 0:
		return j.Kind == plan.JoinRight
	}
	return j.Kind == plan.JoinLeft || j.Kind == plan.JoinAnti
}

func keysOf(j *plan.Join, side int) []int {
	if side == 0 {
		return j.LeftKeys
	}
	return j.RightKeys
}

func (g *graph) routes() (routes []route) {
	for _, op := range g.ops {
		for side := 0; side < 2 && op.Kind == plan.OpJoin; side++ {
			for k, key := range keysOf(op.Join, side) {
				filtered := column{op.Inputs[side], key}
				if !needsMatch(op.Join, side) || !applies(g.ops[filtered.op].Schema[key].Type) {
					continue
				}
				var r route
				if g.findTargets(filtered, false, &r.targets); len(r.targets) > 0 {
					g.findSources(column{op.Inputs[1-side], keysOf(op.Join, 1-side)[k]}, true, &r.sources)
					routes = append(routes, r)
				}
			}
		}
	}
	return routes
}

// below returns the input column that an operator with one input passes on as an output column. Removing the input rows with some
// values there removes the output rows with those values, and changes no other.
func below(op *plan.Op, col int) (column, bool) {
	switch a := op.Aggregate; {
	case op.Kind == plan.OpFilter, op.Kind == plan.OpDistinct:
		return column{op.Inputs[0], col}, true
	case op.Kind == plan.OpProject && op.Project.Exprs[col].Kind == plan.ExprCol:
		return column{op.Inputs[0], op.Project.Exprs[col].Col}, true
	case op.Kind == plan.OpAggregate && col < len(a.Keys) && a.Panes == nil && a.Session == nil:
		return column{op.Inputs[0], a.Keys[col]}, true
	}
	return column{}, false
}

// belowJoin returns the side and the input column of a join's output column, and the other side's columns that equal it in all output rows.
func (g *graph) belowJoin(op *plan.Op, col int) (side int, in column, equal []column) {
	if width := len(g.ops[op.Inputs[0]].Schema); col >= width {
		side, col = 1, col-width
	}
	for k, key := range keysOf(op.Join, side) {
		if key == col && needsMatch(op.Join, 0) && needsMatch(op.Join, 1) {
			equal = append(equal, column{op.Inputs[1-side], keysOf(op.Join, 1-side)[k]})
		}
	}
	return side, column{op.Inputs[side], col}, equal
}

// findSources adds the inputs of joins that have at least the values of a column, apart from NULL.
func (g *graph) findSources(c column, joinInput bool, out *[]column) {
	if joinInput {
		if slices.Contains(*out, c) {
			return
		}
		*out = append(*out, c)
	}
	op := &g.ops[c.op]
	if in, ok := below(op, c.col); ok {
		g.findSources(in, false, out)
	} else if op.Kind == plan.OpJoin {
		_, in, equal := g.belowJoin(op, c.col)
		for _, in := range append(equal, in) {
			g.findSources(in, true, out)
		}
	}
}

// findTargets adds the scans in which a filter on a column may be applied instead. grouped reports that an aggregate is above.
func (g *graph) findTargets(c column, grouped bool, out *[]target) {
	op := &g.ops[c.op]
	if g.readers[c.op] != 1 { // another reader needs all rows
		return
	}
	if in, ok := below(op, c.col); ok {
		g.findTargets(in, grouped || op.Kind == plan.OpAggregate, out)
		return
	}
	switch op.Kind {
	case plan.OpInput:
		if t, ok := g.scanned(op.Input.Stage, c.col); ok && !slices.Contains(*out, t) {
			*out = append(*out, t)
		}
	case plan.OpUnion:
		// Its inputs may get different filters. An aggregate would then see parts of groups, and could fail on their values.
		for i := 0; i < len(op.Inputs) && !grouped; i++ {
			g.findTargets(column{op.Inputs[i], c.col}, grouped, out)
		}
	case plan.OpJoin:
		side, in, equal := g.belowJoin(op, c.col)
		kind := op.Join.Kind
		// Removing rows of another side would make the join produce rows that it otherwise does not.
		if kind == plan.JoinInner || side == 1 && kind == plan.JoinRight || side == 0 && kind != plan.JoinRight && kind != plan.JoinFull {
			for _, in := range append(equal[:min(len(equal), 1)], in) {
				g.findTargets(in, grouped, out)
			}
		}
	}
}

// scanned returns the column of a stage's scan that the stage passes on as an output column.
func (g *graph) scanned(stage, col int) (target, bool) {
	ops := g.stages[stage].Ops
	readers := readersOf(ops)
	for c, ok := (column{len(ops) - 1, col}), g.inputs[stage] == 1; ok && readers[c.op] <= 1; c, ok = below(&ops[c.op], c.col) {
		if ops[c.op].Kind == plan.OpScan {
			return target{stage, c.col}, true
		}
	}
	return target{}, false
}
