package catalog

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A job is a change that outlives one Raft entry. This file has its life cycle, and job_conflicts.go what it excludes. See "Jobs" in DESIGN.md.

const (
	maxJobs         = 1000 // unfinished jobs that statements have started; the others are bounded by the number of objects
	maxFinishedJobs = 200
	maxJobErrorText = 2048 // bytes in each text of a job's error

	jobRunning   = internalv1.Job_STATE_RUNNING
	jobUndoing   = internalv1.Job_STATE_UNDOING
	jobSucceeded = internalv1.Job_STATE_SUCCEEDED
	jobFailed    = internalv1.Job_STATE_FAILED
	jobCanceled  = internalv1.Job_STATE_CANCELED
)

// ReasonIrreversible means that a job has passed its point of no return, and can no longer be canceled.
const ReasonIrreversible = "IRREVERSIBLE"

// JobKindName returns the name of a kind of job for users, such as "alter table".
func JobKindName(k internalv1.Job_Kind) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(k.String(), "KIND_"), "_", " "))
}

// FindJob returns the job with an ID, or nil if it does not exist or has left the history.
func FindJob(st *internalv1.ClusterState, id uint64) *internalv1.Job {
	return findJob(st, func(job *internalv1.Job) bool { return job.Id == id })
}

func findJob(st *internalv1.ClusterState, match func(*internalv1.Job) bool) *internalv1.Job {
	for _, list := range [][]*internalv1.Job{st.Jobs, st.FinishedJobs} {
		if at := slices.IndexFunc(list, match); at >= 0 {
			return list[at]
		}
	}
	return nil
}

// IsFinished reports whether a job has succeeded, failed or been canceled.
func IsFinished(job *internalv1.Job) bool { return job.State != jobRunning && job.State != jobUndoing }

// RunsInSession reports whether a job waits for the statement that started it, and not for the leader.
func RunsInSession(job *internalv1.Job) bool { return job.Session != nil && job.State == jobRunning }

// PendingRows returns the rows that are being built for the table with a log, or nil.
func PendingRows(st *internalv1.ClusterState, log uint64) *internalv1.ViewDef {
	if at := slices.IndexFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.Table == log && v.Replaces != 0 }); at >= 0 && log != 0 {
		return st.Views[at]
	}
	return nil
}

// Unvalidated reports whether a job has yet to verify that the existing rows of a table satisfy a constraint.
func Unvalidated(st *internalv1.ClusterState, log uint64, constraint string) bool {
	return slices.ContainsFunc(st.Jobs, func(job *internalv1.Job) bool {
		return job.Object == log && slices.Contains(job.Unvalidated, constraint)
	})
}

func startJob(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.StartJob) error {
	if c.Job == nil || len(c.Plan.GetSteps()) == 0 {
		return fault.New(fault.Invalid, "the job has no steps")
	}
	if same := findJob(w.st, func(job *internalv1.Job) bool { return job.Token == c.Job.Token }); same != nil && c.Job.Token != 0 {
		res.ObjectId = same.Id // a retry of a request whose outcome was unknown
		return nil
	}
	if err := admitJob(w.st, c); err != nil {
		return err
	}
	// The rehearsal finds the errors of later steps before the first one has changed anything.
	_, rehearsed, err := rehearsePlan(w.st, cmd, c.Plan)
	if err != nil {
		return err
	}
	res.Notice, res.Notices, res.Dropped = rehearsed.Notice, rehearsed.Notices, rehearsed.Dropped
	job := proto.CloneOf(c.Job)
	job.Owner = cmd.By
	if first := c.Plan.Steps[0]; first.Immediate {
		applied, err := applyChanges(w, cmd, first.Changes, job.Owner)
		if err != nil || applied.Notice != "" { // IF NOT EXISTS applies, and the undo must not drop the existing table
			return err
		}
		if job.Kind == internalv1.Job_KIND_CREATE_TABLE {
			job.Object = w.st.Views[viewIndex(w.st, applied.ObjectId)].Table
		}
		job.Step, job.Irreversible = 1, first.Irreversible
	}
	res.ObjectId = addPlannedJob(w, cmd, job, c.Plan).Id
	if job.Kind == internalv1.Job_KIND_ERASE {
		return startErasure(w, cmd, job, c.Erasure)
	}
	return nil
}

// admitJob rejects a job that exceeds a limit, or whose plan may be out of date.
func admitJob(st *internalv1.ClusterState, c *internalv1.StartJob) error {
	started := 0
	for _, job := range st.Jobs {
		if job.Token != 0 {
			started++
		}
	}
	switch {
	case started >= maxJobs:
		return fault.New(fault.Exhausted, "%d jobs are running, which is the limit; see SHOW JOBS", maxJobs)
	case proto.Size(c.Plan) > maxDefinition:
		return fault.New(fault.TooLarge, "the steps of the statement have %d bytes, but the limit is %d; divide the statement", proto.Size(c.Plan), maxDefinition)
	case c.Job.Kind == internalv1.Job_KIND_CREATE_TABLE:
		return nil
	case c.Job.Kind == internalv1.Job_KIND_APPLY_PROJECT:
		return CheckNotApplying(st)
	case jobObjectName(st, c.Job) == "":
		return fault.SQL(fault.NotFound, sqlUndefined, "the relation was dropped concurrently")
	case !ChangesDefinition(c.Job.Kind):
		return nil
	}
	if err := CheckUnchanging(st, c.Job.Object); err != nil {
		return err
	}
	if s := st.Streams[streamIndex(st, c.Job.Object)].Stream; s.Schema != c.Schema {
		return fault.SQL(fault.Conflict, sqlInUse, "%q was altered concurrently; run the statement again", s.Name).WithReason(ReasonBeingReplaced)
	}
	return nil
}

