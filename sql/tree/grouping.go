package tree

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Aggregate is one aggregate of a query over its input; arg is nil for count(*).
type Aggregate struct {
	ID       int
	Name     string // as EXPLAIN writes it
	Func     plan.AggFunc
	Arg      *Node
	More     []*Node // further arguments that are columns
	Type     record.Type
	Distinct bool
	Filter   *Node // nil: none
	Order    []OrderNode
	Consts   []record.Value
	Fold     *Fold // of a plan.AggUser
}

// Fold is the definition of a user-defined aggregate.
type Fold struct {
	Name   string
	Init   record.Value
	Strict bool
	// Step and Final are over the arguments of a function: the state, and then the aggregate's arguments, which have the types of Args.
	Step, Final *Node
	Args        []record.Type
	Result      record.Field
}

// Plan returns the definition for one operator. Each needs its own, because a plan's expressions are changed in place.
func (f *Fold) Plan() *plan.Fold {
	columns, positions := make([]*Node, 1+len(f.Args)), map[int]int{}
	for i, t := range append([]record.Type{f.Init.Type}, f.Args...) {
		columns[i], positions[i] = Column(i, t, 0), i
	}
	return &plan.Fold{Init: f.Init, Strict: f.Strict, Step: Bind(f.Step, 0, columns...).Expr(positions), Final: Bind(f.Final, 0, columns...).Expr(positions)}
}

// Each calls visit for each expression of a.
func (a *Aggregate) Each(visit func(**Node)) {
	if a.Arg != nil {
		visit(&a.Arg)
	}
	for i := range a.More {
		visit(&a.More[i])
	}
	if a.Filter != nil {
		visit(&a.Filter)
	}
	for i := range a.Order {
		visit(&a.Order[i].Node)
	}
}

// OverNothing is the aggregate of no rows.
func (a *Aggregate) OverNothing() *Node {
	switch a.Func {
	case plan.AggCount, plan.AggCountStar, plan.AggRegrCount, plan.AggApproxCountDistinct:
		return BigInt(0, 0)
	case plan.AggUser:
		return Bind(a.Fold.Final, 0, Constant(a.Fold.Init, 0))
	}
	return Null(a.Type, 0)
}

// AggregateRel groups rows by columns.
type AggregateRel struct {
	Keys []int
	Aggs []*Aggregate
	// Global says that there is one group, which is there without input too.
	Global bool
	// Existence says that it counts the rows of EXISTS, IN, ANY or ALL, for which only zero or not matters.
	Existence bool
	Lasting   bool // state_ttl does not apply to it
}

// ExpandRel repeats each row for each grouping set, with NULL for the keys that a set lacks.
type ExpandRel struct {
	Keys     []int // input columns
	Out      []int // what they are afterwards
	Sets     [][]int
	Grouping int // the column of GROUPING's bits
}

func (g *AggregateRel) copied() *AggregateRel {
	c := *g
	c.Aggs = slices.Clone(g.Aggs)
	for i, of := range c.Aggs {
		one := *of
		one.More, one.Order, c.Aggs[i] = slices.Clone(of.More), slices.Clone(of.Order), &one
	}
	return &c
}
