package session

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/connectorddl"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

var verifyViewFields = slices.Concat(connectorddl.VerifyFields,
	record.Schema{result.BigInt("unchecked"), result.Text("unchecked_reason"), result.BigInt("tick"), result.Text("repair")},
	record.Schema{result.BigInt("replicas_equal"), result.BigInt("replicas_different"), result.Text("replica_details")})

// verifyView runs VERIFY VIEW. It begins again if the view is replaced or a partition moves meanwhile.
func (s *Session) verifyView(ctx context.Context, st *syntax.VerifyView, out result.Output) (string, error) {
	req := viewcheck.Request{Locale: s.names.Locale, Wait: s.tx.Timeout()}
	if st.Condition != nil {
		req.Where = st.Src.Stored(st.Where.From, st.Where.To)
	}
	deadline := time.Now().Add(req.Wait)
	r, err := retry.Call(ctx, retry.Promptly, func(int) (r *viewcheck.Result, again bool, err error) {
		if req.View, err = s.viewToVerify(ctx, st); err == nil {
			r, err = s.srv.cfg.ViewCheck.Verify(ctx, req)
		}
		return r, reading.Elsewhere(err) && time.Now().Before(deadline), err
	})
	if err != nil {
		return "", err
	}
	replicas, err := s.srv.cfg.Verifier.Complete(ctx, req, r)
	if err != nil {
		return "", err
	}
	keys := func(d viewcheck.Difference) any { return result.OrNull(strings.Join(d.Keys, ", ")) }
	var tick any
	if r.Tick != 0 {
		tick = int64(r.Tick)
	}
	t := result.NewTable(verifyViewFields...)
	t.Add(r.Rows, r.Missing.Count, r.Extra.Count, r.Different.Count, keys(r.Missing), keys(r.Extra), keys(r.Different),
		r.UncheckedRows(), result.OrNull(r.UncheckedReasons()), tick, result.OrNull(cmp.Or(r.Repair, replicas.Repair)),
		int64(replicas.Equal()), int64(len(replicas.Differing())), result.OrNull(replicas.Details()))
	return "VERIFY", t.Write(out)
}

// viewToVerify returns the ID of the statement's view. The report can contain rows that the view should have, so the role needs the privileges
// to create the view, and those to evaluate the condition.
func (s *Session) viewToVerify(ctx context.Context, st *syntax.VerifyView) (uint64, error) {
	return resolve.Plan(ctx, s.names, func(c sql.Catalog) (uint64, error) {
		view, ok := sql.FindRelation(st.Src, c, st.NameAt, st.Name)
		switch {
		case !ok:
			return 0, st.Src.Fail(st.NameAt, syntax.StateNoRelation, syntax.Suggest(st.Name, c.Names()), "unknown view %q", st.Name)
		case !viewcheck.Verifiable(view):
			return 0, st.Src.Fail(st.NameAt, syntax.StateWrongObject, "", "%q is %s, but VERIFY VIEW requires a materialized view or an alert", st.Name, view.Kind.One())
		}
		if err := s.auth.Authorize(ctx, st); err != nil { // the view may have been unknown when the statement's rule was checked
			return 0, err
		}
		if _, _, err := compile.Replan(view, c); fault.KindOf(err) == fault.Denied {
			return 0, err
		} else if err != nil {
			return 0, bind.ViewError(st.Src, st.NameAt, view.Name, err)
		}
		_, err := bind.NewAnalyzer(st.Src, c, nil).Query(&syntax.Select{
			Base: st.Base, Items: []syntax.SelectItem{{Expr: &syntax.Star{}}}, Where: st.Condition,
			From: []*syntax.FromItem{{Kind: syntax.FromRelation, Name: st.Name, NameAt: st.NameAt, Alias: view.Bare()}},
		})
		return view.ID, err
	})
}
