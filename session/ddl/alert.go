package ddl

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	ddlparser "github.com/millrace/millrace/sql/parser/ddl"
	"github.com/millrace/millrace/sql/syntax"
)

// CreateAlert creates the view of an alert. If OR REPLACE changes only the receivers or texts, the alert keeps its state. Otherwise the new alert
// replaces the old one as a view does, and its instances are recomputed.
func (ex *Executor) CreateAlert(ctx context.Context, st *syntax.CreateAlert, out result.Output) (string, error) {
	const what = "CREATE ALERT"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	def := &internalv1.AlertDef{
		Notify: st.Notify, NotifyAll: st.NotifyAll, Severity: st.Severity, Summary: st.Summary, ForUs: st.For, KeepUs: st.Keep,
		BuiltIn: systable.IsCluster(ctx), Prometheus: st.Prometheus, Records: uint32(st.Records),
	}
	old := ex.catalog.Snapshot().ByName[st.Name]
	res, err := ex.proposeView(ctx, &st.CreateView, def, out, func(c sql.Catalog) (viewPlan, error) {
		p, depends, err := compile.PlanAlert(st, c)
		return viewPlan{p, depends}, err
	})
	if err != nil {
		return "", err
	}
	if old != nil && st.Replace && res.ObjectId != old.ID {
		err := out.Notice("00000", "the new alert is computed from the existing records, and then replaces the old one; "+
			"receivers are not notified again of instances that fire in both")
		if err != nil {
			return "", err
		}
	}
	return what, ex.tx.EndCreate(res, what, st.Name, out)
}

// AlterAlert changes the receivers, severity, summary or attached records of an alert.
func (ex *Executor) AlterAlert(ctx context.Context, st *syntax.AlterAlert, out result.Output) (string, error) {
	const what = "ALTER ALERT"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	cmd := &internalv1.AlterAlert{Name: st.Name, IfExists: st.IfExists}
	_, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (struct{}, error) {
		o, ok := c.Lookup(st.Name)
		if !ok || o.Kind != syntax.ObjectAlert {
			return struct{}{}, resolve.Exists(c, syntax.ObjectAlert, st.Name)
		}
		now, err := ddlparser.AlterAlertSettings(st, *o.Alert, o.Columns)
		if now.NotifyAll != o.Alert.NotifyAll || !slices.Equal(now.Notify, o.Alert.Notify) {
			cmd.SetNotify, cmd.Notify, cmd.NotifyAll = true, now.Notify, now.NotifyAll
		}
		if now.Severity != o.Alert.Severity {
			cmd.Severity = &now.Severity
		}
		if now.Summary != o.Alert.Summary {
			cmd.Summary = &now.Summary
		}
		if err == nil && now.Records != o.Alert.Records {
			cmd.Records = new(uint32(now.Records))
		}
		return struct{}{}, err
	})
	if err != nil && (!st.IfExists || fault.KindOf(err) != fault.NotFound) {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterAlert{AlterAlert: cmd}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return what, out.Notice("42P01", res.Notice)
	}
	return what, ex.tx.EndDDL(what, out)
}
