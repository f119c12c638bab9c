package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// View is one side of a comparison.
type View struct {
	Plan *plan.Plan
	// Start identifies the tick after which the view reads its streams. It is 0 for a view that reads them from the beginning.
	Start uint64
	// Inputs describes a relation that the plan scans.
	Inputs func(object uint64) Input
}

// Input says which relation a scanned relation has the rows of. Its zero value stands for the relation itself.
type Input struct {
	Object uint64
	// Columns maps names of columns to those in Object, or to "" if Object has no such column. Columns that are not listed keep their names.
	Columns   map[string]string
	SamePlace bool // each row is in the same partition as in Object
	// Converted has the columns of a stream whose types have changed since the old plan, by name. The value has the old type, and the column's
	// entry in Columns for the old plan.
	Converted map[string]record.Field
}

// Options control a comparison.
type Options struct {
	// Continue applies the new plan only to later input, instead of computing what it would have given for all input.
	Continue bool
	// Retyped, with Continue, says that both plans have the same text, and that columns of the input have got wider types. Results are cast, and
	// no aggregate starts empty.
	Retyped bool
	// Lifetimes lets an operator keep its state although its retention or TTL changes.
	Lifetimes bool
	// Diverged says that the old view differs from what its plan would compute from its input.
	Diverged bool
	// Continued says that the old view has results of an earlier query, whose input its operators may lack.
	Continued bool
	// Incomplete reports whether a relation that the new plan scans has lost rows that the old view may have read.
	Incomplete func(object uint64) bool
	// Irreplaceable reports whether reading a relation of either plan again could give other results than the old view has.
	Irreplaceable func(object uint64) bool
	// Versions says that the temporal joins of the old view have used versions of rows that may be gone.
	Versions bool
}

// Result is the outcome of a comparison.
type Result struct {
	// Steps is empty if nothing is kept.
	Steps Steps
	// Operators describes the new plan's operators with state.
	Operators []Operator
	// RowsKept is set if the view's rows are computed from the old rows.
	RowsKept bool
	// Backfilled lists the scanned relations whose earlier rows are read, and Lost those that are also incomplete, and that the view's rows
	// depend on.
	Backfilled, Lost []uint64
	// Diverged is set if the new view differs from what its plan would compute from its input.
	Diverged bool
	// Columns describes the output columns.
	Columns []Column
	// SameRows is set if the new view has the rows of the old one at the tick of the transfer, and SamePlace if they are in the same partitions.
	SameRows, SamePlace bool
	// OnlyAddsColumns is set if the new query defines the same rows as the old one, and the same values for each old name.
	OnlyAddsColumns bool
	// Reproduces is set if all old rows are proven to follow from the new view's state and from the input that is not irreplaceable. Otherwise
	// Dropped lists the old columns that are missing, if nothing else is.
	Reproduces bool
	Dropped    []int
	// DropsHidden is set if irreplaceable groups or aggregates are discarded, whether or not the old rows show them.
	DropsHidden bool
	// FiltersByAdded is set if a condition reads an aggregate that covers only later input, and therefore misjudges the old groups.
	FiltersByAdded bool
	// OtherInput is set if an operator continues with other input than it has had.
	OtherInput bool
	// Merges is set if one aggregate of the new plan stands for several old ones, and can continue only one of them.
	Merges bool
}

// Operator says what becomes of an operator of the new plan.
type Operator struct {
	Op   *plan.Op
	Kept bool
	// Restored is set if it is computed again from the rows that an old operator has stored.
	Restored bool
	// LacksNullKeys says that these do not include the removed rows with a NULL key.
	LacksNullKeys bool
}

// Column describes an output column of the new plan.
type Column struct {
	Equals      int   // the old column with the same values, if SameRows is set, or -1
	From        []int // the old columns that share an aggregate or another source with it
	SharesState []int // the old columns that depend on one of its kept aggregates, through any operators
	Aggregates  bool  // it is computed from an aggregate
	Added       bool  // it covers only later input
	Backfilled  bool  // it has a new aggregate in a grouping that is kept
	Incomplete  bool  // such an aggregate lacks rows, and affects its values or the rows of the view
}

// comparison holds the decisions about the nodes of the new plan.
type comparison struct {
	Options
	old, next *View
	was       relation // the rows of the old view
	nodes     []*node
	oldNodes  []*node

	output *Mapping // see Stage
	byName bool     // output pairs columns by their names
	feeds  map[*node]*Feed
	needed map[*node]bool // the backfill needs the node's output

	partialFeeds map[*node]*Feed // those with NullKeys
	open         *node           // the grouping of Stage.Open, or nil
}

