package inherit

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// The reasons for which a view cannot be computed again by some of its columns.
var (
	ErrNotKeys   = errors.New("the columns are not keys of all groupings, windows and top-N operators below them")
	ErrOnHistory = errors.New("an operator below the selected keys would be computed again for all keys, and its result depends on when its input arrived")
)

// Scope is what a recomputation by some output columns of a view involves. It follows the columns down the plan. An operator that has them in
// its key is *selected*. Where they cannot be followed, rows are filtered, and the operators below are computed again for all keys.
type Scope struct {
	Selection
	Columns []int // of the output, one for each value
	Scans   []Scan
	// Whole is set if some operator with state is computed again for all keys.
	Whole bool

	plan    *plan.Plan
	readers map[*node]int
	shared  map[sharedVisit]bool
	err     error
}

type sharedVisit struct {
	n     *node
	whole bool
}

// Scan describes which rows of a scan the selected keys depend on.
type Scan struct {
	*plan.Scan
	// Times lists the values that bound a time column of those rows.
	Times []TimeBound
	// Counter is the index in Operators of a grouping that has counted exactly those rows, or -1.
	Counter int

	chain  []*node     // the linear operators down to the scan; nil if its rows do not determine the values
	values []plan.Expr // over the first of them
}

// TimeBound says that a value is at most a column plus Slack microseconds.
type TimeBound struct {
	Value  int
	Column string
	Slack  int64
}

// pathBound is a TimeBound on its way down, with an expression over the output of a node.
type pathBound struct {
	TimeBound
	expr plan.Expr
}

// scopePath is what is known of a node from the path that has led to it.
type scopePath struct {
	values  []plan.Expr // over the node's output, unless stopped
	stopped bool        // the rows are filtered above the node
	whole   bool        // an operator above needs all rows
	bounds  []pathBound
	Scan    // as far as it is known
}

// NewScope returns the scope for some output columns. The caller completes its Selection with SetWhere or Hashes.
func NewScope(p *plan.Plan, columns []int) (*Scope, error) {
	s := &Scope{Columns: columns, plan: p, readers: map[*node]int{}, shared: map[sharedVisit]bool{}}
	nodes, w := nodesOf(p), scopePath{Scan: Scan{Counter: -1}}
	for _, n := range nodes {
		for _, in := range n.inputs {
			s.readers[in]++
		}
	}
	for i, c := range columns {
		s.Rows = append(s.Rows, columnExpr(c, p.Output[c].Type))
		w.bounds = append(w.bounds, pathBound{TimeBound{Value: i}, s.Rows[i]})
	}
	w.values = s.Rows
	s.descend(nodes[len(nodes)-1], nil, 0, w)
	return s, s.err
}

// SetWhere selects by a condition over the output, which reads only Columns. It reports whether the condition can be applied to stored keys.
func (s *Scope) SetWhere(condition plan.Expr) bool {
	exprs, ok := renumber([]plan.Expr{condition}, func(col int) (int, bool) { return slices.Index(s.Columns, col), slices.Contains(s.Columns, col) })
	if ok {
		s.Where = &exprs[0]
	}
	return ok && respectsEquality(s.Where)
}

// OmitsKeylessGroup reports whether the condition rejects the row of a selected grouping without keys. Such a recomputation must not run: the
// grouping would emit its row for empty input, in addition to the one that is kept.
func (s *Scope) OmitsKeylessGroup() (bool, error) {
	for _, o := range s.Operators {
		if a := s.plan.Stages[o.Stage].Ops[o.Op].Aggregate; a == nil || len(a.Keys) > 0 {
			continue
		}
		c, err := s.newRowSelector(o.Values)
		if err != nil {
			return false, err
		}
		if picked, err := c.selected(&record.Delta{N: 1}); err != nil || !picked[0] {
			return err == nil, err
		}
	}
	return false, nil
}

// KeyColumns returns the output columns that are columns of an operator's key.
func KeyColumns(p *plan.Plan, stage, op int) (columns []int) {
	for c := range p.Output {
		if s, err := NewScope(p, []int{c}); err == nil && slices.ContainsFunc(s.Operators, func(o Selected) bool {
			return o.Stage == stage && o.Op == op && o.Values[0].Kind == plan.ExprCol
		}) {
			columns = append(columns, c)
		}
	}
	return columns
}

// AddKey also selects the key of an operator that has a hash of operator.Key. It reports whether the values determine that key.
func (s *Scope) AddKey(stage, op int, hash uint64) bool {
	at := slices.IndexFunc(s.Operators, func(o Selected) bool { return o.Stage == stage && o.Op == op })
	if at < 0 {
		return false
	}
	layout, _, _ := layoutOf(s.plan.Stages[stage].Ops, op)
	var hashed []int
	for col := range layout.Keys[0] {
		hashed = append(hashed, slices.IndexFunc(s.Operators[at].Values, func(e plan.Expr) bool { return e.Kind == plan.ExprCol && e.Col == col }))
	}
	if slices.Contains(hashed, -1) || s.Hashes != nil && !slices.Equal(hashed, s.Hashed) {
		return false
	}
	if s.Hashed = hashed; s.Hashes == nil {
		s.Hashes = map[uint64]int64{}
	}
	s.Hashes[hash] = 0
	return true
}

