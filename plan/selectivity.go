package plan

// There are no statistics of values. These guesses only order joins and scans, so a wrong one costs time but changes no result.

// GroupSelectivity is the assumed number of groups for each row.
const GroupSelectivity = 0.25

// callSelectivity guesses for which part of the rows a function with a number of arguments is true.
func callSelectivity(name string, args int) float64 {
	switch name {
	case "eq", "like", "ilike", "starts_with", TextSearch, TextMatch, "ts_match_vq":
		return 0.05
	case "any_eq":
		return min(0.05*float64(args-1), 0.5)
	case "ne":
		return 0.9
	}
	return 0.33
}

// Selectivity guesses for which part of the rows a condition is true.
func (e *Expr) Selectivity() float64 {
	part := 1.0
	switch e.Kind {
	case ExprCall:
		return callSelectivity(e.Func, len(e.Args))
	case ExprNot:
		return 1 - e.Args[0].Selectivity()
	case ExprAnd:
		for i := range e.Args {
			part *= e.Args[i].Selectivity()
		}
		return part
	case ExprOr:
		for i := range e.Args {
			part *= 1 - e.Args[i].Selectivity()
		}
		return 1 - part
	}
	return 0.5
}

// Selectivity guesses how many rows an operator with one input produces for each that it receives.
func (op *Op) Selectivity() float64 {
	switch op.Kind {
	case OpFilter:
		return op.Filter.Pred.Selectivity()
	case OpAggregate, OpDistinct, OpTopN:
		return GroupSelectivity
	}
	return 1
}
