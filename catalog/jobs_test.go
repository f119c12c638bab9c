package catalog

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// jobCluster is an upgraded cluster with a table t (id).
type jobCluster struct {
	t   *testing.T
	st  *internalv1.ClusterState
	log uint64
}

func newJobCluster(t *testing.T) *jobCluster {
	c := &jobCluster{t: t, st: EmptyState()}
	c.must(&internalv1.Command{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
		ClusterId: "c", PartitionCount: 1, Replicas: 1, Member: &internalv1.Member{Id: "n", Name: "n", Grpc: "n:1", Weight: 1},
	}}})
	c.must(&internalv1.Command{Op: &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{Log: &internalv1.StreamDef{
		Stream: &streamv1.Stream{Name: "t", PrimaryKey: []string{"id"}, Columns: []*millracev1.Column{{Name: "id", Type: "bigint"}}},
	}}}})
	c.log = c.st.Streams[0].Stream.Id
	return c
}

func (c *jobCluster) apply(cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	c.t.Helper()
	cmd.Version, cmd.Tick = CurrentVersion, c.st.Index+1
	old, before := c.st, proto.CloneOf(c.st)
	next, res, err := Try(old, cmd)
	if !proto.Equal(old, before) {
		c.t.Fatalf("%v changed the published state", cmd)
	}
	c.st = next
	return res, err
}

func (c *jobCluster) must(cmd *internalv1.Command) uint64 {
	c.t.Helper()
	res, err := c.apply(cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	return res.ObjectId
}

func (c *jobCluster) expectState(id uint64, want internalv1.Job_State) {
	c.t.Helper()
	if job := FindJob(c.st, id); job.GetState() != want {
		c.t.Fatalf("job %d is %v, want %s", id, job, want)
	}
}

func addColumnTo(table, column string) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: &internalv1.AlterColumns{Name: table, Changes: []*internalv1.ColumnChange{
		{Column: column, What: &internalv1.ColumnChange_Add{Add: &millracev1.Column{Name: column, Type: "text"}}},
	}}}}
}

// startAdding returns the command that starts a job which adds a column, and then has one more step.
func (c *jobCluster) startAdding(column string, token uint64) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_StartJob{StartJob: &internalv1.StartJob{
		Job: &internalv1.Job{Kind: internalv1.Job_KIND_ALTER_TABLE, Object: c.log, Token: token}, Schema: c.st.Streams[0].Stream.Schema,
		Plan: &internalv1.JobPlan{Steps: []*internalv1.JobStep{{Name: "add", Changes: []*internalv1.Command{addColumnTo("t", column)}}, {Name: "check"}}},
	}}}
}

// update returns a request for a job as it is now.
func (c *jobCluster) update(id uint64, action internalv1.UpdateJob_Action, changes ...*internalv1.Command) *internalv1.Command {
	job := FindJob(c.st, id)
	return &internalv1.Command{Op: &internalv1.Command_UpdateJob{UpdateJob: &internalv1.UpdateJob{
		Id: id, Action: action, Attempt: job.Attempt, Step: job.Step, State: job.State, Changes: changes,
	}}}
}

const (
	claim   = internalv1.UpdateJob_ACTION_CLAIM
	advance = internalv1.UpdateJob_ACTION_ADVANCE
	cancel  = internalv1.UpdateJob_ACTION_CANCEL
)

func TestJobFencesItsRunners(t *testing.T) {
	c := newJobCluster(t)
	start := c.startAdding("a", 1)
	id := c.must(start)
	if again := c.must(start); again != id || len(c.st.Jobs) != 1 {
		t.Fatalf("a repeated request started job %d", again)
	}
	stale := func(what string, cmd *internalv1.Command) {
		t.Helper()
		if _, err := c.apply(cmd); fault.KindOf(err) != fault.Stale {
			t.Errorf("%s: got %v", what, err)
		}
	}
	c.must(c.update(id, claim))
	deposed := c.update(id, advance, addColumnTo("t", "a"))
	c.must(c.update(id, claim))
	stale("a step of a deposed runner", deposed)
	first := c.update(id, advance, addColumnTo("t", "a"))
	c.must(first)
	stale("a repeated step", first)
	second := c.update(id, advance)
	c.must(c.update(id, cancel))
	stale("a step of a canceled job", second)

	rows := RowsOf(c.st, c.log).Id
	c.must(c.update(id, advance, DropColumns("t", []string{"a"})))
	c.expectState(id, jobCanceled)
	if s := c.st.Streams[0].Stream; len(c.st.Views) != 1 || c.st.Views[0].Id != rows || c.st.Views[0].Schema != s.Schema || len(s.Columns) != 1 {
		t.Errorf("the undo did not abandon the new rows: %v", c.st.Views)
	}
}

func TestJobExcludesOtherChanges(t *testing.T) {
	c := newJobCluster(t)
	id := c.must(c.startAdding("a", 1))
	for _, cmd := range []*internalv1.Command{
		c.startAdding("b", 2), addColumnTo("t", "b"), {Op: &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{Name: "t", To: "u"}}},
	} {
		if _, err := c.apply(cmd); !fault.HasReason(err, ReasonBeingReplaced) {
			t.Errorf("%v: got %v", cmd, err)
		}
	}
	c.must(&internalv1.Command{Op: &internalv1.Command_CommentOn{CommentOn: &internalv1.CommentOn{Name: "t", Comment: "allowed"}}})
	irreversible := c.update(id, advance, addColumnTo("t", "a"))
	irreversible.GetUpdateJob().Irreversible = true
	c.must(irreversible)
	if _, err := c.apply(c.update(id, cancel)); !fault.HasReason(err, ReasonIrreversible) {
		t.Errorf("canceling after the point of no return: got %v", err)
	}
	c.must(&internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{Names: []string{"t"}}}})
	c.expectState(id, jobCanceled)
}

func TestJobHistoryIsBounded(t *testing.T) {
	c := newJobCluster(t)
	if _, err := c.apply(c.startAdding("id", 1)); fault.KindOf(err) != fault.Exists {
		t.Errorf("a job whose step the catalog would reject: got %v", err)
	}
	for token := range uint64(maxFinishedJobs + 1) {
		c.must(c.update(c.must(c.startAdding("a", token+1)), cancel))
	}
	if len(c.st.Jobs) != 0 || len(c.st.FinishedJobs) != maxFinishedJobs || FindJob(c.st, 1) != nil {
		t.Errorf("%d jobs are unfinished, and %d are in the history", len(c.st.Jobs), len(c.st.FinishedJobs))
	}
}

func TestBuildJobs(t *testing.T) {
	c := newJobCluster(t)
	restart := func() {
		rows := RowsOf(c.st, c.log)
		c.must(&internalv1.Command{Op: &internalv1.Command_RestartView{RestartView: &internalv1.RestartView{Id: rows.Id, CreatedTick: rows.CreatedTick}}})
	}
	restart()
	restart()
	if len(c.st.Jobs) != 1 || c.st.Jobs[0].Kind != internalv1.Job_KIND_RESTART_VIEW {
		t.Fatalf("two restarts of a view have the jobs %v", c.st.Jobs)
	}
	if _, err := c.apply(c.update(1, cancel)); !fault.HasReason(err, ReasonIrreversible) {
		t.Errorf("canceling a restart: got %v", err)
	}
	c.must(c.update(1, advance))
	c.expectState(1, jobSucceeded)
}