// descend visits a node, which is an input of a reader.
func (s *Scope) descend(n, reader *node, input int, w scopePath) {
	var below [][]plan.Expr // by input; nil for one that is not filtered
	selected := false
	if !w.stopped {
		if w.chain == nil {
			w.chain, w.Scan.values = []*node{}, w.values
		}
		if below, selected, w.stopped = s.pass(n, w.values); w.stopped {
			s.stop(n, reader, input, w.values)
		}
	}
	s.note(n, &w, selected)
	if visit := (sharedVisit{n, w.whole}); s.readers[n] > 1 {
		if s.shared[visit] {
			return
		}
		s.shared[visit], w.bounds, w.Counter, w.chain = true, nil, -1, nil
	}
	if scan := n.op.Scan; scan != nil {
		s.addScan(scan, w)
	}
	for i, in := range n.inputs {
		next := w
		if next.bounds = boundsBelow(n, i, w.bounds); !w.stopped {
			next.values = below[i]
		}
		if isLookup(n.op) && i == 1 && !selected {
			next.stopped, next.bounds = true, nil
		}
		s.descend(in, n, i, next)
	}
}

// pass returns the values over each input of a node, and whether the node is selected. stop is set if they cannot be followed further.
func (s *Scope) pass(n *node, values []plan.Expr) (below [][]plan.Expr, selected, stop bool) {
	first := func(col int) (int, bool) {
		input, column, ok := n.origin(col)
		return column, ok && input == 0
	}
	ok := true
	switch {
	case s.readers[n] > 1:
		return nil, false, true
	case n.op.Kind == plan.OpScan, n.op.Kind == plan.OpInput:
		s.Filters = append(s.Filters, Filter{n.stage, n.index, 0, values})
	case n.op.Kind == plan.OpUnion:
	case n.op.Kind == plan.OpProject:
		values, ok = inline(values, n.op.Project.Exprs)
	case !n.hasState() && !n.isDedup():
		values, ok = renumber(values, first)
	default:
		if below = s.selectKeys(n, values); below != nil {
			return below, true, false
		}
		values, ok = renumber(values, first)
		ok = ok && isLookup(n.op)
	}
	return slices.Repeat([][]plan.Expr{values}, len(n.inputs)), false, !ok
}

// selectKeys adds an operator to the selection if the values are computed from its key, and returns them over each input.
func (s *Scope) selectKeys(n *node, values []plan.Expr) (below [][]plan.Expr) {
	layout, _, ok := layoutOf(s.plan.Stages[n.stage].Ops, n.index)
	if !ok || n.op.Join != nil && n.op.Join.Kind == plan.JoinNotIn { // a NULL key affects all others
		return nil
	}
	ofKey, ok := renumber(values, func(col int) (int, bool) {
		input, column, ok := n.origin(col)
		at := slices.Index(layout.Keys[input], column)
		return at, ok && at >= 0
	})
	if !ok || slices.ContainsFunc(ofKey, func(e plan.Expr) bool { return !respectsEquality(&e) }) {
		return nil
	}
	s.Operators = append(s.Operators, Selected{Stage: n.stage, Op: n.index, Values: ofKey})
	for _, keys := range layout.Keys {
		ofInput, _ := renumber(ofKey, func(at int) (int, bool) { return keys[at], true })
		below = append(below, ofInput)
	}
	return below
}

// stop filters the output of a node for one of its readers.
func (s *Scope) stop(n, reader *node, input int, values []plan.Expr) {
	isJoin := isHashJoin(n.op) || n.op.TemporalJoin != nil || n.op.AsOfJoin != nil
	switch {
	case reader == nil, len(s.Operators) == 0 && n.hasState() && !isJoin && len(n.inputs) > 0: // nothing would be spared
		s.err = ErrNotKeys
	case reader.op.Kind != plan.OpInput: // which has a filter already
		s.Filters = append(s.Filters, Filter{reader.stage, reader.index, input, values})
	}
}

// note adds a node to the path.
func (s *Scope) note(n *node, w *scopePath, selected bool) {
	switch a := n.op.Aggregate; {
	case n.isDedup(): // only its final phase counts the rows
		w.chain = nil
	case selected:
		if w.chain, w.Counter = nil, -1; a != nil && a.AppendOnly && aggregate.HasAllGroups(a) && !n.op.HasTTL() {
			w.Counter = len(s.Operators) - 1
		}
	case isLookup(n.op):
		w.chain, w.Counter = nil, -1
	case n.hasState():
		w.chain, w.Counter, w.bounds, w.whole = nil, -1, nil, true
		if s.Whole = s.Whole || len(n.inputs) > 0; n.op.DependsOnHistory() && s.err == nil {
			s.err = ErrOnHistory
		}
	case a != nil:
		w.chain = nil
	case w.chain != nil && n.op.Kind != plan.OpInput && n.op.Kind != plan.OpUnion:
		w.chain = append(slices.Clip(w.chain), n)
	}
}

