package show

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/result"
)

var jobsFields = record.Schema{
	result.BigInt("id"), result.Text("kind"), result.Text("object"), result.Text("state"), result.Text("step"), {Name: "progress", Type: record.Double},
	{Name: "cancelable", Type: record.Boolean}, result.BigInt("attempt"), result.Text("role"), timeField("started"), timeField("finished"), result.Text("error"),
}

// showJobs lists the unfinished jobs and then the history, each with the newest first.
func (ex *Executor) showJobs(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c, t := ex.catalog.Snapshot(), result.NewTable(jobsFields...)
	var totals map[uint64]*stats.ViewTotals
	if len(c.State.Jobs) > 0 {
		totals = ex.stats.ViewTotals(ctx, 0)
	}
	for _, job := range slices.Backward(slices.Concat(c.State.FinishedJobs, c.State.Jobs)) {
		if !ex.auth.SeesJob(job) {
			continue
		}
		var step, progress any
		switch job.State {
		case internalv1.Job_STATE_RUNNING:
			step, progress = ex.jobProgress(c, job, totals)
		case internalv1.Job_STATE_SUCCEEDED:
			progress = 1.0
		}
		t.Add(int64(job.Id), catalog.JobKindName(job.Kind), job.Name, strings.ToLower(strings.TrimPrefix(job.State.String(), "STATE_")), step, progress,
			job.State == internalv1.Job_STATE_RUNNING && !job.Irreversible, int64(max(job.Attempt, 1)), result.OrNull(c.Policy.RoleByID(job.Owner).GetName()),
			timeOrNull(job.StartedUs), timeOrNull(job.FinishedUs), result.OrNull(ex.jobError(c, job)))
	}
	return t, nil
}

// jobProgress returns what a running job is doing, and how much of the job is done. All steps have the same weight.
func (ex *Executor) jobProgress(c *catalogcache.Snapshot, job *internalv1.Job, totals map[uint64]*stats.ViewTotals) (step any, progress float64) {
	done := float64(job.Step)
	if int(job.Step) < len(job.Steps) {
		step = job.Steps[job.Step]
	}
	staged := catalog.StagedViews(catalog.DeploymentOf(job))
	for _, view := range staged {
		if v := totals[view.Id]; v != nil {
			done += v.Progress / float64(catalog.ViewWidth(c.State, view)*len(staged))
		}
	}
	switch view := jobs.BuiltView(c, job); {
	case view == nil || totals[view.Id] == nil:
	case job.Kind == internalv1.Job_KIND_BUILD_INDEX:
		done = float64(totals[view.Id].Indexes[job.Object].GetBuilt()) / float64(c.ViewWidth(view.Id))
	default:
		// The rebuild of a table's rows belongs to the step that has changed its columns.
		done = max(done-1, 0) + totals[view.Id].Progress/float64(c.ViewWidth(view.Id))
	}
	if view := jobs.BuiltView(c, job); view.GetTable() != 0 && view.Replaces != 0 {
		step = "rebuild rows"
	}
	return step, min(done/float64(max(len(job.Steps), 1)), 1)
}

// jobError returns the error of a job, unless it may quote values that the role may not read.
func (ex *Executor) jobError(c *catalogcache.Snapshot, job *internalv1.Job) string {
	text := job.Error.GetMessage()
	if job.Error.GetKind() == uint32(fault.Canceled) || job.Owner != 0 && job.Owner == ex.auth.Current().Role && ex.auth.Login.User == nil && job.Token != 0 { // the role's statement has received it
		return text
	}
	// The values may come from the inputs of a view or a query, and the name may belong to another relation by now.
	if c.Policy.IsSuperuser(ex.auth.Current()) || job.Kind == internalv1.Job_KIND_INSPECT_TABLE || text == "" {
		return text
	}
	return "(hidden: SQLSTATE " + jobs.Decode(job.Error).GetSQLState() + ")"
}
