package plan

// Unchecked counts the paths by which a scanned value can reach an output column without a range check. It assumes that an operator whose
// columns it cannot follow passes on all of its input columns of the same type.
func (p *Plan) Unchecked(output int) int {
	last := len(p.Stages) - 1
	return (&checkTrace{p, map[[3]int]int{}}).column(last, len(p.Stages[last].Ops)-1, output)
}

type checkTrace struct {
	plan  *Plan
	known map[[3]int]int // by stage, operator and column
}

func (t *checkTrace) column(stage, at, col int) (paths int) {
	if paths, ok := t.known[[3]int{stage, at, col}]; ok {
		return paths
	}
	ops := t.plan.Stages[stage].Ops
	switch op := &ops[at]; {
	case op.Scan != nil:
		paths = 1
	case op.Input != nil:
		paths = t.column(op.Input.Stage, len(t.plan.Stages[op.Input.Stage].Ops)-1, col)
	case op.Project != nil:
		paths = uncheckedIn(&op.Project.Exprs[col], nil, func(c int) int { return t.column(stage, op.Inputs[0], c) })
	case op.Aggregate != nil && col < len(op.Aggregate.Keys):
		paths = t.column(stage, op.Inputs[0], op.Aggregate.Keys[col])
	case op.Filter != nil:
		paths = t.column(stage, op.Inputs[0], col)
	default:
		for _, in := range op.Inputs {
			for c, f := range ops[in].Schema {
				if f.Type.Elem() == op.Schema[col].Type.Elem() || op.Aggregate != nil {
					paths += t.column(stage, in, c)
				}
			}
		}
	}
	t.known[[3]int{stage, at, col}] = paths
	return paths
}

// uncheckedIn is Unchecked for an expression. bound has the counts of the arguments of the enclosing ExprBind.
func uncheckedIn(e *Expr, bound []int, column func(int) int) (paths int) {
	switch {
	case e.Kind == ExprCol:
		return column(e.Col)
	case e.Kind == ExprArg:
		return bound[e.Col]
	case e.Kind == ExprCall && e.Func == "assign":
		return 0
	case e.Kind == ExprBind:
		args := make([]int, len(e.Args)-1)
		for i := range args {
			args[i] = uncheckedIn(&e.Args[i], bound, column)
		}
		return uncheckedIn(&e.Args[len(args)], args, column)
	}
	for i := range e.Args {
		if e.Args[i].Type.Elem() == e.Type.Elem() {
			paths += uncheckedIn(&e.Args[i], bound, column)
		}
	}
	return paths
}
