package ddl

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// CancelJob cancels a job, and waits until it has been undone. Like CANCEL STATEMENT, it is independent of the session's transaction.
func (ex *Executor) CancelJob(ctx context.Context, st *syntax.CancelJob, out result.Output) (string, error) {
	const tag = "CANCEL JOB"
	if err := ex.tx.Writable(tag); err != nil {
		return "", err
	}
	// The rule allows an unknown ID, which a job could get before the command is applied.
	job := catalog.FindJob(ex.catalog.State(), st.ID)
	if job == nil {
		return "", fault.SQL(fault.NotFound, "42704", "job %d does not exist; SHOW JOBS lists the jobs", st.ID)
	}
	if err := ex.auth.Authorize(ctx, st); err != nil {
		return "", err
	}
	if _, err := ex.tx.Propose(ctx, jobs.Cancel(st.ID, fmt.Sprintf("job %d was canceled by %s", st.ID, ex.auth.CurrentUser()))); err != nil {
		return "", err
	}
	if catalog.IsFinished(job) {
		return tag, out.Notice("00000", fmt.Sprintf("job %d has already ended, skipping", st.ID))
	}
	err := ex.catalog.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		job := catalog.FindJob(c.State, st.ID)
		return job == nil || catalog.IsFinished(job), nil
	})
	if err != nil {
		return "", fault.New(fault.KindOfContext(ctx), "job %d is still being undone (see SHOW JOBS)", st.ID).WithReason(jobs.ReasonContinues)
	}
	return tag, ex.tx.AwaitEffect(ctx, ex.catalog.State().Index)
}
