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

func (a *application) startJob(c *internalv1.StartJob) error {
	if c.Job == nil || len(c.Plan.GetSteps()) == 0 {
		return fault.New(fault.Invalid, "the job has no steps")
	}
	if same := findJob(a.st, func(job *internalv1.Job) bool { return job.Token == c.Job.Token }); same != nil && c.Job.Token != 0 {
		a.res.ObjectId = same.Id // a retry of a request whose outcome was unknown
		return nil
	}
	if err := a.admitJob(c); err != nil {
		return err
	}
	_, res, err := a.rehearse(c.Plan)
	if err != nil {
		return err
	}
	a.res.Notice, a.res.Notices, a.res.Dropped = res.Notice, res.Notices, res.Dropped
	job := proto.CloneOf(c.Job)
	job.Owner = a.cmd.By
	if first := c.Plan.Steps[0]; first.Immediate {
		res, err := a.applyChanges(first.Changes, job.Owner)
		if err != nil || res.Notice != "" { // IF NOT EXISTS applies, and the undo must not drop the existing table
			return err
		}
		if job.Kind == internalv1.Job_KIND_CREATE_TABLE {
			job.Object = a.st.Views[a.view(res.ObjectId)].Table
		}
		job.Step, job.Irreversible = 1, first.Irreversible
	}
	a.res.ObjectId = a.addPlannedJob(job, c.Plan).Id
	if job.Kind == internalv1.Job_KIND_ERASE {
		return a.startErasure(job, c.Erasure)
	}
	return nil
}

// admitJob rejects a job that exceeds a limit, or whose plan may be out of date.
func (a *application) admitJob(c *internalv1.StartJob) error {
	started := 0
	for _, job := range a.st.Jobs {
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
		return CheckNotApplying(a.st)
	case a.jobObjectName(c.Job) == "":
		return fault.SQL(fault.NotFound, sqlUndefined, "the relation was dropped concurrently")
	case !ChangesDefinition(c.Job.Kind):
		return nil
	}
	if err := CheckUnchanging(a.st, c.Job.Object); err != nil {
		return err
	}
	if s := a.st.Streams[a.stream(c.Job.Object)].Stream; s.Schema != c.Schema {
		return fault.SQL(fault.Conflict, sqlInUse, "%q was altered concurrently; run the statement again", s.Name).WithReason(ReasonBeingReplaced)
	}
	return nil
}

// Rehearse returns the state after all steps of a plan, and their notices, as if no step had to wait for rows.
func Rehearse(st *internalv1.ClusterState, plan *internalv1.JobPlan) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	return (&application{st: st, index: st.Index + 1, cmd: &internalv1.Command{Version: st.Version, Tick: st.TickCeiling}}).rehearse(plan)
}

func (a *application) rehearse(plan *internalv1.JobPlan) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	trial := &application{st: fork(a.st), index: a.index, cmd: a.cmd, res: &internalv1.CommandResult{}}
	var notices []string
	for _, step := range plan.Steps {
		res, err := trial.applyChanges(step.Changes, a.cmd.By)
		if err != nil {
			return nil, nil, err
		}
		notices, trial.res.Dropped = append(notices, noticesOf(res)...), append(trial.res.Dropped, res.Dropped...)
		for _, v := range trial.st.Views {
			if v.Id >= a.st.NextObjectId && v.Replaces != 0 {
				if err := trial.swapView(&internalv1.SwapView{Id: v.Id}); err != nil {
					return nil, nil, err
				}
			}
		}
	}
	trial.setNotices(notices)
	return trial.st, trial.res, nil
}

func noticesOf(res *internalv1.CommandResult) []string {
	if len(res.Notices) == 0 && res.Notice != "" {
		return []string{res.Notice}
	}
	return res.Notices
}

// applyChanges applies the commands of a step on behalf of a role. The result has the notices of all, and the object of the last.
func (a *application) applyChanges(changes []*internalv1.Command, by uint64) (*internalv1.CommandResult, error) {
	all := &application{res: &internalv1.CommandResult{}}
	var notices []string
	for _, change := range changes {
		switch change.Op.(type) {
		case *internalv1.Command_AlterColumns, *internalv1.Command_ChangeConstraints, *internalv1.Command_CreateTable, *internalv1.Command_DropObjects,
			*internalv1.Command_DropIndex, *internalv1.Command_TruncateStream, *internalv1.Command_AlterConnector:
		default: // some commands need the leader's preparation, or a tick of their own
			return nil, fault.New(fault.Internal, "a job cannot apply the command %T", change.Op)
		}
		part := &application{st: a.st, index: a.index, res: &internalv1.CommandResult{}, ownAccess: a.ownAccess,
			cmd: &internalv1.Command{Version: a.cmd.Version, TimeUs: a.cmd.TimeUs, Tick: a.cmd.Tick, By: by, Withhold: a.cmd.Withhold, Op: change.Op}}
		if err := part.dispatch(a.st); err != nil {
			return nil, err
		}
		a.ownAccess, a.changed = part.ownAccess, a.changed || part.changed
		notices, all.res.ObjectId = append(notices, noticesOf(part.res)...), part.res.ObjectId
		if change.GetDropObjects() != nil {
			all.res.Dropped = append(all.res.Dropped, part.res.Dropped...)
		}
	}
	all.setNotices(notices)
	return all.res, nil
}

