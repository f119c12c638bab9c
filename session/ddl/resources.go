package ddl

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// ControlView pauses or resumes a materialized view or an alert, or moves it to a resource group.
func (ex *Executor) ControlView(ctx context.Context, st *syntax.ControlView, out result.Output) (string, error) {
	tag := "ALTER MATERIALIZED VIEW"
	if st.Kind == syntax.ObjectAlert {
		tag = "ALTER ALERT"
	}
	return ex.alterView(ctx, tag, st.Kind, st.Name, st.IfExists, out, func(_ *catalogcache.Snapshot, view *sql.Object) error {
		control := &internalv1.ControlView{Id: view.ID, Name: view.Name}
		switch st.Action {
		case syntax.PauseView:
			control.Action = &internalv1.ControlView_Pause{Pause: &internalv1.ViewPause{Cause: internalv1.ViewPause_CAUSE_STATEMENT, Reason: "a user has paused it"}}
		case syntax.ResumeView:
			control.Action = &internalv1.ControlView_Resume{Resume: true}
		case syntax.SetViewGroup:
			control.Action = &internalv1.ControlView_ResourceGroup{ResourceGroup: st.Group}
		}
		return ex.proposeWithNotice(ctx, &internalv1.Command{Op: &internalv1.Command_ControlView{ControlView: control}}, out)
	})
}

// ChangeResourceGroup creates, alters or drops a resource group.
func (ex *Executor) ChangeResourceGroup(ctx context.Context, st *syntax.ChangeResourceGroup, out result.Output) (string, error) {
	tag := st.Verb + " RESOURCE GROUP"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	action := internalv1.ChangeResourceGroup_Action(internalv1.ChangeResourceGroup_Action_value["ACTION_"+st.Verb])
	change := &internalv1.ChangeResourceGroup{Action: action, Name: st.Name, Optional: st.Optional, Limits: st.Limits}
	if err := ex.proposeWithNotice(ctx, &internalv1.Command{Op: &internalv1.Command_ChangeResourceGroup{ChangeResourceGroup: change}}, out); err != nil {
		return "", err
	}
	return tag, ex.tx.EndDDL(tag, out)
}

func (ex *Executor) proposeWithNotice(ctx context.Context, cmd *internalv1.Command, out result.Output) error {
	res, err := ex.tx.Propose(ctx, cmd)
	if err != nil || res.Notice == "" {
		return err
	}
	return out.Notice("00000", res.Notice)
}
