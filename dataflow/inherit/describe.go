package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// relation describes the output of an operator.
type relation struct {
	rows  rowSet
	cols  []*term
	place placement
}

// node is an operator of a plan, with inputs that cross stages.
type node struct {
	relation
	stage, index int
	op           *plan.Op
	inputs       []*node
	need         []bool // the output columns that are read
	appends      bool   // it retracts no rows
	readOnce     bool   // only one input of its stage reads it
	// depth counts the operators up to this one that make new rows. It keeps the columns of equal operators at different levels apart.
	depth int

	layout  string   // of an operator with state: equal for operators that can continue each other's state
	states  []string // of a grouping: what each aggregate keeps
	empty   []bool   // of a grouping: the aggregate ignores all rows that exist at the tick of the transfer
	repeats bool     // of a grouping: some of its aggregates are equal, but have different histories

	match               // only in the new plan
	describedAsOld bool // its description relies on its match
}

// hasState reports whether the operator stores anything. The state of phase dedup counts as a part of that of its final phase; see split.go.
func (n *node) hasState() bool { return n.op.Kind != plan.OpInput && !n.op.Stateless() && !n.isDedup() }

// holdsRows reports whether the operator passes on the rows of its input, and stores some of them by time.
func (n *node) holdsRows() bool { return n.op.Kind == plan.OpEmitFinal || n.op.Kind == plan.OpRetain }

// grouping returns the operator with a plan.Aggregate, which a DISTINCT lacks, or nil if it is no grouping with state.
func grouping(op *plan.Op) *plan.Op {
	switch {
	case op.Kind == plan.OpDistinct:
		distinct := *op
		distinct.Aggregate = &plan.Aggregate{Phase: plan.AggSingle}
		for i := range op.Schema {
			distinct.Aggregate.Keys = append(distinct.Aggregate.Keys, i)
		}
		return &distinct
	case op.Kind == plan.OpAggregate && !op.Stateless():
		return op
	}
	return nil
}

// describe returns the nodes of a view's plan, each after its inputs. visit is called for each before its readers are described.
func describe(v *View, visit func(*node)) (nodes []*node) {
	outputs := make([]*node, len(v.Plan.Stages))
	for s := range v.Plan.Stages {
		ops, first := v.Plan.Stages[s].Ops, len(nodes)
		need, appends := dataflow.NeededColumns(ops), v.Plan.AppendingOps(s)
		readers := make([]int, len(ops))
		for _, op := range ops {
			for _, in := range op.Inputs {
				readers[in]++
			}
		}
		for i := range ops {
			n := &node{stage: s, index: i, op: &ops[i], need: need[i], appends: appends[i], readOnce: readers[i] == 1}
			for _, in := range n.op.Inputs {
				n.inputs = append(n.inputs, nodes[first+in])
			}
			if n.op.Kind == plan.OpInput {
				n.inputs = []*node{outputs[n.op.Input.Stage]}
			}
			for _, in := range n.inputs {
				n.depth = max(n.depth, in.depth)
			}
			n.describe(v)
			visit(n)
			nodes = append(nodes, n)
		}
		outputs[s] = nodes[len(nodes)-1]
	}
	return nodes
}

// describe sets the relation and the layout.
func (n *node) describe(v *View) {
	if len(n.inputs) > 0 {
		n.relation = n.inputs[0].relation
	}
	switch op := n.op; op.Kind {
	case plan.OpScan:
		n.scan(v)
	case plan.OpInput:
		if x := v.Plan.Stages[op.Input.Stage].Exchange; !x.Local || len(x.Key) > 0 {
			n.place = placement{digest(x.Local, x.Broadcast), pick(n.cols, x.Key...)}
		}
	case plan.OpFilter:
		n.rows = n.rows.where(termOf(&op.Filter.Pred, n.cols, nil))
	case plan.OpProject:
		n.cols = nil
		for i := range op.Project.Exprs {
			n.cols = append(n.cols, termOf(&op.Project.Exprs[i], n.inputs[0].cols, nil))
		}
	case plan.OpTumble, plan.OpHop, plan.OpDropLate:
		n.eventTime()
	case plan.OpEmitFinal, plan.OpRetain:
		n.holder()
	case plan.OpAggregate, plan.OpDistinct:
		n.group()
	case plan.OpUnnest:
		n.unnest()
	case plan.OpExpand:
		n.expand()
	case plan.OpMultiJoin:
		n.multiJoin()
	case plan.OpJoin, plan.OpTemporalJoin:
		n.join()
	case plan.OpUnion:
		n.union()
	default:
		n.other()
	}
}

