package lineage

import (
	"bytes"
	"errors"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/tree"
)

// plan plans a copy of a query over parts of the view's tree, because the planner changes what it is given.
func (v *view) plan(q *tree.Query) (*plan.Plan, error) {
	c := *q
	c.Rel = inlineShared(&v.a.Analysis, q.Rel)
	return planner.Select(&v.a.Analysis, &c)
}

// inlineShared returns a copy of a tree, and makes its shared queries those of a. A shared query with one use is replaced by its tree, so that
// conditions can move into it.
func inlineShared(a *tree.Analysis, root *tree.Rel) *tree.Rel {
	uses := map[*tree.SharedDef]int{}
	var count func(*tree.Rel)
	count = func(r *tree.Rel) {
		if r.Kind == tree.RelShared {
			if uses[r.Shared.Def]++; uses[r.Shared.Def] == 1 {
				count(r.Shared.Def.Rel)
			}
		}
		for _, in := range r.In {
			count(in)
		}
	}
	count(root)
	a.Shared = nil
	copies := map[*tree.SharedDef]*tree.SharedDef{}
	var replace func(*tree.Rel) *tree.Rel
	replace = func(r *tree.Rel) *tree.Rel {
		for i, in := range r.In {
			r.In[i] = replace(in)
		}
		if r.Kind != tree.RelShared {
			return r
		}
		def, cols := r.Shared.Def, r.Shared.Cols
		if uses[def] == 1 {
			var renamed []tree.Item
			for i, id := range cols {
				if id != def.Cols[i] {
					renamed = append(renamed, tree.Item{ID: id, Node: a.ColumnNode(def.Cols[i], 0)})
				}
			}
			return tree.Extend(replace(def.Rel.Copied()), renamed...)
		}
		if copies[def] == nil {
			rel := replace(def.Rel.Copied())
			copies[def] = &tree.SharedDef{Name: def.Name, Rel: rel, Cols: def.Cols, Uses: uses[def], Outer: def.Outer, Need: def.Need, Size: def.Size}
			a.Shared = append(a.Shared, copies[def])
		}
		r.Shared = &tree.SharedRel{Def: copies[def], Cols: cols}
		return r
	}
	return replace(root.Copied())
}

func queryOf(r *tree.Rel, ids []int) *tree.Query {
	q := &tree.Query{Rel: r, Limit: -1}
	for _, id := range ids {
		q.Outs = append(q.Outs, tree.Output{Name: "c", ID: id})
	}
	return q
}

// distinctQuery returns the query for the distinct values of some columns of r. Without columns, it has a row if r has any.
func distinctQuery(a *bind.Analyzer, r *tree.Rel, ids []int) *tree.Query {
	if len(ids) == 0 {
		ids = []int{a.NewColumn("exists", record.Boolean)}
		r = tree.Extend(r, tree.Item{ID: ids[0], Node: tree.Boolean(true, 0)})
	}
	return queryOf(&tree.Rel{Kind: tree.RelDistinct, In: []*tree.Rel{r}, Cols: tree.Unique(ids)}, ids)
}

func distinctPlan(a *bind.Analyzer, r *tree.Rel, ids []int) (*plan.Plan, error) {
	return planner.Select(&a.Analysis, distinctQuery(a, r, ids))
}

// errEnough ends a query whose remaining rows are not needed.
var errEnough = errors.New("the trace has enough rows")

// run runs a plan until emit returns errEnough.
func (s *Statement) run(p *plan.Plan, emit func(*record.Delta) error) error {
	if s.queries++; s.queries > maxQueries {
		return errTooMuch("TRACE needs more than %d queries for %q; trace the views that it reads one by one", maxQueries, s.target.obj.Name)
	}
	if err := s.cluster.Query(p, emit); !errors.Is(err, errEnough) {
		return err
	}
	return nil
}

// collect returns the first width columns of a plan's rows. cut reports that it has more than one step may pass on.
func (s *Statement) collect(p *plan.Plan, width int) (rows []row, cut bool, err error) {
	size := 0
	err = s.run(p, func(d *record.Delta) error {
		for i := range d.N {
			if cut = len(rows) == maxRows || size > maxRowBytes; cut {
				return errEnough
			}
			r := make(row, width)
			for c := range r {
				r[c] = d.Cols[c].Value(i)
				r[c].Type, r[c].Bytes = d.Cols[c].Type, bytes.Clone(r[c].Bytes)
				size += len(r[c].Bytes)
			}
			rows = append(rows, r)
		}
		return nil
	})
	return rows, cut, err
}

// collectAll is collect for rows that the trace continues with. If they are too many, only a statement with LIMIT goes on.
func (s *Statement) collectAll(p *plan.Plan, width int, of *view) ([]row, error) {
	rows, cut, err := s.collect(p, width)
	switch {
	case err != nil || !cut:
	case s.limit < 0 || s.origin != nil:
		err = errTooMuch("TRACE would follow more than %d rows or %d MiB through one step of %q; select fewer rows", maxRows, maxRowBytes>>20, of.obj.Name)
	default:
		s.warn("the result is incomplete: only %d rows were followed through one step of %q", len(rows), of.obj.Name)
	}
	return rows, err
}

// distinct returns the distinct values of some columns of r.
func (v *view) distinct(r *tree.Rel, ids []int) ([]row, error) {
	p, err := v.plan(distinctQuery(v.a, r, ids))
	if err != nil {
		return nil, err
	}
	return v.s.collectAll(p, len(ids), v)
}