// Compare decides what the new plan of a view can keep of the old one. Both must be valid, and run in the same partitions. It adapts the
// operators of the new plan that are kept.
func Compare(old, next *View, options Options) *Result {
	m := &matcher{Options: options, oldPlan: old.Plan, old: describe(old, func(*node) {}), taken: map[*node]bool{}}
	// Descriptions cannot pair aggregates whose input has changed, or that are equal but have different histories.
	if m.Continue || slices.ContainsFunc(m.old, func(n *node) bool { return n.repeats }) {
		m.pairColumnsByName(old, next)
	}
	c := &comparison{Options: options, old: old, next: next, was: m.old[len(m.old)-1].relation, nodes: describe(next, m.visit), oldNodes: m.old}
	c.was.cols = c.was.cols[:len(old.Plan.Output)]
	// Giving up an operator's state changes what is needed of its inputs, and what its readers receive.
	for c.findSources(); c.dropUnreplayable() || c.dropInconsistent(); c.findSources() {
	}
	r := c.result()
	r.Merges = m.merges
	return r
}

func (c *comparison) last() *node { return c.nodes[len(c.nodes)-1] }

// findSources decides from where each operator that starts without state gets its rows.
func (c *comparison) findSources() {
	c.feeds, c.partialFeeds, c.needed, c.open = map[*node]*Feed{}, map[*node]*Feed{}, map[*node]bool{}, nil
	c.findOutput()
	if c.needed[c.last()] = c.output == nil; c.output == nil && c.Continue && !c.Retyped {
		c.open, c.output = c.splitWindows()
	}
	intact := c.fold(func(n *node, inputs bool) bool { return inputs && (!n.hasState() || n.old != nil && n.fill == nil) })
	allRows := c.open == nil && c.old.Plan.Retention == 0 && (c.next.Plan.Retention == 0 || c.Lifetimes)
	complete := c.fold(func(n *node, inputs bool) bool {
		return inputs && (n.op.Scan == nil || !c.Incomplete(n.op.Scan.Object))
	})
	restores := allRows && !c.Continued && (!c.Continue || c.Retyped)
	// Readers are visited before their inputs, because they decide whether the output of those is needed.
	for _, n := range slices.Backward(c.nodes) {
		if allRows && c.needed[n] && c.feeds[n] == nil && n.reload == nil && len(n.op.Inputs) > 0 && intact[n] && c.runsInTarget(n) && !c.probes(n) {
			if m := derive(c.was, n.relation, len(n.cols), n.need); m != nil {
				c.feeds[n] = &Feed{Op: n.index, Rows: *m}
			}
		}
		needsInput := c.needed[n] && c.feeds[n] == nil
		if n.hasState() {
			needsInput = n.old == nil || n.fill != nil
		}
		for i, in := range n.inputs {
			c.needed[in] = c.needed[in] || needsInput
			if restores && needsInput && intact[in] && !complete[in] && in.reload == nil {
				c.restore(n, i)
			}
		}
	}
}

// probes reports whether a node's rows reach the left side of a temporal join in its stage. A feed would precede the backfill of the right side.
func (c *comparison) probes(of *node) bool {
	independent := c.fold(func(n *node, inputs bool) bool { return inputs && n != of })
	return slices.ContainsFunc(c.nodes, func(n *node) bool {
		return n.op.Kind == plan.OpTemporalJoin && n.stage == of.stage && !independent[n.inputs[0]]
	})
}

// runsInTarget reports whether a node's stage stores anything. The other stages run where their input is read.
func (c *comparison) runsInTarget(n *node) bool {
	return n.stage == c.last().stage || slices.ContainsFunc(c.nodes, func(o *node) bool { return o.stage == n.stage && o.hasState() }) ||
		!c.next.Plan.Stages[n.stage].Relay && slices.ContainsFunc(c.nodes, func(o *node) bool { return o.stage == n.stage && o.op.Kind == plan.OpInput })
}

// findOutput looks for a way to compute the rows of the new view from the old ones.
func (c *comparison) findOutput() {
	last, old, next := c.last(), c.old.Plan, c.next.Plan
	c.output, c.byName = nil, c.Continue && old.IsAppendOnly() && next.IsAppendOnly() && (next.Key == nil || c.keepsKey())
	switch {
	case c.byName:
		c.output = c.mappingByName()
	case !c.recomputes() && (old.Retention == next.Retention || c.Lifetimes):
		c.output = derive(c.was, last.relation, len(next.Output), nil)
	}
	switch {
	case c.output == nil:
		c.byName = false
	case next.RetainsChanges():
		c.output.Exprs = append(c.output.Exprs, *last.cols[len(next.Output)].node)
	case next.Stamped() && old.Appends():
		c.output.Exprs = append(c.output.Exprs, columnExpr(len(old.Output), record.BigInt))
	case next.Stamped():
		c.output, c.byName = nil, false
	}
}

