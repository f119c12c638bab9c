package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// Parts of a statement that compute the same are computed once: groupings, DISTINCT and set operations whose trees are
// equal but for the numbers of their columns, after predicates have moved down (so parts under different conditions differ).
// It is done for one statement alone; two views share what a third one, which both read, computes.

// sharing finds equal parts of a statement.
type sharing struct {
	a     *rewriter
	parts []*sharedPart
}

// sharedPart is a tree that was seen, and where.
type sharedPart struct {
	at   *tree.Rel // whose input it is
	in   int
	rel  *tree.Rel
	size int
	def  *tree.SharedDef // once there is another one
}

// maxShareable bounds the trees that are compared with each other.
const maxShareable = 200

// share makes equal parts uses of one definition.
func (a *rewriter) share(q *tree.Query) {
	s := &sharing{a: a}
	for _, d := range slices.Clone(a.Shared) {
		s.visit(d.Rel)
	}
	s.visit(q.Rel)
	for _, p := range s.parts {
		if p.def != nil {
			a.Note("common subplans are computed once: %s", partText(a, p.rel))
		}
	}
}

// partText says what is computed once.
func partText(a *rewriter, r *tree.Rel) string {
	switch r.Kind {
	case tree.RelAggregate:
		out := ""
		for i, g := range r.Agg.Aggs {
			if i > 0 {
				out += ", "
			}
			out += g.Name
		}
		for i, k := range r.Agg.Keys {
			out += map[bool]string{true: " by ", false: ", "}[i == 0] + a.Cols.Of(k).Name
		}
		return out
	case tree.RelDistinct:
		return "DISTINCT"
	}
	return string(r.Branches.Kind)
}

// visit looks at the inputs of r, the larger trees first.
func (s *sharing) visit(r *tree.Rel) {
	for i, in := range r.In {
		if k := in.Kind; k != tree.RelAggregate && k != tree.RelDistinct && k != tree.RelSetOp {
			s.visit(in)
			continue
		}
		p := &sharedPart{at: r, in: i, rel: in, size: countRels(in)}
		if !s.replaced(p) {
			if len(s.parts) < maxShareable {
				s.parts = append(s.parts, p)
			}
			s.visit(in)
		}
	}
}

// countRels returns how many relations a tree has.
func countRels(r *tree.Rel) int {
	n := 1
	for _, in := range r.In {
		n += countRels(in)
	}
	return n
}

// replaced makes p a use of an equal part that was seen before, if there is one.
func (s *sharing) replaced(p *sharedPart) bool {
	for _, first := range s.parts {
		if first.size != p.size {
			continue
		}
		m := matching{}
		if !m.rels(first.rel, p.rel) {
			continue
		}
		if first.def == nil {
			first.def = &tree.SharedDef{Rel: first.rel, Cols: tree.Unique(first.rel.Outs()), Need: map[int]bool{}, Uses: 1}
			first.at.In[first.in] = &tree.Rel{Kind: tree.RelShared, Shared: &tree.SharedRel{Def: first.def, Cols: first.def.Cols}}
			s.a.Shared = append(s.a.Shared, first.def)
		}
		first.def.Uses++
		use := &tree.SharedRel{Def: first.def}
		for _, id := range first.def.Cols {
			use.Cols = append(use.Cols, m[id])
		}
		p.at.In[p.in] = &tree.Rel{Kind: tree.RelShared, Shared: use}
		return true
	}
	return false
}

// matching is columns of one tree and what they are in another one that computes the same.
type matching map[int]int

// bind notes columns that both trees make.
func (m matching) bind(x, y []int) bool {
	if len(x) != len(y) {
		return false
	}
	for i := range x {
		m[x[i]] = y[i]
	}
	return true
}

// ids tells whether x and y are the same columns.
func (m matching) ids(x, y []int) bool {
	return slices.EqualFunc(x, y, func(i, j int) bool { return i == j && i == 0 || m[i] == j })
}

func (m matching) order(x, y []tree.SortColumn) bool {
	return slices.EqualFunc(x, y, func(i, j tree.SortColumn) bool {
		return m[i.ID] == j.ID && i.Desc == j.Desc && i.NullsFirst == j.NullsFirst
	})
}