func (n *node) scan(v *View) {
	scan := n.op.Scan
	in := v.Inputs(scan.Object)
	if in.Object == 0 {
		in = Input{Object: scan.Object, SamePlace: true}
	}
	n.rows, n.place = rowSet{base: digest(scan.Kind, in.Object)}, placement{kind: digest(in.Object)}
	if scan.Kind == plan.ScanStream {
		n.rows.base = digest(n.rows.base, v.Start)
	}
	if !in.SamePlace {
		n.place.kind = digest(scan.Object)
	}
	for i, name := range scan.Columns {
		object := in.Object
		if was, listed := in.Columns[name]; listed && was == "" {
			object = scan.Object
		} else if listed {
			name = was
		}
		n.cols = append(n.cols, opaque(n.op.Schema[i].Type, object, name))
		if was, ok := in.Converted[scan.Columns[i]]; ok && was.Type.Elem() == record.Row {
			n.cols[i].shorter, n.cols[i].shorterFields = opaque(was.Type, object, was.Name), was.Declared.Fields
		} else if ok {
			n.cols[i].convertedFrom(opaque(was.Type, object, was.Name))
		}
	}
}

// appendColumns adds the columns that the operator appends to those of its input.
func (n *node) appendColumns(definition string) {
	n.cols = slices.Clone(n.cols)
	for i, f := range n.op.Schema[len(n.cols):] {
		n.cols = append(n.cols, opaque(f.Type, definition, i))
	}
}

// newRows makes the operator the base of its rows, which also depend on all its inputs.
func (n *node) newRows(definition string) {
	parts := []any{definition}
	for _, in := range n.inputs {
		parts = append(parts, in.rows.id())
	}
	n.rows = rowSet{base: digest(parts...)}
	n.depth++
}

func (n *node) eventTime() {
	switch op := n.op; {
	case op.Tumble != nil:
		t := op.Tumble
		windows := digest(op.Kind, t.Size, t.Offset, n.cols[t.Time])
		n.rows = n.rows.where(opaque(record.Boolean, windows, pick(n.cols, t.Watermark)))
		n.appendColumns(windows)
	case op.Hop != nil:
		h := *op.Hop
		times := pick(n.cols, h.Time, h.Watermark)
		h.Time, h.Watermark = 0, 0
		n.newRows(digest(h, times))
		n.appendColumns(digest(h, times, n.depth))
	default:
		d := op.DropLate
		n.rows = n.rows.where(opaque(record.Boolean, op.Kind, d.Ties, pick(n.cols, d.Time, d.Watermark, d.Event-1)))
	}
}

// holder describes an EmitFinal or a Retain as a filter, so that it commutes with the filters and projections around it.
func (n *node) holder() {
	if op := n.op; op.EmitFinal != nil {
		n.layout = digest(op.Kind, op.ByTick, n.cols[op.EmitFinal.WindowEnd])
	} else {
		last := len(n.cols) - 1
		n.layout = digest(op.Kind, op.ByTick, n.cols[last], op.Retain.Delay)
		n.cols = append(slices.Clone(n.cols[:last]), constant(record.Value{Type: record.Boolean}))
	}
	visible := opaque(record.Boolean, n.layout)
	visible.delays = true
	n.rows = n.rows.where(visible)
}

func (n *node) unnest() {
	u := *n.op.Unnest
	var args []*term
	for i := range u.Args {
		args = append(args, termOf(&u.Args[i], n.cols, nil))
	}
	u.Args = nil
	n.newRows(digest(u, args))
	n.appendColumns(digest(u, args, n.depth))
}

func (n *node) expand() {
	e := n.op.Expand
	sets := digest(n.op.Kind, pick(n.cols, e.Keys...), e.Sets)
	n.newRows(sets)
	n.appendColumns(digest(sets, n.depth))
	for i, c := range e.Keys { // they are NULL in some sets
		n.cols[c] = opaque(n.cols[c].typ, sets, n.depth, "key", i)
	}
}