// recomputes reports whether the backfill computes the state of some operator.
func (c *comparison) recomputes() bool {
	return slices.ContainsFunc(c.nodes, func(n *node) bool { return n.hasState() && (n.old == nil || n.fill != nil) })
}

// keepsKey reports whether the operators that make the view's key unique know the keys of the old rows.
func (c *comparison) keepsKey() bool {
	return !c.recomputes() && slices.EqualFunc(c.old.Plan.Key, c.next.Plan.Key, func(was, is int) bool {
		return c.was.cols[was].id == c.last().cols[is].id && c.old.Plan.Output[was].Name == c.next.Plan.Output[is].Name
	})
}

// mappingByName keeps the rows of an append-only view as they are. Its new columns are NULL.
func (c *comparison) mappingByName() *Mapping {
	if c.next.Plan.Placed != nil && c.last().place.id() != c.was.place.id() {
		return nil
	}
	m := &Mapping{}
	for _, f := range c.next.Plan.Output {
		e, ok := columnByName(c.old.Plan.Output, f, c.Retyped)
		if m.Exprs = append(m.Exprs, e); !ok {
			return nil
		}
	}
	return m
}

// columnByName returns the old column with the name of a new one, or NULL. ok is false if it has another type, unless that may be cast.
func columnByName(old record.Schema, f record.Field, cast bool) (_ plan.Expr, ok bool) {
	switch at := old.Index(f.Name); {
	case at < 0:
		return nullExpr(f.Type), true
	case old[at].Type == f.Type:
		return columnExpr(at, f.Type), true
	case cast && castNeverFails(old[at].Type, f.Type):
		return plan.Expr{Kind: plan.ExprCast, Type: f.Type, Args: []plan.Expr{columnExpr(at, old[at].Type)}}, true
	}
	return nullExpr(f.Type), false
}

// castNeverFails covers the types that a converted column gives to the results of a view. The numerics that become doubles come from integers.
func castNeverFails(from, to record.Type) bool {
	switch to {
	case record.Numeric, record.Double:
		return from == record.BigInt || from == record.Numeric
	case record.Timestamp:
		return from == record.Date
	}
	return to == record.Text && slices.Contains([]record.Type{record.BigInt, record.Numeric, record.Date, record.UUID}, from)
}

// fold computes a property of all nodes from the node itself, and from whether all its inputs have the property.
func (c *comparison) fold(has func(n *node, inputs bool) bool) map[*node]bool {
	out := map[*node]bool{}
	for _, n := range c.nodes {
		out[n] = has(n, !slices.ContainsFunc(n.inputs, func(in *node) bool { return !out[in] }))
	}
	return out
}

// without returns the nodes whose backfill output does not derive from the scans that a condition selects.
func (c *comparison) without(scans func(object uint64) bool) map[*node]bool {
	return c.fold(func(n *node, inputs bool) bool {
		if n.op.Kind == plan.OpScan {
			return !scans(n.op.Scan.Object) || c.feeds[n] != nil
		}
		return inputs || n.old != nil || c.feeds[n] != nil
	})
}

// consistent returns the nodes whose later changes fit the rows that the old plan has computed for the same relation.
func (c *comparison) consistent() map[*node]bool {
	complete := c.without(c.Incomplete)
	return c.fold(func(n *node, inputs bool) bool {
		if n.hasState() && n.old == nil {
			return inputs && complete[n] && !n.op.DependsOnHistory() && !c.Diverged && !n.describedAsOld
		}
		return inputs
	})
}

// dropUnreplayable gives up the state of the last operator whose output is needed, but cannot be computed from that state.
func (c *comparison) dropUnreplayable() bool {
	for _, n := range slices.Backward(c.nodes) {
		if n.old == nil || !c.needed[n] || c.feeds[n] != nil || n == c.open {
			continue
		}
		if was := grouping(n.old.op); was == nil || !aggregate.CanReplay(was) {
			n.match = match{}
			return true
		}
	}
	return false
}

// dropInconsistent gives up the state of the first operator whose input may retract rows that the operator has never seen, or miss retractions.
func (c *comparison) dropInconsistent() bool {
	consistent := c.consistent()
	for _, n := range c.nodes {
		if n.old == nil {
			continue
		}
		appends := n.op.Aggregate != nil && n.op.Aggregate.AppendOnly
		if slices.ContainsFunc(n.inputs, func(in *node) bool { return !consistent[in] && !(c.Continue && (appends || in.appends)) }) {
			n.match = match{}
			return true
		}
	}
	return false
}
