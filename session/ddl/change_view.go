package ddl

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// ChangeView runs CONTINUE AS, RECOMPUTE, REVERT and RENAME COLUMN, or changes the options of a materialized view. It returns when the change is visible.
func (ex *Executor) ChangeView(ctx context.Context, st *syntax.ChangeView, out result.Output) (string, error) {
	const tag = "ALTER MATERIALIZED VIEW"
	replaced := false
	var res *internalv1.CommandResult
	_, err := ex.alterView(ctx, tag, syntax.ObjectView, st.Name, st.IfExists, out, func(*catalogcache.Snapshot, *sql.Object) error {
		var s *succession
		err := ex.createReader(ctx, st.Text(), out, func(ctx context.Context) (err error) {
			var cmd *internalv1.Command
			cmd, s, err = ex.planChange(ctx, st)
			if replaced = cmd.GetCreateView() != nil; cmd != nil {
				res, err = ex.proposeReplacement(ctx, cmd, s.allowing(st.AllowLoss))
			}
			return err
		})
		if err != nil || !replaced || st.Where != (syntax.Span{}) && s.firstLoss() == nil && len(s.warnings) == 0 {
			return err
		}
		return ex.describeReplacement(ctx, res.ObjectId, s, out)
	})
	if err == nil && replaced {
		err = ex.awaitSwap(ctx, st.Name, res.ObjectId)
	}
	return tag, err
}

// planChange returns the command for a statement, or nil if that changes nothing. The succession is nil unless the command replaces the view.
func (ex *Executor) planChange(ctx context.Context, st *syntax.ChangeView) (*internalv1.Command, *succession, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, nil, err
	}
	c := ex.catalog.Snapshot()
	if err := resolve.Exists(c, syntax.ObjectView, st.Name); err != nil {
		return nil, nil, err
	}
	view := c.ByName[st.Name]
	if err := checkNotBeingReplaced(c, view); err != nil {
		return nil, nil, err
	}
	switch {
	case st.Query != nil:
		return ex.planContinuation(ctx, c, view, st.Query)
	case st.Where != (syntax.Span{}):
		return ex.planWhere(ctx, view, st)
	case st.Rename != nil:
		return ex.planRename(ctx, c, view, st.Rename.Name, st.Rename.To)
	case st.Revert:
		return ex.planRevert(ctx, c, view)
	}
	return ex.planOptions(ctx, c, view, st)
}

// checkNotBeingReplaced rejects a change that would cancel a pending replacement.
func checkNotBeingReplaced(c *catalogcache.Snapshot, view *sql.Object) error {
	if catalog.HasUsersReplacement(c.State, view.ID) {
		return fault.SQL(fault.Conflict, "55006", "materialized view %q is being replaced; wait for the replacement, or cancel it", view.Name).WithReason(catalog.ReasonBeingReplaced)
	}
	return nil
}

func (ex *Executor) planOptions(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, st *syntax.ChangeView) (_ *internalv1.Command, _ *succession, err error) {
	changed := *view
	if changed.Text, err = parser.WithViewOptions(view.Text, st.Options, st.Reset); err != nil || changed.Text == view.Text {
		return nil, nil, err
	}
	was, err := parser.StoredView(view.Text)
	if err != nil {
		return nil, nil, err
	}
	is, err := parser.StoredView(changed.Text)
	if err != nil {
		return nil, nil, err
	}
	if was.Retention == is.Retention && was.StateTTL == is.StateTTL { // the plan stays as it is
		history := &internalv1.ControlView_History{History: &internalv1.ViewHistory{HistoryUs: is.History, Sql: changed.Text}}
		return &internalv1.Command{Op: &internalv1.Command_ControlView{ControlView: &internalv1.ControlView{Id: view.ID, Name: view.Name, Action: history}}}, nil, nil
	}
	rebuilt, err := ex.replan(c, &changed)
	if err != nil {
		return nil, nil, withoutPosition(err)
	}
	create := &internalv1.CreateView{Def: catalog.Rebuilt(c.Views[ids.StreamID(view.ID)], rebuilt), Replace: true, Rebuilds: view.ID}
	create.Def.Sql, create.Def.HistoryUs = changed.Text, is.History
	s, err := ex.planReplacement(ctx, create, changeOptions)
	if err != nil {
		return nil, nil, err
	}
	return createViewCommand(create), s, nil
}

// ExplainChange returns what a statement would keep, compute again and lose of the materialized view that it changes, and of the views above. It
// returns nothing for other statements, and for a view that the role may not change.
func (ex *Executor) ExplainChange(ctx context.Context, statement syntax.Statement) (lines []string, err error) {
	var s *succession
	switch st := statement.(type) {
	case *syntax.CreateView:
		if o := ex.catalog.Snapshot().ByName[st.Name]; !st.Replace || o == nil || o.Kind != syntax.ObjectView || ex.auth.Owns(st.Name) != nil {
			return nil, nil
		}
		// The plan of the query is shown in any case.
		if s, err = ex.planReplace(ctx, st); err != nil {
			return []string{"The statement would fail: " + err.Error()}, nil
		}
	case *syntax.RebuildView:
		if err = ex.auth.Owns(st.Name); err == nil {
			s, err = ex.planExplainedRebuild(ctx, st.Name)
		}
	case *syntax.ChangeView:
		if err = ex.auth.Owns(st.Name); err == nil {
			_, s, err = ex.planChange(ctx, st)
		}
	default:
		return nil, nil
	}
	switch {
	case err != nil:
		return nil, err
	case s == nil:
		return []string{"The view keeps its state and its rows"}, nil
	}
	for _, o := range s.outcomes {
		lines = append(lines, o.explain()...)
	}
	return lines, nil
}

// planReplace plans a CREATE OR REPLACE of an existing view without running it. It returns nil if the definition is unchanged.
func (ex *Executor) planReplace(ctx context.Context, st *syntax.CreateView) (*succession, error) {
	planned, err := resolve.Plan(ctx, ex.names, ex.viewPlanner(ctx, st))
	if err != nil {
		return nil, err
	}
	create, err := ex.definition(ctx, st, st.Definition(), planned, nil)
	if err == nil {
		err = ex.addCheckedReads(create.Def)
	}
	if err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	if o := c.ByName[st.Name]; o != nil && o.Kind == syntax.ObjectView {
		if old := c.Views[ids.StreamID(o.ID)]; ex.sameView(c, old, create.Def) && !ex.hasFailed(ctx, old) {
			return nil, nil
		}
	}
	return ex.planReplacement(ctx, create, replaceQuery)
}

func (ex *Executor) planExplainedRebuild(ctx context.Context, name string) (*succession, error) {
	c := ex.catalog.Snapshot()
	if err := resolve.Exists(c, syntax.ObjectView, name); err != nil {
		return nil, err
	}
	_, s, err := ex.planRebuild(ctx, c, c.ByName[name], rebuildQuery)
	return s, err
}