func (m matching) node(x, y *tree.Node) bool {
	if x == nil || y == nil {
		return x == y
	}
	if x.Kind != y.Kind || x.Type != y.Type || x.Func != y.Func || !tree.SameValue(x.Value, y.Value) || len(x.Args) != len(y.Args) || x.Kind != plan.ExprCol && x.Col != y.Col {
		return false
	}
	if x.Kind == plan.ExprCol {
		return m[x.Col] == y.Col
	}
	return slices.EqualFunc(x.Args, y.Args, m.node)
}

// rels tells whether x and y compute the same.
func (m matching) rels(x, y *tree.Rel) bool {
	if x.Kind != y.Kind || len(x.In) != len(y.In) || len(x.Preds) != len(y.Preds) || len(x.Items) != len(y.Items) {
		return false
	}
	for i := range x.In {
		if !m.rels(x.In[i], y.In[i]) {
			return false
		}
	}
	if !slices.EqualFunc(x.Preds, y.Preds, m.node) {
		return false
	}
	for i := range x.Items {
		if !m.node(x.Items[i].Node, y.Items[i].Node) {
			return false
		}
		m[x.Items[i].ID] = y.Items[i].ID
	}
	switch x.Kind {
	case tree.RelScan:
		s, t := x.Scan, y.Scan
		return s.Kind == t.Kind && s.Object.ID == t.Object.ID && s.Object.Name == t.Object.Name && s.AsOf == t.AsOf && s.Drop == t.Drop && m.bind(append(slices.Clone(s.Cols), s.Mark), append(slices.Clone(t.Cols), t.Mark))
	case tree.RelFilter, tree.RelExtend:
		return true
	case tree.RelWindow:
		return m.windows(x.Window, y.Window)
	case tree.RelAggregate:
		return m.aggregates(x.Agg, y.Agg)
	case tree.RelJoin:
		return x.Join == y.Join
	case tree.RelUnion, tree.RelSetOp:
		b, c := x.Branches, y.Branches
		return b.Kind == c.Kind && b.All == c.All && slices.EqualFunc(b.From, c.From, m.ids) && m.bind(b.Cols, c.Cols)
	case tree.RelDistinct:
		return m.ids(x.Cols, y.Cols)
	case tree.RelTopN:
		t, u := x.Top, y.Top
		return t.Func == u.Func && t.Limit == u.Limit && t.Offset == u.Offset && (t.Place == 0) == (u.Place == 0) && m.ids(t.Keys, u.Keys) && m.order(t.Order, u.Order) && m.bind([]int{t.Place}, []int{u.Place})
	case tree.RelShared:
		return x.Shared.Def == y.Shared.Def && m.bind(x.Shared.Cols, y.Shared.Cols)
	}
	return false // the others aren't looked at
}

func (m matching) windows(w, v *tree.WindowRel) bool {
	return w.Kind == v.Kind && w.Size == v.Size && w.Slide == v.Slide && w.Offset == v.Offset && m.ids([]int{w.Time, w.Mark}, []int{v.Time, v.Mark}) &&
		m.ids(w.Keys, v.Keys) && m.bind([]int{w.Start, w.End}, []int{v.Start, v.End})
}

func (m matching) aggregates(x, y *tree.AggregateRel) bool {
	if x.Global != y.Global || x.Lasting != y.Lasting || len(x.Aggs) != len(y.Aggs) || !m.ids(x.Keys, y.Keys) {
		return false
	}
	for i, g := range x.Aggs {
		h := y.Aggs[i]
		if g.Func != h.Func || g.Type != h.Type || g.Distinct != h.Distinct || !m.node(g.Arg, h.Arg) || !m.node(g.Filter, h.Filter) || !slices.EqualFunc(g.More, h.More, m.node) ||
			!slices.EqualFunc(g.Consts, h.Consts, tree.SameValue) ||
			!slices.EqualFunc(g.Order, h.Order, func(a, b tree.OrderNode) bool {
				return m.node(a.Node, b.Node) && a.Desc == b.Desc && a.NullsFirst == b.NullsFirst
			}) {
			return false
		}
		m[g.ID] = h.ID
	}
	return true
}
