package compile

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// Subscription is what SUBSCRIBE reads: either a whole materialized view or table, or a query.
type Subscription struct {
	Whole *sql.Object
	// Snapshot is the query's ad hoc plan. Changes is the same plan with one scan for all logs of a topic. Whether its operators can be applied
	// to changes is for the caller to check.
	Snapshot, Changes *plan.Plan
}

// PlanSubscribe plans SUBSCRIBE. Its errors are those of PlanSelect.
func PlanSubscribe(s *syntax.Subscribe, c sql.Catalog) (*Subscription, error) {
	if s.Query != nil {
		return subscribedQuery(s.Query, typing.ParametersOf(s.Base), c)
	}
	o, ok := c.Lookup(s.View)
	if !ok {
		return nil, s.Src.Fail(s.From, syntax.StateNoRelation, syntax.Suggest(s.View, c.Names()), "unknown view %q", s.View)
	}
	if o.Kind != syntax.ObjectPlainView && o.Kind != syntax.ObjectStream {
		if limits, err := sql.AllowPart(c, o, access.Select, nil); limits == nil {
			return &Subscription{Whole: o}, err
		}
	}
	all, err := parser.Parse("SELECT * FROM " + syntax.NameText(o.Name))
	if err != nil {
		return nil, err
	}
	return subscribedQuery(all[0].(*syntax.Select), nil, c)
}

func subscribedQuery(s *syntax.Select, ps *typing.Parameters, c sql.Catalog) (*Subscription, error) {
	planned := func(changes bool) (*plan.Plan, error) {
		a := bind.NewAnalyzer(s.Src, c, ps)
		a.Shows, a.Changes = true, changes // Changes keeps the scan under a condition that is always false
		q, err := a.Query(s)
		if err == nil {
			err = a.FormatResult(q)
		}
		if err != nil {
			return nil, err
		}
		if len(q.Sort) > 0 || q.Cut() || s.Lock != nil {
			return nil, s.Src.Unsupported(s.At, "omit the clause, or subscribe to a materialized view with that query", "ORDER BY, LIMIT, OFFSET and FOR UPDATE are not supported in a subscription")
		}
		if changes {
			oneLog(q.Rel)
		}
		return planner.Select(&a.Analysis, q)
	}
	snapshot, err := planned(false)
	if err != nil {
		return nil, err
	}
	changes, err := planned(true)
	return &Subscription{Snapshot: snapshot, Changes: changes}, err
}
