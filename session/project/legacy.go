package project

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// builtByEarlierRelease reports whether an apply has built a materialized view or alert, in a cluster that has no records yet. Release 0.4.0 kept
// none, but its jobs have their times.
func (x *comparison) builtByEarlierRelease(o object) bool {
	st, created := x.current.State, int64(x.current.Views[ids.StreamID(o.id)].GetCreatedTick())
	return len(st.ProjectObjects) == 0 && o.isMaterialized() && slices.ContainsFunc(st.FinishedJobs, func(job *internalv1.Job) bool {
		return job.Kind == internalv1.Job_KIND_APPLY_PROJECT && job.StartedUs <= created && created <= job.FinishedUs
	})
}
