package lineage

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// view is the query of a materialized view or alert, as a tree that ad hoc plans can run. The tree is not changed after bindView: plans are made
// from copies of its parts.
type view struct {
	s      *Statement
	obj    *sql.Object
	def    *syntax.CreateView
	a      *bind.Analyzer
	root   *tree.Rel
	outs   []int // the columns of root that are the view's
	inputs bind.Inputs

	stored     *tree.Rel // scans the view's own rows
	storedCols []int

	// added has the operators that stand for an option of the view, and the step that TRACE ... TO reports for each.
	added   map[*tree.Rel]string
	ttl     map[*tree.Node]bool // the conditions that state_ttl adds to joins
	bounds  map[*tree.MatchRel][2]int
	surplus string // why every trace of the view is a superset; empty if it is not
	chooses bool   // it may break ties otherwise than the view; see fixTies
	current bool   // a temporal join reads the current rows instead of those at each record's arrival
}

// bindView returns the tree of a view, and binds those of the views below it.
func (s *Statement) bindView(obj *sql.Object) (*view, error) {
	if v := s.views[obj.ID]; v != nil {
		return v, nil
	}
	// The text of a reader does not see the columns that this view has gained since, but the view's own query has them.
	if whole, ok := s.catalog.Lookup(obj.Name); ok && whole.ID == obj.ID {
		obj = whole
	}
	a := bind.NewAnalyzer(s.st.Src, s.catalog, nil)
	v := &view{s: s, obj: obj, a: a, inputs: a.Trace(s.asOf), added: map[*tree.Rel]string{}, ttl: map[*tree.Node]bool{}, bounds: map[*tree.MatchRel][2]int{}}
	var err error
	if v.stored, v.storedCols, err = a.ScanAll(obj); err != nil {
		return nil, err
	}
	q, def, err := a.ViewQuery(obj)
	if err == nil {
		v.def = def
		err = v.prepare(q)
	}
	if fault.KindOf(err) == fault.Denied {
		return nil, err
	}
	if err != nil {
		return nil, bind.ViewError(s.st.Src, s.st.Relation().NameAt, obj.Name, err)
	}
	s.views[obj.ID] = v
	v.each(v.root, func(r *tree.Rel) {
		if in := v.inputs.Of(r); in != nil && isView(in.Object) && err == nil {
			_, err = s.bindView(in.Object)
		}
	})
	return v, err
}

// prepare rewrites the query as the view's plan does, so that the same rows are late, and replaces what only a view can run.
func (v *view) prepare(q *tree.Query) error {
	a := v.a
	if v.obj.Kind == syntax.ObjectAlert {
		v.asInstances(q)
	}
	a.View = tree.ViewOptions{StateTTL: v.def.StateTTL, Retention: v.def.Retention, Final: v.def.EmitFinal}
	a.View.FinalOver = a.FinalOver(q)
	if err := planner.Rewrite(&a.Analysis, q); err != nil {
		return err
	}
	a.View = tree.ViewOptions{}
	v.root, v.outs = inlineShared(&a.Analysis, q.Rel), q.IDs()
	v.replaceTTL()
	v.each(v.root, func(r *tree.Rel) {
		switch {
		case r.Kind == tree.RelTemporal && !r.Temporal.ByTime:
			v.current = true
			if r.Kind, r.Join = tree.RelJoin, plan.JoinInner; r.Temporal.Outer {
				r.Join = plan.JoinLeft
			}
		case r.Kind == tree.RelExtend:
			v.nameColumns(r.Items)
		case r.Kind == tree.RelOver:
			r.Over.Final = false
		case r.Kind == tree.RelMatch:
			v.addBounds(r.Match)
		}
	})
	whole, err := v.plan(&tree.Query{Rel: v.root, Outs: q.Outs, Limit: -1})
	if err != nil {
		return err
	}
	v.fixTies()
	stored, err := v.plan(queryOf(v.stored, v.storedCols))
	v.s.Plans = append(v.s.Plans, whole, stored)
	return err
}

// asInstances makes the query of an alert return the row of each instance.
func (v *view) asInstances(q *tree.Query) {
	at := &q.Rel
	for (*at).Kind == tree.RelExtend {
		at = &(*at).In[0]
	}
	// With the option until, an instance outlasts the condition that has started it.
	if stages := v.obj.Plan.Stages; (*at).Kind == tree.RelFilter && slices.ContainsFunc(stages[len(stages)-1].Ops, func(op plan.Op) bool { return op.Alert != nil && op.Alert.On != 0 }) {
		_, stays := tree.Split((*at).Preds, func(n *tree.Node) bool {
			return !tree.UsesNow(n) && (n.Func != "eq" || n.Args[0].Kind == plan.ExprConst || n.Args[1].Kind == plan.ExprConst)
		})
		*at = tree.Filter((*at).In[0], stays...)
	}
	// Earlier windows or records can have the same values as the newest, which is the instance.
	for _, isTime := range []func(*tree.ColumnInfo) bool{
		func(c *tree.ColumnInfo) bool { return c.Window != nil },
		func(c *tree.ColumnInfo) bool { return c.Timed },
		func(c *tree.ColumnInfo) bool { return c.Name == plan.ColTime },
	} {
		outs := q.Rel.Outs()
		if i := slices.IndexFunc(outs, func(id int) bool { return isTime(v.a.Cols.Of(id)) }); i >= 0 {
			top := &tree.TopRel{Func: plan.RankRowNumber, Keys: tree.Unique(q.IDs()), Order: []tree.SortColumn{{ID: outs[i], Desc: true}}, Limit: 1}
			q.Rel = &tree.Rel{Kind: tree.RelTopN, In: []*tree.Rel{q.Rel}, Top: top}
			return
		}
	}
}

