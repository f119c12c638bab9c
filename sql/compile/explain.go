package compile

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// PlanExplain plans the statement that is to be explained, or finds the plan of the view. Errors are those of PlanSelect,
// PlanView and PlanChange; 42809 for a stream. MERGE has a plan for each of its branches.
func PlanExplain(e *syntax.ExplainStatement, c sql.Catalog) (p *plan.Plan, err error) {
	switch s := e.Statement.(type) {
	case *syntax.CreateView:
		p, _, err = PlanView(s, c)
	case *syntax.CreateAlert:
		p, _, err = PlanAlert(s, c)
	case *syntax.Insert, *syntax.Update, *syntax.Delete:
		var ch *dml.Change
		if ch, err = dml.PlanChange(s, c); err == nil {
			p = ch.Plan
		}
	case *syntax.Select:
		a := bind.NewAnalyzer(s.Src, c, typing.ParametersOf(s.Base))
		a.Shows, a.ByKey, a.Joins = true, true, e.JSON
		p, err = planAdHoc(a, s)
	default:
		var o *sql.Object
		if o, err = ExplainedObject(e, c); err == nil {
			p = o.Plan
		}
	}
	return p, err
}

// ExplainedObject returns the materialized view or table that EXPLAIN names.
func ExplainedObject(e *syntax.ExplainStatement, c sql.Catalog) (*sql.Object, error) {
	o, ok := c.Lookup(e.View)
	switch {
	case !ok:
		return nil, e.Src.Fail(e.ViewAt, syntax.StateNoRelation, syntax.Suggest(e.View, c.Names()), "unknown view %q", e.View)
	case o.Kind == syntax.ObjectPlainView:
		return nil, e.Src.Fail(e.ViewAt, syntax.StateWrongObject, "use EXPLAIN on a query that reads it", "%q is not a materialized view, so it has no plan", e.View)
	case o.Kind == syntax.ObjectStream || o.Plan == nil:
		return nil, e.Src.Fail(e.ViewAt, syntax.StateWrongObject, "use EXPLAIN on a query that reads it", "%q is a stream, so it has no plan", e.View)
	}
	return o, sql.Allow(c, o, access.Select, nil)
}