// addPlannedJob is addJob for a job that follows a plan.
func addPlannedJob(w *workingState, cmd header, job *internalv1.Job, plan *internalv1.JobPlan) *internalv1.Job {
	job.Plan, _ = proto.MarshalOptions{Deterministic: true}.Marshal(plan) // it has been decoded, or built from the state, so it is valid
	for _, step := range plan.Steps {
		job.Steps = append(job.Steps, step.Name)
	}
	return addJob(w, cmd, job)
}

// addJob gives a new job an ID and starts it.
func addJob(w *workingState, cmd header, job *internalv1.Job) *internalv1.Job {
	w.st.LastJobId++
	job.Id, job.State, job.Name, job.StartedUs = w.st.LastJobId, jobRunning, jobObjectName(w.st, job), int64(cmd.TimeUs)
	w.st.Jobs = append(slices.Clip(w.st.Jobs), job)
	w.changed = true
	return job
}

// jobAsSeen returns the index of a job, unless it has changed since a runner read it.
func jobAsSeen(st *internalv1.ClusterState, c *internalv1.UpdateJob) (int, error) {
	at := slices.IndexFunc(st.Jobs, func(job *internalv1.Job) bool {
		return job.Id == c.Id && job.Attempt == c.Attempt && job.Step == c.Step && job.State == c.State && !job.Undone
	})
	if at < 0 {
		return 0, fault.New(fault.Stale, "job %d has been continued or canceled by another request", c.Id)
	}
	return at, nil
}

func updateJob(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.UpdateJob) error {
	if c.Action == internalv1.UpdateJob_ACTION_CANCEL {
		return cancelJob(w, res, c)
	}
	at, err := jobAsSeen(w.st, c)
	if err != nil {
		return err
	}
	switch job := w.editJob(at); {
	case c.Action == internalv1.UpdateJob_ACTION_CLAIM:
		job.Attempt++
		if job.State == jobRunning { // otherwise the error says why the job is undone
			job.Error = boundedError(c.Error)
		}
	case c.Action == internalv1.UpdateJob_ACTION_ADVANCE && job.State == jobUndoing:
		job.Undone = true
		return applyUndo(w, cmd, job, c.Changes)
	case c.Action == internalv1.UpdateJob_ACTION_ADVANCE && int(job.Step) < len(job.Steps):
		job.Step, job.Irreversible, job.Error = job.Step+1, job.Irreversible || c.Irreversible, nil
		if int(job.Step) == len(job.Steps) {
			job.Unvalidated = nil
		}
		if job.Kind == internalv1.Job_KIND_APPLY_PROJECT {
			return advanceProject(w, cmd, job, c.Deployment)
		}
		_, err := applyChanges(w, cmd, c.Changes, job.Owner)
		return err
	case c.Action == internalv1.UpdateJob_ACTION_RECORD && job.Upgrade != nil:
		recordUpgrade(w, job, c)
	case c.Action == internalv1.UpdateJob_ACTION_FAIL && c.Error != nil:
		job.Undone = job.State == jobUndoing
		beginUndo(job, c.Error)
		abandonDeployment(w, job)
	default:
		return fault.New(fault.Internal, "action %s is not valid for job %d", c.Action, c.Id)
	}
	return nil
}

// beginUndo turns a job back. Without a completed step there is nothing to revert.
func beginUndo(job *internalv1.Job, why *internalv1.JobError) {
	job.State, job.Error, job.Undone = jobUndoing, boundedError(why), job.Undone || job.Step == 0
}

func cancelJob(w *workingState, res *internalv1.CommandResult, c *internalv1.UpdateJob) error {
	job := FindJob(w.st, c.Id)
	switch {
	case job == nil:
		return fault.SQL(fault.NotFound, sqlNoObject, "job %d does not exist; SHOW JOBS lists the jobs", c.Id)
	case job.State == jobSucceeded:
		return fault.SQL(fault.Conflict, "55000", "job %d has already succeeded", c.Id).WithReason(ReasonIrreversible)
	case job.State != jobRunning:
		return nil
	case job.Irreversible:
		return fault.SQL(fault.Conflict, "55000", "job %d can no longer be undone, so it runs to its end", c.Id).WithReason(ReasonIrreversible)
	}
	job = w.editJob(slices.Index(w.st.Jobs, job))
	beginUndo(job, cancellation(c.Error.GetMessage()))
	abandonDeployment(w, job)
	return dropBuilt(w, res, job)
}