// nameColumns names the computed columns without a name after their expressions, for the details of TRACE ... TO.
func (v *view) nameColumns(items []tree.Item) {
	for _, it := range items {
		if name := v.a.Cols.Of(it.ID).Name; name == "" || name == "?column?" {
			v.a.Cols.Of(it.ID).Name = v.a.Text(it.Node)
		}
	}
}

// addBounds gives a pattern two more columns, with the times of the first and the last row of each match.
func (v *view) addBounds(m *tree.MatchRel) {
	var ids [2]int
	time := m.Order[0].ID
	for i, kind := range []plan.RefKind{plan.RefFirst, plan.RefLast} {
		t := v.a.Cols.Of(time).Type
		ids[i] = v.a.NewColumn(string(kind), t)
		m.Refs = append(m.Refs, &tree.MatchRef{ID: ids[i], From: time, MatchRef: plan.MatchRef{Kind: kind, Type: t, Variables: plan.AllVariables}})
	}
	v.bounds[m] = ids
}

// withholds reports whether the view's query can have rows that the view does not have yet.
func (v *view) withholds() bool {
	waits := v.def.EmitFinal || v.obj.Kind == syntax.ObjectAlert
	v.each(v.root, func(r *tree.Rel) { waits = waits || r.Kind == tree.RelMatch || r.Kind == tree.RelTemporal })
	return waits
}

// identity returns the positions of the columns that tell the view's rows apart. An alert's labels do not suffice, because several rows of its
// query can have them.
func (v *view) identity() []int {
	if len(v.obj.Key) > 0 && v.obj.Kind != syntax.ObjectAlert {
		return v.obj.Key
	}
	if g := groupingOf(v.root); g != nil && g.Global {
		return nil
	}
	out := make([]int, len(v.outs))
	for i := range out {
		out[i] = i
	}
	return out
}

// groupingOf returns the grouping whose rows r filters and extends, or nil.
func groupingOf(r *tree.Rel) *tree.AggregateRel {
	for r.Kind == tree.RelExtend || r.Kind == tree.RelFilter {
		r = r.In[0]
	}
	return r.Agg
}

// scanIdentity returns the columns that tell the rows of an input apart.
func (v *view) scanIdentity(r *tree.Rel) []int {
	scan, obj := r.Scan, v.inputs.Of(r).Object
	switch {
	case scan.Kind == plan.ScanStream:
		ids := hiddenColumns(scan, plan.Arrival...)
		if !hasPositions(obj) {
			ids = tree.Unique(slices.Concat(ids, scan.Cols[:len(obj.Columns)]))
		}
		return ids
	case len(obj.Key) > 0 && obj.Kind != syntax.ObjectAlert:
		return pick(scan.Cols, obj.Key)
	case obj.Kind == syntax.ObjectAlert:
		return scan.Cols[:len(obj.Columns)-len(plan.AlertColumns)]
	}
	return scan.Cols[:len(obj.Columns)]
}

// hasPositions reports whether a relation is a stream none of whose declared columns hides one of plan.Arrival.
func hasPositions(obj *sql.Object) bool {
	return obj.Kind == syntax.ObjectStream && !slices.ContainsFunc(plan.Arrival, func(name string) bool { return obj.Columns.Index(name) >= 0 })
}

// hiddenColumns returns the numbers of a stream's hidden columns. A declared column of the same name takes the place of one.
func hiddenColumns(scan *tree.ScanRel, names ...string) (ids []int) {
	for _, name := range names {
		ids = append(ids, scan.Cols[slices.Index(scan.Names, name)])
	}
	return ids
}

func pick[T any](list []T, positions []int) []T {
	out := make([]T, len(positions))
	for i, at := range positions {
		out[i] = list[at]
	}
	return out
}

// each visits the operators of a tree, and once those of each shared query in it.
func (v *view) each(root *tree.Rel, visit func(*tree.Rel)) {
	seen := map[*tree.SharedDef]bool{}
	var walk func(*tree.Rel)
	walk = func(r *tree.Rel) {
		if r.Kind == tree.RelShared && !seen[r.Shared.Def] {
			seen[r.Shared.Def] = true
			walk(r.Shared.Def.Rel)
		}
		for _, in := range r.In {
			walk(in)
		}
		visit(r)
	}
	walk(root)
}

// hasInput reports whether a trace has anything to return below r.
func (v *view) hasInput(r *tree.Rel) bool {
	switch {
	case v.inputs.Of(r) != nil:
		return true
	case r.Kind == tree.RelShared:
		// The other uses of an outer query only supply the arguments of its subqueries, and would add all its rows with equal arguments.
		use := r.Shared
		return (!use.Def.Outer || len(use.Cols) > 0 && use.Cols[0] == use.Def.Cols[0]) && v.hasInput(use.Def.Rel)
	}
	return slices.ContainsFunc(r.In, v.hasInput)
}

func (v *view) column(id int) *tree.Node { return v.a.ColumnNode(id, 0) }

func compare(fn string, x, y *tree.Node) *tree.Node { return tree.Call(fn, record.Boolean, 0, x, y) }
