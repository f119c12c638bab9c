package compile

import (
	"math"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Subscription is what SUBSCRIBE reads: either a whole materialized view or table, or a query.
type Subscription struct {
	Whole *sql.Object
	// Snapshot is the query's ad hoc plan. Changes is the same plan with one scan for all logs of a topic. Whether its operators can be applied
	// to changes is for the caller to check.
	Snapshot, Changes *plan.Plan

	query   *syntax.Select
	params  *typing.Parameters
	catalog sql.Catalog
}

// policyTick marks the scans in the subqueries of policies, which may read the subscription's own relation. No plan is run with it.
const policyTick = math.MaxInt64

// SplitPolicies plans the query again, with the relations that its policies read as the parts. It returns nil if that is not possible. The query
// must not read pg_catalog.
func (s *Subscription) SplitPolicies() (*planner.Split, error) {
	a, q, err := s.bind(true)
	if err != nil {
		return nil, err
	}
	split, err := planner.SelectSplit(&a.Analysis, q, func(sc *tree.ScanRel) bool { return sc.AsOf == 0 })
	if split == nil {
		return nil, err
	}
	for _, part := range split.Parts {
		for _, stage := range part.Stages {
			for _, op := range stage.Ops {
				if op.Scan != nil && op.Scan.AsOf == policyTick {
					op.Scan.AsOf = 0
				}
			}
		}
	}
	return split, nil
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

func subscribedQuery(query *syntax.Select, ps *typing.Parameters, c sql.Catalog) (s *Subscription, err error) {
	s = &Subscription{query: query, params: ps, catalog: c}
	if s.Snapshot, err = s.plan(false); err != nil {
		return nil, err
	}
	s.Changes, err = s.plan(true)
	return s, err
}

func (s *Subscription) plan(changes bool) (*plan.Plan, error) {
	a, q, err := s.bind(changes)
	if err != nil {
		return nil, err
	}
	if changes {
		oneLog(q.Rel)
	}
	return planner.Select(&a.Analysis, q)
}

func (s *Subscription) bind(changes bool) (*bind.Analyzer, *tree.Query, error) {
	a := bind.NewAnalyzer(s.query.Src, s.catalog, s.params)
	if a.Shows = true; changes {
		a.Changes, a.PolicyTick = true, policyTick // Changes keeps the scan under a condition that is always false
	}
	q, err := a.Query(s.query)
	if err == nil {
		err = a.FormatResult(q)
	}
	if err == nil && (len(q.Sort) > 0 || q.Cut() || s.query.Lock != nil) {
		err = s.query.Src.Unsupported(s.query.At, "omit the clause, or subscribe to a materialized view with that query", "ORDER BY, LIMIT, OFFSET and FOR UPDATE are not supported in a subscription")
	}
	return a, q, err
}
