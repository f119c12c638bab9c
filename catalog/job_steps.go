package catalog

import (
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Rehearse returns the state after all steps of a plan, and their notices, as if no step had to wait for rows.
func Rehearse(st *internalv1.ClusterState, plan *internalv1.JobPlan) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	return rehearsePlan(st, header{Index: st.Index + 1, Version: st.Version, Tick: st.TickCeiling}, plan)
}

// rehearsePlan applies all steps of a plan to a copy of the state.
func rehearsePlan(st *internalv1.ClusterState, cmd header, plan *internalv1.JobPlan) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	trial, all := newWorkingState(fork(st)), &internalv1.CommandResult{}
	var notices []string
	for _, step := range plan.Steps {
		res, err := applyChanges(trial, cmd, step.Changes, cmd.By)
		if err != nil {
			return nil, nil, err
		}
		notices, all.Dropped = append(notices, noticesOf(res)...), append(all.Dropped, res.Dropped...)
		// The next step could not alter a table that is being rebuilt, so the new rows take over at once.
		for _, v := range trial.st.Views {
			if v.Id >= st.NextObjectId && v.Replaces != 0 {
				if err := swapView(trial, cmd, &internalv1.SwapView{Id: v.Id}); err != nil {
					return nil, nil, err
				}
			}
		}
	}
	setNotices(all, notices)
	return trial.st, all, nil
}

// applyChanges applies the commands of a step on behalf of a role. The result has the notices of all, and the object of the last.
func applyChanges(w *workingState, cmd header, changes []*internalv1.Command, by uint64) (*internalv1.CommandResult, error) {
	cmd.By = by
	all := &internalv1.CommandResult{}
	var notices []string
	for _, change := range changes {
		switch change.Op.(type) {
		case *internalv1.Command_AlterColumns, *internalv1.Command_ChangeConstraints, *internalv1.Command_CreateTable, *internalv1.Command_DropObjects,
			*internalv1.Command_DropIndex, *internalv1.Command_TruncateStream, *internalv1.Command_AlterConnector:
		default: // some commands need the leader's preparation, or a tick of their own
			return nil, fault.New(fault.Internal, "a job cannot apply the command %T", change.Op)
		}
		res := &internalv1.CommandResult{}
		if err := dispatch(w, cmd, res, change); err != nil {
			return nil, err
		}
		notices, all.ObjectId = append(notices, noticesOf(res)...), res.ObjectId
		if change.GetDropObjects() != nil {
			all.Dropped = append(all.Dropped, res.Dropped...)
		}
	}
	setNotices(all, notices)
	return all, nil
}

// applyUndo reverts a job's changes. Rows that are still being built with its columns are abandoned, so that the undo does not wait for them.
func applyUndo(w *workingState, cmd header, job *internalv1.Job, changes []*internalv1.Command) error {
	abandoned := PendingRows(w.st, job.Object)
	if abandoned == nil || !ChangesDefinition(job.Kind) {
		_, err := applyChanges(w, cmd, changes, job.Owner)
		return err
	}
	dropPending(w, abandoned.Replaces)
	if _, err := applyChanges(w, cmd, changes, job.Owner); err != nil {
		return err
	}
	rows, next := RowsOf(w.st, job.Object), PendingRows(w.st, job.Object)
	if next == nil {
		return fault.New(fault.Internal, "the undo of job %d does not revert its change of columns", job.Id)
	}
	if sameLayout(rows, next) { // the current rows never had the job's columns
		dropPending(w, rows.Id)
		v := w.editView(viewIndex(w.st, rows.Id))
		v.Columns, v.Schema = next.Columns, next.Schema
	}
	return nil
}

// sameLayout reports whether two copies of a table's rows have the same columns. Columns have no numbers until the table is first altered.
func sameLayout(a, b *internalv1.ViewDef) bool {
	for i, c := range a.Columns {
		if i >= len(b.Columns) || c.Name != b.Columns[i].Name || c.Number != 0 && c.Number != b.Columns[i].Number {
			return false
		}
	}
	return len(a.Columns) == len(b.Columns)
}