func (s *Scope) addScan(scan *plan.Scan, w scopePath) {
	if slices.Contains(scan.Columns, plan.ColWatermark) {
		if w.Counter = -1; w.whole && s.err == nil { // the late rows of all keys would be added
			s.err = ErrOnHistory
		}
	}
	for _, f := range w.bounds {
		for f.expr.Kind == plan.ExprCall && (f.expr.Func == "date_trunc" || f.expr.Func == "date_bin") && f.expr.Args[1].Type == f.expr.Type {
			f.expr = f.expr.Args[1]
		}
		if f.expr.Kind == plan.ExprCol && f.expr.Type.IsInstant() {
			w.Times = append(w.Times, TimeBound{f.Value, scan.Columns[f.expr.Col], f.Slack})
		}
	}
	w.Scan.Scan = scan
	s.Scans = append(s.Scans, w.Scan)
}

// boundsBelow returns the bounds that hold for an input of a node.
func boundsBelow(n *node, input int, bounds []pathBound) (out []pathBound) {
	for _, f := range bounds {
		exprs, ok := []plan.Expr{f.expr}, true
		switch time, size := windowOf(n.op); {
		case n.op.Kind == plan.OpUnion:
		case n.op.Kind == plan.OpProject:
			exprs, ok = inline(exprs, n.op.Project.Exprs)
		case size > 0 && f.expr.Kind == plan.ExprCol && f.expr.Col >= len(n.op.Schema)-2:
			if exprs[0].Col = time; f.expr.Col == len(n.op.Schema)-1 {
				f.Slack += size
			}
		default:
			exprs, ok = renumber(exprs, func(col int) (int, bool) {
				from, column, ok := n.origin(col)
				return column, ok && from == input
			})
		}
		if ok {
			out = append(out, pathBound{f.TimeBound, exprs[0]})
		}
	}
	return out
}

// windowOf returns the time column and the size of the windows that an operator appends. The size is 0 if it appends none.
func windowOf(op *plan.Op) (time int, size int64) {
	switch {
	case op.Tumble != nil:
		return op.Tumble.Time, op.Tumble.Size
	case op.Hop != nil && !op.Hop.Pane:
		return op.Hop.Time, op.Hop.Size
	}
	return 0, 0
}

// Steps returns the steps of a replacement that has the same plan, keeps the other keys, and backfills the selected ones.
func (s *Scope) Steps() Steps {
	steps := make(Steps, len(s.plan.Stages))
	for i := range steps {
		steps[i].Recomputes = true
	}
	for _, o := range s.Operators {
		steps[o.Stage].Kept = append(steps[o.Stage].Kept, Kept{Op: o.Op, FromStage: o.Stage, FromOp: o.Op})
	}
	steps[len(steps)-1].Output = sameRows(s.plan)
	return steps
}

// MayPatch reports whether a running view can exchange the state and the rows of the selected keys within a tick; see Selection.Patch.
func (s *Scope) MayPatch() bool {
	return !s.plan.IsAppendOnly() && s.plan.Retention == 0 && !slices.ContainsFunc(s.Operators, func(o Selected) bool {
		ops := s.plan.Stages[o.Stage].Ops
		if ops[o.Op].Kind == plan.OpEmitFinal { // the rows that it releases afterwards must not meet another selected operator
			return slices.ContainsFunc(s.Operators, func(above Selected) bool { return above.Stage > o.Stage || above.Stage == o.Stage && above.Op > o.Op }) ||
				o.Stage != len(s.plan.Stages)-1
		}
		layout, _, _ := layoutOf(ops, o.Op)
		for _, space := range layout.Spaces {
			if space.Content != opstate.Keyed {
				return true
			}
		}
		return o.Counted
	})
}

// Query returns an ad hoc plan that computes the values from the rows of a scan, which the caller may narrow. It returns nil if the rows alone do
// not determine the values. No row is late for it.
func (c *Scan) Query() (*plan.Plan, *plan.Scan) {
	if c.chain == nil {
		return nil, nil
	}
	var ops []plan.Op
	for _, n := range slices.Backward(c.chain) {
		op := *n.op
		if op.Scan == nil {
			op.Inputs = []int{len(ops) - 1}
		}
		if t := op.Tumble; t != nil {
			op.Tumble = &plan.Tumble{Time: t.Time, Watermark: -1, Size: t.Size, Offset: t.Offset}
		}
		if op.Hop != nil {
			op.Hop = new(*op.Hop)
			op.Hop.Watermark = -1
		}
		if op.DropLate != nil {
			op.DropLate = new(*op.DropLate)
			op.DropLate.Watermark = -1
		}
		ops = append(ops, op)
	}
	ops[0].Scan = new(*ops[0].Scan)
	ops = append(ops, projection(len(ops)-1, c.values))
	values := ops[len(ops)-1].Schema
	return &plan.Plan{Version: plan.AdHocVersion, Output: values, Stages: []plan.Stage{
		{Ops: ops, Exchange: &plan.Exchange{Gather: true}},
		{Ops: []plan.Op{{Kind: plan.OpInput, Input: &plan.Input{}, Schema: values}}},
	}}, ops[0].Scan
}
