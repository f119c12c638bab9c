package tree

import "github.com/millrace/millrace/plan"

// JoinOptions makes the planner choose the order and the methods of a view's joins by their costs.
type JoinOptions struct {
	// Rows, if not nil, estimates the rows of a stream, table or view. It returns 0 if the relation is empty or its size is unknown.
	Rows func(object uint64) int64
	// Partitions is the width of the view.
	Partitions int
	// Earlier has the choices for the view that is replaced. They take precedence over costs.
	Earlier []plan.JoinChoice
	// AsWritten keeps the plan that the view would have without options, in order to estimate its cost.
	AsWritten bool
}
