package catalog

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Some jobs have no plan. The progress of a replacement or a widening is part of the object's definition, so these jobs are implied by
// the definitions. A build is work that each node does by itself, and its job only waits for it.

// impliedJobs returns a job for each replacement and widening that is in progress.
func impliedJobs(st *internalv1.ClusterState) (out []*internalv1.Job) {
	add := func(kind internalv1.Job_Kind, object uint64, name string, steps ...string) {
		out = append(out, &internalv1.Job{Kind: kind, Object: object, Name: name, State: jobRunning, Steps: steps,
			Irreversible: kind == internalv1.Job_KIND_ALTER_TABLE || kind == internalv1.Job_KIND_WIDEN_TABLE})
	}
	const copyRows = "copy rows"
	for _, s := range st.GetStreams() {
		if IsWidening(s) {
			add(internalv1.Job_KIND_WIDEN_TABLE, s.Stream.Id, s.Stream.Name, copyRows)
		}
	}
	for _, v := range st.GetViews() {
		switch {
		case v.Replaces == 0 || IsRebuilt(v):
		case v.Table != 0 && v.Widening != nil:
			add(internalv1.Job_KIND_WIDEN_TABLE, v.Table, v.Name, copyRows)
		case v.Table != 0:
			add(internalv1.Job_KIND_ALTER_TABLE, v.Table, v.Name)
		case IsWiderCopy(v):
			add(internalv1.Job_KIND_WIDEN_VIEW, v.Id, v.Name, "build view")
		default:
			add(internalv1.Job_KIND_REPLACE_VIEW, v.Id, v.Name, "build view")
		}
	}
	return out
}

// isImplied reports whether the definition of a job's object says when the job has ended.
func isImplied(job *internalv1.Job) bool {
	return job.Kind == internalv1.Job_KIND_REPLACE_VIEW || job.Kind == internalv1.Job_KIND_WIDEN_VIEW || job.Kind == internalv1.Job_KIND_WIDEN_TABLE
}

// recordImpliedJobs records the implied jobs that have just begun.
func recordImpliedJobs(w *workingState, cmd header) {
	for _, job := range impliedJobs(w.st) {
		if !slices.ContainsFunc(w.st.Jobs, func(known *internalv1.Job) bool {
			return known.Object == job.Object && (known.Kind == job.Kind || ChangesDefinition(known.Kind))
		}) {
			job.Owner = cmd.By
			addJob(w, cmd, job)
		}
	}
}

// recordBuild records a job for a command that makes the nodes build an index, or compute a view again. created is the ID of its index.
func recordBuild(w *workingState, cmd header, command *internalv1.Command, created uint64) {
	switch op := command.Op.(type) {
	case *internalv1.Command_CreateIndex:
		addJob(w, cmd, &internalv1.Job{Kind: internalv1.Job_KIND_BUILD_INDEX, Object: created, Owner: cmd.By, Steps: []string{"build index"}})
	case *internalv1.Command_RestartView:
		job := &internalv1.Job{Kind: internalv1.Job_KIND_RESTART_VIEW, Object: op.RestartView.Id, Steps: []string{"build view"}, Irreversible: true}
		if !slices.ContainsFunc(w.st.Jobs, func(known *internalv1.Job) bool { return known.Object == job.Object && known.Kind == job.Kind }) {
			addJob(w, cmd, job)
		}
	}
}

// impliedOutcome is jobOutcome for a running job that is implied.
func impliedOutcome(st *internalv1.ClusterState, command *internalv1.Command, job *internalv1.Job, objectExists bool) (internalv1.Job_State, *internalv1.JobError) {
	if job.Kind == internalv1.Job_KIND_WIDEN_TABLE {
		switch {
		case !objectExists:
			return jobCanceled, errDropped(job)
		case IsWidening(st.Streams[streamIndex(st, job.Object)]) || PendingRows(st, job.Object) != nil:
			return jobRunning, nil
		case command.GetWidenTable().GetStep() == internalv1.WidenTable_STEP_LIFT:
			return jobFailed, &internalv1.JobError{Kind: uint32(fault.Conflict), Message: "the writes to the table did not end in time, so it keeps its partitions"}
		}
		return jobSucceeded, nil
	}
	switch {
	case !objectExists && command.GetCancelWidening() != nil:
		return jobFailed, &internalv1.JobError{Kind: uint32(fault.Unsupported), Reason: ReasonCannotWiden, Message: command.GetCancelWidening().Reason}
	case !objectExists:
		return jobCanceled, cancellation("another statement canceled the change, or dropped the view")
	case st.Views[viewIndex(st, job.Object)].Replaces == 0:
		return jobSucceeded, nil
	}
	return jobRunning, nil
}

// dropBuilt drops the view or index that a canceled job was building.
func dropBuilt(w *workingState, res *internalv1.CommandResult, job *internalv1.Job) error {
	switch job.Kind {
	case internalv1.Job_KIND_REPLACE_VIEW, internalv1.Job_KIND_WIDEN_VIEW:
		dropPending(w, w.st.Views[viewIndex(w.st, job.Object)].Replaces)
	case internalv1.Job_KIND_BUILD_INDEX:
		if _, ix := IndexByID(w.st, job.Object); ix != nil {
			return dropIndex(w, res, &internalv1.DropIndex{Name: ix.Name})
		}
	}
	return nil
}

// CancelReplacing returns the command that cancels the job of a pending replacement, or nil if there is no such job.
func CancelReplacing(st *internalv1.ClusterState, id uint64) *internalv1.Command {
	at := slices.IndexFunc(st.Jobs, func(job *internalv1.Job) bool {
		return job.Kind == internalv1.Job_KIND_REPLACE_VIEW && job.Object == id
	})
	if at < 0 {
		return nil
	}
	return &internalv1.Command{Op: &internalv1.Command_UpdateJob{UpdateJob: &internalv1.UpdateJob{Id: st.Jobs[at].Id, Action: internalv1.UpdateJob_ACTION_CANCEL}}}
}
