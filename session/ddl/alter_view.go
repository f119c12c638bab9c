package ddl

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// alterView runs change with a view and the leader's catalog, as the DDL statement with a tag.
func (ex *Executor) alterView(ctx context.Context, tag string, kind syntax.ObjectKind, name string, ifExists bool, out result.Output,
	change func(*catalogcache.Snapshot, *sql.Object) error) (string, error) {
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	if err := ex.catalog.Sync(ctx); err != nil {
		return "", err
	}
	c := ex.catalog.Snapshot()
	err := resolve.Exists(c, kind, name)
	if ifExists && fault.KindOf(err) == fault.NotFound {
		return tag, out.Notice("42P01", err.Error()+", skipping")
	}
	if err == nil {
		err = change(c, c.ByName[name])
	}
	if err != nil {
		return "", err
	}
	return tag, ex.tx.EndDDL(tag, out)
}

// RebuildView replaces a materialized view with a new plan of its stored text.
func (ex *Executor) RebuildView(ctx context.Context, st *syntax.RebuildView, out result.Output) (string, error) {
	return ex.alterView(ctx, "ALTER MATERIALIZED VIEW", syntax.ObjectView, st.Name, st.IfExists, out, func(c *catalogcache.Snapshot, view *sql.Object) error {
		if err := checkNotBeingReplaced(c, view); err != nil {
			return err
		}
		var res *internalv1.CommandResult
		var s *succession
		// The plans of the dependents contain the next free IDs, so any concurrent CREATE invalidates them.
		err := ex.retryWhileReplaced(ctx, "", func(ctx context.Context) (err error) {
			c := ex.catalog.Snapshot()
			if err := resolve.Exists(c, syntax.ObjectView, st.Name); err != nil {
				return err
			}
			view = c.ByName[st.Name]
			var create *internalv1.CreateView
			if create, s, err = ex.planRebuild(ctx, c, view, rebuildQuery); err != nil {
				return err
			}
			// The results of a failed view are gone already, and this statement is the way to recover.
			res, err = ex.proposeReplacement(ctx, createViewCommand(create), s.allowing(st.AllowLoss || ex.hasFailed(ctx, c.Views[ids.StreamID(view.ID)])))
			return err
		})
		if err != nil {
			return err
		}
		if err := ex.warnOfTemporalBackfill(ctx, view.Name, view.Plan, out); err != nil {
			return err
		}
		return ex.describeReplacement(ctx, res.ObjectId, s, out)
	})
}

// planRebuild plans the replacement of a materialized view or alert with a new plan of its stored text.
func (ex *Executor) planRebuild(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, kind changeKind) (*internalv1.CreateView, *succession, error) {
	// It keeps no state, so it can make all choices again.
	choices, width := sameChoices(view), c.ViewWidth(view.ID)
	if choices.joins = ex.names.NewJoins(ctx, width); view.Kind == syntax.ObjectView {
		choices.split = func(p *plan.Plan) { ex.names.SplitHotKeys(ctx, p, width, nil) }
	}
	create, err := ex.rebuildCommand(c, view, choices)
	if err != nil {
		return nil, nil, err
	}
	s, err := ex.planReplacement(ctx, create, kind)
	return create, s, err
}

// rebuildCommand returns the command that planReplacement completes.
func (ex *Executor) rebuildCommand(c *catalogcache.Snapshot, view *sql.Object, choices planChoices) (*internalv1.CreateView, error) {
	if err := checkNotBeingReplaced(c, view); err != nil {
		return nil, err
	}
	old := c.Views[ids.StreamID(view.ID)]
	retype := hasConvertedInput(c, old)
	rebuilt, err := ex.replanWith(c, view, retype, choices)
	if err != nil {
		return nil, err
	}
	return &internalv1.CreateView{Def: catalog.Rebuilt(old, rebuilt), Replace: true, Rebuilds: view.ID, ChangesColumns: retype}, nil
}

// SetViewOptions changes the options of a plain view. The names in its text keep their meaning.
func (ex *Executor) SetViewOptions(ctx context.Context, st *syntax.SetViewOptions, out result.Output) (string, error) {
	return ex.alterView(ctx, "ALTER VIEW", syntax.ObjectPlainView, st.Name, st.IfExists, out, func(c *catalogcache.Snapshot, view *sql.Object) (err error) {
		def := proto.CloneOf(c.State.PlainViews[slices.IndexFunc(c.State.PlainViews, func(v *internalv1.PlainViewDef) bool { return v.Id == view.ID })])
		if def.Sql, err = parser.WithPlainViewOptions(def.Sql, st.Apply(parser.ViewOptionsOf(def.Sql))); err == nil {
			_, err = ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreatePlainView{CreatePlainView: &internalv1.CreatePlainView{Def: def, Replace: true}}})
		}
		return err
	})
}
