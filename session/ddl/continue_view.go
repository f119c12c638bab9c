package ddl

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// planContinuation plans CONTINUE AS. Two optimizations are wrong for a view that does not start empty, so it plans again without those that apply.
func (ex *Executor) planContinuation(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, query *syntax.CreateView) (*internalv1.Command, *succession, error) {
	next, text, err := parser.Continued(view.Text, query)
	if err != nil {
		return nil, nil, err
	}
	next.Name, next.Replace = view.Name, true
	cmd, s, err := ex.planContinued(ctx, c, view, next, text)
	if s.comparison().Merges {
		if err := ex.cluster.RequireUpgrade("continuing different aggregates with the same definition"); err != nil {
			return nil, nil, err
		}
		next.SeparateAggregates = true
		cmd, s, err = ex.planContinued(ctx, c, view, next, text)
	}
	// Below the grouping, a new HAVING on its keys would apply only to later input.
	if next.FilterAfterGrouping = true; s != nil && (err != nil || s.comparison().OtherInput) {
		if cmd, s, err := ex.planContinued(ctx, c, view, next, text); err == nil {
			return cmd, s, nil
		}
	}
	return cmd, s, err
}

// planContinued is planContinuation for one plan. It may return a succession together with an error.
func (ex *Executor) planContinued(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, next *syntax.CreateView, text string) (*internalv1.Command, *succession, error) {
	planned, err := resolve.Plan(ctx, ex.names, ex.viewPlanner(ctx, next))
	if err != nil {
		return nil, nil, err
	}
	create, err := ex.definition(ctx, next, text, planned, nil)
	if err == nil {
		err = ex.addCheckedReads(create.Def)
	}
	if err != nil || ex.sameView(c, c.Views[ids.StreamID(view.ID)], create.Def) {
		return nil, nil, err
	}
	create.Rebuilds = view.ID
	s, err := ex.planReplacement(ctx, create, continueQuery)
	if err != nil {
		return nil, s, err
	}
	return createViewCommand(create), s, nil
}

// comparison returns the result for the view that the statement names. It is empty if there is none. s may be nil.
func (s *succession) comparison() *inherit.Result {
	if s == nil || len(s.outcomes) == 0 || s.outcomes[0].result == nil {
		return &inherit.Result{}
	}
	return s.outcomes[0].result
}

// canContinue reports whether CONTINUE AS with the query of a refused CREATE OR REPLACE would succeed. o is the outcome of that statement.
func (ex *Executor) canContinue(ctx context.Context, st *syntax.CreateView, o outcome) bool {
	c, query := ex.catalog.Snapshot(), *st
	view := c.Objects[ids.StreamID(o.old.Id)]
	if query.Columns, query.Partitions = nil, 0; view == nil {
		return false
	}
	cmd, s, err := ex.planContinuation(ctx, c, view, &query)
	return err == nil && cmd != nil && s.firstLoss() == nil
}