// group describes a phase of a grouping. All phases together have the same description as a single one.
func (n *node) group() {
	op := n.op
	if op.Kind == plan.OpDistinct {
		op = grouping(op)
	}
	a, in := op.Aggregate, n.cols
	var stamps []*term
	if op.HasTTL() {
		stamp := op.TTL.Stamps[0]
		stamps, in = pick(in, stamp.Tick, stamp.Time), nil
		for i, t := range n.cols {
			if i != stamp.Tick && i != stamp.Time {
				in = append(in, t)
			}
		}
	}
	keys := pick(in, a.Keys...)
	if !a.Phase.ReadsPartials() {
		// The planner moves conditions on the keys below the grouping. They are described as if they were above it.
		onKeys, others := n.rows.splitBy(keys)
		if a.Session != nil { // its last keys are the times of single rows
			onKeys, others = nil, n.rows
		}
		n.rows = rowSet{digest(plan.OpAggregate, others.id(), keys, stamps, a.Session), onKeys}
		n.depth++
	}
	n.cols = nil
	for k, key := range keys {
		n.cols = append(n.cols, &term{id: key.id, typ: key.typ, of: n, column: k, was: key.was})
	}
	if a.FirstAggColumn() > len(keys) {
		n.cols = append(n.cols, opaque(record.BigInt, "bucket", n.depth))
	}
	partial := len(keys) // the first column of the aggregate in the input of the final phase
	for _, g := range a.Aggs {
		state, empty := "", false
		if a.Phase.ReadsPartials() {
			state, empty = in[partial].id, in[partial].isNull
			partial += len(g.PartialTypes())
		} else {
			state, empty = stateOf(g, in, n.depth), isBasic(g.Func) && in[g.Arg].isNull
		}
		if n.states, n.empty = append(n.states, state), append(n.empty, empty); !a.WritesPartials() {
			t := &term{id: digest(g.Func, g.Type, state), typ: g.Type, of: n, column: len(n.cols), countsRows: countsRows(g) && len(keys) > 0}
			if first := indexOf(n.cols[len(keys):], t); first >= 0 && a.Aggs[first].Cohort != g.Cohort {
				t.id, n.repeats = digest(t.id, g.Cohort), true
			}
			n.cols = append(n.cols, t)
			continue
		}
		for _, typ := range a.OutputTypes(g) {
			n.cols = append(n.cols, &term{id: state, typ: typ, isNull: empty})
		}
	}
	if a.WritesPartials() {
		n.cols = append(n.cols, opaque(record.BigInt, "rows", n.depth))
		return
	}
	n.rows.base = digest(n.rows.base, a.Panes, a.Session)
	// With retractions, min and max rule out a partial phase, so the phase may change with the aggregates.
	n.layout = digest(op.Kind, op.ByTick, a.AppendOnly && a.Phase == plan.AggFinal, a.AppendOnly, a.Panes, a.Session, len(keys), stamps)
}

// countsRows reports whether an aggregate is the number of rows, which every group stores.
func countsRows(g plan.Agg) bool {
	return g.Func == plan.AggCountStar && g.Filter == 0 && g.Cohort == 0
}

// stateOf identifies what an aggregate keeps of its input.
func stateOf(g plan.Agg, in []*term, depth int) string {
	args := pick(in, append([]int{g.Arg, g.Filter - 1}, g.More...)...)
	for _, k := range g.Order {
		args = append(args, in[k.Col])
	}
	if g = shapeOf(g); !g.KeepsValues() {
		g.Func, g.Type = aggregate.StateFunc(g.Func), record.Unknown
	}
	return digest(g, args, depth)
}

// shapeOf returns an aggregate without its columns and its history.
func shapeOf(g plan.Agg) plan.Agg {
	g.Arg, g.Filter, g.More, g.Order, g.Cohort, g.NullUntilRow = 0, 0, nil, slices.Clone(g.Order), 0, false
	for i := range g.Order {
		g.Order[i].Col = 0
	}
	return g
}