// addPlannedJob is addJob for a job that follows a plan.
func (a *application) addPlannedJob(job *internalv1.Job, plan *internalv1.JobPlan) *internalv1.Job {
	job.Plan, _ = proto.MarshalOptions{Deterministic: true}.Marshal(plan) // it has been decoded, or built from the state, so it is valid
	for _, step := range plan.Steps {
		job.Steps = append(job.Steps, step.Name)
	}
	return a.addJob(job)
}

// addJob gives a new job an ID and starts it.
func (a *application) addJob(job *internalv1.Job) *internalv1.Job {
	a.st.LastJobId++
	job.Id, job.State, job.Name, job.StartedUs = a.st.LastJobId, jobRunning, a.jobObjectName(job), int64(a.cmd.GetTimeUs())
	a.st.Jobs = append(slices.Clip(a.st.Jobs), job)
	a.changed = true
	return job
}

// editJob replaces the unfinished job at an index with a copy that the caller may modify.
func (a *application) editJob(at int) *internalv1.Job {
	job := proto.CloneOf(a.st.Jobs[at])
	a.st.Jobs = slices.Clone(a.st.Jobs)
	a.st.Jobs[at] = job
	a.changed = true
	return job
}

// jobAsSeen returns the index of a job, unless it has changed since a runner read it.
func (a *application) jobAsSeen(c *internalv1.UpdateJob) (int, error) {
	at := slices.IndexFunc(a.st.Jobs, func(job *internalv1.Job) bool {
		return job.Id == c.Id && job.Attempt == c.Attempt && job.Step == c.Step && job.State == c.State && !job.Undone
	})
	if at < 0 {
		return 0, fault.New(fault.Stale, "job %d has been continued or canceled by another request", c.Id)
	}
	return at, nil
}

func (a *application) updateJob(c *internalv1.UpdateJob) error {
	if c.Action == internalv1.UpdateJob_ACTION_CANCEL {
		return a.cancelJob(c)
	}
	at, err := a.jobAsSeen(c)
	if err != nil {
		return err
	}
	switch job := a.editJob(at); {
	case c.Action == internalv1.UpdateJob_ACTION_CLAIM:
		job.Attempt++
		if job.State == jobRunning { // otherwise the error says why the job is undone
			job.Error = boundedError(c.Error)
		}
	case c.Action == internalv1.UpdateJob_ACTION_ADVANCE && job.State == jobUndoing:
		job.Undone = true
		return a.applyUndo(job, c.Changes)
	case c.Action == internalv1.UpdateJob_ACTION_ADVANCE && int(job.Step) < len(job.Steps):
		job.Step, job.Irreversible, job.Error = job.Step+1, job.Irreversible || c.Irreversible, nil
		if int(job.Step) == len(job.Steps) {
			job.Unvalidated = nil
		}
		if job.Kind == internalv1.Job_KIND_APPLY_PROJECT {
			return a.advanceProject(job, c.Deployment)
		}
		_, err := a.applyChanges(c.Changes, job.Owner)
		return err
	case c.Action == internalv1.UpdateJob_ACTION_FAIL && c.Error != nil:
		job.Undone = job.State == jobUndoing
		beginUndo(job, c.Error)
		a.abandonDeployment(job)
	default:
		return fault.New(fault.Internal, "action %s is not valid for job %d", c.Action, c.Id)
	}
	return nil
}

// beginUndo turns a job back. Without a completed step there is nothing to revert.
func beginUndo(job *internalv1.Job, why *internalv1.JobError) {
	job.State, job.Error, job.Undone = jobUndoing, boundedError(why), job.Undone || job.Step == 0
}

func (a *application) cancelJob(c *internalv1.UpdateJob) error {
	job := FindJob(a.st, c.Id)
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
	job = a.editJob(slices.Index(a.st.Jobs, job))
	beginUndo(job, cancellation(c.Error.GetMessage()))
	a.abandonDeployment(job)
	return a.dropBuilt(job)
}

func cancellation(message string) *internalv1.JobError {
	return &internalv1.JobError{Kind: uint32(fault.Canceled), Message: message}
}

// undoJobsOf turns back the jobs that wait for sessions which have ended.
func (a *application) undoJobsOf(ended []*internalv1.Session) {
	for at, job := range a.st.Jobs {
		if RunsInSession(job) && slices.ContainsFunc(ended, func(s *internalv1.Session) bool { return proto.Equal(s, job.Session) }) {
			beginUndo(a.editJob(at), &internalv1.JobError{Kind: uint32(fault.Unavailable), Message: "the node that ran the statement has stopped; run the statement again"})
		}
	}
}

