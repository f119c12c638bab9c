package ddl

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// CreateDashboard runs CREATE [OR REPLACE] DASHBOARD.
func (ex *Executor) CreateDashboard(ctx context.Context, st *syntax.CreateDashboard, out result.Output) (string, error) {
	const tag = "CREATE DASHBOARD"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	def := &internalv1.DashboardDef{Name: st.Name, Options: st.Options}
	for _, p := range st.Panels {
		panel, err := ex.panelDef(ctx, p)
		if err != nil {
			return "", err
		}
		def.Panels = append(def.Panels, panel)
	}
	create := &internalv1.CreateDashboard{Def: def, IfNotExists: st.IfNotExists, Replace: st.Replace}
	return tag, ex.changeDashboard(ctx, tag, &internalv1.Command{Op: &internalv1.Command_CreateDashboard{CreateDashboard: create}}, out)
}

// AlterDashboard runs ALTER DASHBOARD. It checks only the panel that it adds or replaces, so a dashboard with a failing panel can still be edited.
func (ex *Executor) AlterDashboard(ctx context.Context, st *syntax.AlterDashboard, out result.Output) (string, error) {
	const tag = "ALTER DASHBOARD"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	alter := &internalv1.AlterDashboard{Name: st.Name, IfExists: st.IfExists}
	switch st.Action {
	case syntax.AddPanel, syntax.ReplacePanel:
		panel, err := ex.panelDef(ctx, st.Panel)
		if err != nil {
			return "", err
		}
		if st.Action == syntax.AddPanel {
			alter.Change = &internalv1.AlterDashboard_AddPanel{AddPanel: panel}
		} else {
			alter.Change = &internalv1.AlterDashboard_ReplacePanel{ReplacePanel: panel}
		}
	case syntax.DropPanel:
		alter.Change = &internalv1.AlterDashboard_DropPanel_{DropPanel: &internalv1.AlterDashboard_DropPanel{Name: st.Panel.Name, IfExists: st.IfPanelExists}}
	case syntax.MovePanel:
		alter.Change = &internalv1.AlterDashboard_MovePanel_{MovePanel: &internalv1.AlterDashboard_MovePanel{Name: st.Panel.Name, Anchor: st.Anchor, After: st.After}}
	case syntax.SetDashboardOptions:
		alter.Change = &internalv1.AlterDashboard_SetOptions_{SetOptions: &internalv1.AlterDashboard_SetOptions{Values: st.Options}}
	case syntax.RenameDashboard:
		alter.Change = &internalv1.AlterDashboard_Rename{Rename: st.To}
	}
	return tag, ex.changeDashboard(ctx, tag, &internalv1.Command{Op: &internalv1.Command_AlterDashboard{AlterDashboard: alter}}, out)
}

// panelDef checks a panel's query with the privileges of the current role, and returns the definition to store.
func (ex *Executor) panelDef(ctx context.Context, p *syntax.Panel) (*internalv1.PanelDef, error) {
	uses, err := panels.Check(ctx, ex.names, p)
	if err != nil {
		return nil, err
	}
	def := &internalv1.PanelDef{Name: p.Name, Query: p.Query.Text(), Options: p.Options, Reads: map[string]string{}}
	for _, u := range uses {
		if ex.catalog.Snapshot().IsTemporary(u.Object) {
			return nil, fault.SQL(fault.Unsupported, "0A000", "panel %q cannot read the temporary relation %q; use a permanent one", p.Name, u.Object.Bare())
		}
		if u.Through == nil {
			def.Reads[u.Object.Name] = u.Object.Name
		}
	}
	return def, nil
}

// changeDashboard proposes a CREATE or ALTER, which takes effect immediately.
func (ex *Executor) changeDashboard(ctx context.Context, tag string, cmd *internalv1.Command, out result.Output) error {
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return err
	}
	res, err := ex.tx.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	if res.Notice != "" {
		return result.SendNotices(res, out)
	}
	return ex.tx.EndDDL(tag, out)
}

func (ex *Executor) dropDashboards(ctx context.Context, st *syntax.Drop, out result.Output) error {
	drop := &internalv1.DropDashboard{Names: st.Names, IfExists: st.IfExists}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropDashboard{DropDashboard: drop}})
	if err != nil {
		return err
	}
	return result.SendNotices(res, out)
}
