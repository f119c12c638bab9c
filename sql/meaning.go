package sql

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
)

// Meaning returns the encoded plan of a view's text with a catalog. If it does not depend on a column, the view does not read that column.
func Meaning(view *Object, c Catalog) ([]byte, error) {
	p, _, err := Replan(view, c)
	if err != nil {
		return nil, err
	}
	return plan.Marshal(p)
}

// Replan plans the stored text of a view or alert again, and returns the IDs of the objects that it uses. Names keep the meaning that they had
// when the view was created.
func Replan(view *Object, c Catalog) (p *plan.Plan, dependsOn []uint64, err error) {
	statements, err := parser.Parse(view.Text)
	if err != nil {
		return nil, nil, err
	}
	c = view.namesThen(c)
	switch st := statements[0].(type) {
	case *syntax.CreateView:
		view.pinned(st.Src)
		return planView(st, c, view.Columns)
	case *syntax.CreateAlert:
		view.pinned(st.Src)
		return PlanAlert(st, c)
	case *syntax.CreatePlainView:
		a := newAnalyzer(view.pinned(st.Src), c, nil)
		q, err := a.query(st.Query, &env{})
		if err != nil {
			return nil, nil, err
		}
		p, err = planner.Select(&a.Analysis, q)
		return p, a.used, err
	}
	return nil, nil, fault.New(fault.Corrupted, "the stored definition of view %q is not a CREATE VIEW statement", view.Name)
}