// applyUndo reverts a job's changes. Rows that are still being built with its columns are abandoned, so that the undo does not wait for them.
func (a *application) applyUndo(job *internalv1.Job, changes []*internalv1.Command) error {
	abandoned := PendingRows(a.st, job.Object)
	if abandoned == nil || !ChangesDefinition(job.Kind) {
		_, err := a.applyChanges(changes, job.Owner)
		return err
	}
	a.dropPending(abandoned.Replaces)
	if _, err := a.applyChanges(changes, job.Owner); err != nil {
		return err
	}
	rows, next := RowsOf(a.st, job.Object), PendingRows(a.st, job.Object)
	if next == nil {
		return fault.New(fault.Internal, "the undo of job %d does not revert its change of columns", job.Id)
	}
	if sameLayout(rows, next) { // the current rows never had the job's columns
		a.dropPending(rows.Id)
		v := a.editView(a.view(rows.Id))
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
// the jobs that the command implies, and finishes those that have nothing left to do.
func (a *application) reconcileJobs(old *internalv1.ClusterState) error {
	if a.st.Version <= release03 || slices.Equal(a.st.Jobs, old.Jobs) && slices.Equal(a.st.Streams, old.Streams) && slices.Equal(a.st.Views, old.Views) &&
		slices.Equal(a.st.PlainViews, old.PlainViews) && slices.Equal(a.st.Sinks, old.Sinks) && slices.Equal(a.st.Functions, old.Functions) {
		return nil
	}
	if err := a.checkJobConflicts(old); err != nil {
		return err
	}
	a.recordImpliedJobs()
	a.recordBuild()
	if len(a.st.Jobs) == 0 {
		return nil
	}
	names, unfinished := jobObjectNames(a.st), make([]*internalv1.Job, 0, len(a.st.Jobs))
	for _, job := range a.st.Jobs {
		name := names[job.Object]
		state, why := a.outcome(job, name != "")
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
		job.State, job.Error, job.FinishedUs = state, boundedError(why), int64(a.cmd.TimeUs)
		job.Plan, job.Unvalidated = nil, nil
		a.st.FinishedJobs = append(slices.Clone(a.st.FinishedJobs[max(0, len(a.st.FinishedJobs)-maxFinishedJobs+1):]), job)
	}
	a.st.Jobs = unfinished
	return nil
}

// outcome returns the state that an unfinished job has after a command, and its error if it has ended.
func (a *application) outcome(job *internalv1.Job, objectExists bool) (internalv1.Job_State, *internalv1.JobError) {
	rebuilding := func() bool { return ChangesDefinition(job.Kind) && PendingRows(a.st, job.Object) != nil }
	switch {
	case job.State == jobUndoing && (!objectExists || job.Undone && !rebuilding()):
		if job.Error.GetKind() == uint32(fault.Canceled) {
			return jobCanceled, job.Error
		}
		return jobFailed, job.Error
	case job.State == jobUndoing:
	case isImplied(job):
		return a.impliedOutcome(job, objectExists)
	case !objectExists && job.Kind != internalv1.Job_KIND_APPLY_PROJECT && job.Kind != internalv1.Job_KIND_ERASE: // the files still have the erased records
		return jobCanceled, errDropped(job)
	case int(job.Step) == len(job.Steps) && !rebuilding():
		return jobSucceeded, nil
	}
	return job.State, nil
}

func errDropped(job *internalv1.Job) *internalv1.JobError {
	return &internalv1.JobError{Kind: uint32(fault.NotFound), SqlState: sqlUndefined, Message: quote(job.Name) + " was dropped concurrently"}
}

// jobObjectNames maps the IDs of everything that can have a job to the name of the relation or sink.
func jobObjectNames(st *internalv1.ClusterState) map[uint64]string {
	names := make(map[uint64]string, len(st.Streams)+len(st.Views))
	eachJobObject(st, func(id uint64, name string) { names[id] = name })
	return names
}

// jobObjectName returns the name of a job's relation or sink, or "" if it does not exist.
func (a *application) jobObjectName(job *internalv1.Job) (found string) {
	eachJobObject(a.st, func(id uint64, name string) {
		if id == job.Object {
			found = name
		}
	})
	return found
}

func eachJobObject(st *internalv1.ClusterState, visit func(id uint64, name string)) {
	for _, s := range st.Streams {
		visit(s.Stream.Id, s.Stream.Name)
	}
	for _, v := range st.Views {
		visit(v.Id, v.Name)
		for _, ix := range v.Indexes {
			if v.ReplacedBy == 0 {
				visit(ix.Id, v.Name)
			}
		}
	}
	for _, s := range st.Sinks {
		visit(s.Id, s.Name)
	}
}