func cancellation(message string) *internalv1.JobError {
	return &internalv1.JobError{Kind: uint32(fault.Canceled), Message: message}
}

// undoJobsOf turns back the jobs that wait for sessions which have ended.
func undoJobsOf(w *workingState, ended []*internalv1.Session) {
	for at, job := range w.st.Jobs {
		if RunsInSession(job) && slices.ContainsFunc(ended, func(s *internalv1.Session) bool { return proto.Equal(s, job.Session) }) {
			beginUndo(w.editJob(at), &internalv1.JobError{Kind: uint32(fault.Unavailable), Message: "the node that ran the statement has stopped; run the statement again"})
		}
	}
}

func boundedError(e *internalv1.JobError) *internalv1.JobError {
	if e == nil {
		return nil
	}
	e = proto.CloneOf(e)
	for _, text := range []*string{&e.Message, &e.Summary, &e.Detail} {
		*text = strings.ToValidUTF8((*text)[:min(len(*text), maxJobErrorText)], "")
	}
	return e
}

// reconcileJobs runs after each command that has changed the state old. It rejects the command if that interferes with a job. Otherwise it records
// the jobs that the command implies, and finishes those that have nothing left to do. created is the object in the command's result.
func reconcileJobs(w *workingState, cmd header, old *internalv1.ClusterState, command *internalv1.Command, created uint64) error {
	if !stateHas(w.st, recordedJobs) || slices.Equal(w.st.Jobs, old.Jobs) && slices.Equal(w.st.Streams, old.Streams) && slices.Equal(w.st.Views, old.Views) &&
		slices.Equal(w.st.PlainViews, old.PlainViews) && slices.Equal(w.st.Sinks, old.Sinks) && slices.Equal(w.st.Functions, old.Functions) {
		return nil
	}
	if err := checkJobConflicts(w.st, old, command.GetUpdateJob().GetId()); err != nil {
		return err
	}
	// New jobs are recorded first, so that a job with nothing to do ends in the same entry.
	recordImpliedJobs(w, cmd)
	recordBuild(w, cmd, command, created)
	if len(w.st.Jobs) == 0 {
		return nil
	}
	unfinished := make([]*internalv1.Job, 0, len(w.st.Jobs))
	for _, job := range w.st.Jobs {
		name := jobObjectName(w.st, job)
		state, why := jobOutcome(w.st, command, job, name != "")
		if state == job.State && name == job.Name {
			unfinished = append(unfinished, job)
			continue
		}
		if job = proto.CloneOf(job); name != "" {
			job.Name = name
		}
		if state == job.State {
			unfinished = append(unfinished, job)
			continue
		}
		job.State, job.Error, job.FinishedUs = state, boundedError(why), int64(cmd.TimeUs)
		job.Plan, job.Unvalidated, job.Upgrade = nil, nil, nil
		w.st.FinishedJobs = append(slices.Clone(w.st.FinishedJobs[max(0, len(w.st.FinishedJobs)-maxFinishedJobs+1):]), job)
	}
	w.st.Jobs = unfinished
	return nil
}

// jobOutcome returns the state that an unfinished job has after a command, and its error if it has ended.
func jobOutcome(st *internalv1.ClusterState, command *internalv1.Command, job *internalv1.Job, objectExists bool) (internalv1.Job_State, *internalv1.JobError) {
	rebuilding := func() bool { return ChangesDefinition(job.Kind) && PendingRows(st, job.Object) != nil }
	switch {
	case job.State == jobUndoing && (!objectExists || job.Undone && !rebuilding()):
		if job.Error.GetKind() == uint32(fault.Canceled) {
			return jobCanceled, job.Error
		}
		return jobFailed, job.Error
	case job.State == jobUndoing:
	case isImplied(job):
		return impliedOutcome(st, command, job, objectExists)
	case !objectExists && job.Kind != internalv1.Job_KIND_UPGRADE && job.Kind != internalv1.Job_KIND_APPLY_PROJECT && job.Kind != internalv1.Job_KIND_ERASE: // the files still have the erased records
		return jobCanceled, errDropped(job)
	case int(job.Step) == len(job.Steps) && !rebuilding():
		return jobSucceeded, nil
	}
	return job.State, nil
}

func errDropped(job *internalv1.Job) *internalv1.JobError {
	return &internalv1.JobError{Kind: uint32(fault.NotFound), SqlState: sqlUndefined, Message: quote(job.Name) + " was dropped concurrently"}
}

// jobObjectName returns the name of a job's relation or sink, or "" if it does not exist.
func jobObjectName(st *internalv1.ClusterState, job *internalv1.Job) string {
	if s := StreamByID(st, job.Object); s != nil {
		return s.Stream.Name
	}
	if v := ViewByID(st, job.Object); v != nil {
		return v.Name
	}
	if at := indexByID(st.Sinks, job.Object, (*internalv1.SinkDef).GetId); at >= 0 {
		return st.Sinks[at].Name
	}
	for _, v := range slices.Backward(st.Views) {
		if v.ReplacedBy == 0 && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Id == job.Object }) {
			return v.Name
		}
	}
	return ""
}
