package session

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// resyncView runs ALTER MATERIALIZED VIEW ... RESYNC.
func (s *Session) resyncView(ctx context.Context, st *syntax.Resync, out result.Output) (string, error) {
	const tag = "ALTER MATERIALIZED VIEW"
	if err := s.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := s.catalog.Sync(ctx); err != nil {
		return "", err
	}
	c := s.catalog.Snapshot()
	if err := resolve.Exists(c, st.Kind, st.Name); st.IfExists && fault.KindOf(err) == fault.NotFound {
		return tag, out.Notice("42P01", err.Error()+", skipping")
	} else if err != nil {
		return "", err
	}
	if err := s.auth.Authorize(ctx, st); err != nil { // the view may have been unknown when the statement's rule was checked
		return "", err
	}
	r, err := s.srv.cfg.Verifier.Resync(ctx, c.Views[ids.StreamID(c.ByName[st.Name].ID)])
	if err != nil {
		return "", err
	}
	notice := fmt.Sprintf("replicas that have received a new copy: %d", r.Copied)
	if details := r.Details(); len(r.Differing()) == 0 && details != "" { // a difference would reveal keys
		notice += "; " + details
	}
	return tag, out.Notice("00000", notice)
}
