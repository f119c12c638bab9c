package ddl

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// AlterReplacement runs WAIT FOR REPLACEMENT and CANCEL REPLACEMENT.
func (ex *Executor) AlterReplacement(ctx context.Context, st *syntax.AlterReplacement, out result.Output) (string, error) {
	kind, tag := internalv1.ObjectKind_OBJECT_KIND_VIEW, "ALTER MATERIALIZED VIEW"
	if st.Kind == syntax.ObjectAlert {
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_ALERT, "ALTER ALERT"
	}
	if !st.Cancel {
		return tag, ex.awaitReplacement(ctx, st, out)
	}
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CancelReplacement{CancelReplacement: &internalv1.CancelReplacement{
		Name: st.Name, Kind: kind, IfExists: st.IfExists,
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return tag, out.Notice("00000", res.Notice)
	}
	return tag, ex.tx.EndDDL(tag, out)
}

// awaitReplacement waits until the pending replacement of a view has its name. The session's later reads see the new view.
func (ex *Executor) awaitReplacement(ctx context.Context, st *syntax.AlterReplacement, out result.Output) error {
	if err := ex.catalog.Sync(ctx); err != nil {
		return err
	}
	c := ex.catalog.Snapshot()
	if err := resolve.Exists(c, st.Kind, st.Name); st.IfExists && fault.KindOf(err) == fault.NotFound {
		return out.Notice("42P01", err.Error()+", skipping")
	} else if err != nil {
		return err
	}
	id := c.ByName[st.Name].ID
	if def := catalog.Pending(c.State, id); def != nil {
		id = def.Id
	}
	return ex.awaitSwap(ctx, st.Name, id)
}

// awaitSwap waits until the view with an ID is in use. A recomputation that fails is canceled.
func (ex *Executor) awaitSwap(ctx context.Context, name string, id uint64) error {
	for backoff := (retry.Backoff{Min: retry.Soon, Max: time.Second}); ; {
		next, c := ex.catalog.NextState(), ex.catalog.Snapshot()
		def := c.Views[ids.StreamID(id)]
		if def == nil || catalog.IsPatch(def) && def.Replaces == 0 {
			return ex.seePatch(c, name, id)
		}
		if def.Replaces == 0 {
			break
		}
		if err := ex.checkGroupRuns(ctx, c, def); err != nil {
			return err
		}
		select {
		case <-next:
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "the replacement of %q continues in the background (see SHOW VIEWS)", name)
		}
	}
	first, err := ex.catalog.SwapTick(ctx, id)
	ex.alter.reader.Seen = max(ex.alter.reader.Seen, first)
	return err
}

// seePatch makes the session's later reads of a view include the patch with an ID. It fails if the view has not taken that over.
func (ex *Executor) seePatch(c *catalogcache.Snapshot, name string, id uint64) error {
	if o := c.ByName[name]; o != nil && c.Views[ids.StreamID(o.ID)].GetPatch() >= id {
		ex.alter.reader.Seen = max(ex.alter.reader.Seen, ids.Tick(c.Views[ids.StreamID(o.ID)].PatchedTick))
		return nil
	}
	return fault.SQL(fault.Conflict, "55000", "the replacement of %q was canceled by another statement", name)
}

// checkGroupRuns returns an error if a pending replacement, or a view that is swapped in with it, has failed.
func (ex *Executor) checkGroupRuns(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.ViewDef) error {
	totals, group := ex.stats.ViewTotals(ctx, 0), catalog.Group(c.State, def)
	for _, member := range group {
		v := totals[member.Id]
		if v == nil || v.State != "failed" {
			continue
		}
		why := ex.auth.RedactViewError(c, member, v.LastError)
		if cancel := catalog.CancelReplacing(c.State, group[0].Id); cancel != nil && len(group[0].Inheritance.GetSelection()) > 0 {
			_, err := ex.tx.Propose(ctx, cancel)
			return cmp.Or(err, errCannotRecompute(group[0].Name, "%s; the view is unchanged", why))
		}
		return fault.SQL(fault.Conflict, "55000", "the replacement of %q cannot finish because the new %q has failed: %s; the old views remain in use; replace %[1]q again, or cancel the replacement",
			group[0].Name, member.Name, why)
	}
	return nil
}