// join describes a join by its condition, so that its rows stay the same when its inputs gain or lose columns.
func (n *node) join() {
	left, right := n.inputs[0].cols, n.inputs[1].cols
	both := n.joinedColumns()
	if j := n.op.Join; j != nil {
		n.newRows(digest(j.Kind, j.NullsEqual, pick(left, j.LeftKeys...), pick(right, j.RightKeys...), termOf(j.Residual, both, nil)))
	} else {
		j := n.op.TemporalJoin
		n.newRows(digest(n.op.Kind, j.Outer, pick(left, j.LeftKeys...), pick(right, j.RightKeys...), termOf(j.Residual, both, nil),
			pick(left, j.LeftTime, j.Until-1), pick(right, j.RightTime)))
	}
	n.cols = both[:len(n.op.Schema)]
	n.combinePlaces()
	n.layout = digest(n.parameters(), n.need, n.inputs[0].need, n.inputs[1].need)
	if j := n.op.TemporalJoin; j != nil && j.LeftTime < 0 { // it stores only the right rows
		n.layout = digest(n.op.Kind, j.RightKeys, j.RightTime, j.Expire, right, n.inputs[1].need, n.need[len(left):], termOf(j.Residual, both, nil))
	}
}

// joinedColumns returns the columns of all inputs. Those of a self-join differ by their input.
func (n *node) joinedColumns() (all []*term) {
	for side, in := range n.inputs {
		for _, t := range in.cols {
			all = append(all, opaque(t.typ, side, t))
		}
	}
	return all
}

func (n *node) multiJoin() {
	parts := []any{n.op.Kind}
	for i, e := range n.op.MultiJoin.Edges {
		parts = append(parts, e.Parent, e.Outer, pick(n.inputs[e.Parent].cols, e.ParentKeys...), pick(n.inputs[i+1].cols, e.Keys...))
	}
	n.newRows(digest(parts...))
	n.cols, n.layout = n.joinedColumns(), n.parameters()
	n.combinePlaces()
}

func (n *node) union() {
	n.newRows(string(n.op.Kind))
	n.cols = nil
	for c, f := range n.op.Schema {
		var parts []*term
		for _, in := range n.inputs {
			parts = append(parts, in.cols[c])
		}
		n.cols = append(n.cols, opaque(f.Type, n.op.Kind, parts))
	}
	n.combinePlaces()
}

func (n *node) combinePlaces() {
	var places []string
	for _, in := range n.inputs {
		places = append(places, in.place.id())
	}
	if len(places) != 1 {
		n.place = placement{kind: digest(places)}
	}
}

// other describes an operator whose output may depend on all columns of its inputs.
func (n *node) other() {
	if d := n.op.Deduplicate; d != nil && !d.Replaces { // it stores only keys, and may choose any of the rows that tie
		stamp := n.op.TTL.Stamps[0]
		n.layout = digest(n.op.Kind, pick(n.cols, d.Keys...), pick(n.cols, stamp.Tick, stamp.Time))
		order := []any{n.layout}
		for _, k := range d.Order {
			order = append(order, n.cols[k.Col], k.Desc, k.NullsFirst)
		}
		n.newRows(digest(order...))
		return
	}
	definition := n.parameters()
	n.newRows(definition)
	n.cols = nil
	n.appendColumns(definition)
	n.combinePlaces()
	n.layout = digest(definition, n.need)
}

// parameters identifies the operator together with the columns of its inputs, but without its lifetime.
func (n *node) parameters() string {
	op := *n.op
	op.Inputs, op.Schema, op.TTL.Duration, op.Auxiliary, op.Probe, op.ProbeIndex = nil, nil, 0, false, nil, nil
	if op.Join != nil {
		j := *op.Join
		j.Dense, op.Join = false, &j
	}
	if op.MultiJoin != nil {
		op.MultiJoin = &plan.MultiJoin{Edges: slices.Clone(op.MultiJoin.Edges)}
		for i := range op.MultiJoin.Edges {
			op.MultiJoin.Edges[i].LacksNulls = [2]bool{}
		}
	}
	if op.TopN != nil {
		top := *op.TopN
		top.Rows, op.TopN = false, &top
	}
	parts := []any{&op}
	for _, f := range n.op.Schema {
		parts = append(parts, f.Type)
	}
	for _, in := range n.inputs {
		parts = append(parts, in.cols)
	}
	return digest(parts...)
}
