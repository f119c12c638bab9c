package ddl

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// The names of steps, as SHOW JOBS reports them.
const (
	stepAddColumns = "add columns"
	stepFill       = "fill columns"
	stepEnforce    = "enforce constraints"
	stepValidate   = "validate constraints"
)

// jobSettings are the settings that can change the value of a DEFAULT or a CHECK.
var jobSettings = []string{"datestyle", "intervalstyle", "search_path", "timezone"}

// changeDefinition plans and runs a job that changes the columns or constraints of a relation. plan may return nil if there is nothing to do.
//
// It first waits for the relation's other jobs, for at most the statement timeout. A plan that has seen their columns would be wrong if they are undone.
func (al *Alterer) changeDefinition(ctx context.Context, relation string, plan func() (*internalv1.StartJob, error)) (*internalv1.CommandResult, error) {
	queue, cancel := retry.WithinDeadline(ctx, al.tx.Timeout())
	defer cancel()
	busy := func(c *catalogcache.Snapshot) error {
		if o := c.ByName[relation]; o != nil && o.Stream != nil {
			return catalog.CheckUnchanging(c.State, o.Stream.Id)
		}
		return nil
	}
	return retry.Call(queue, retry.Promptly, func(int) (*internalv1.CommandResult, bool, error) {
		if err := al.catalog.Sync(ctx); err != nil {
			return nil, false, err
		}
		_ = al.catalog.AwaitState(queue, func(c *catalogcache.Snapshot) bool { return busy(c) == nil }) // busy explains a timeout
		start, err := plan()
		if conflict := busy(al.catalog.Snapshot()); conflict != nil {
			if ctx.Err() != nil {
				return nil, false, fault.Wrap(fault.KindOfContext(ctx), conflict, "the statement was canceled")
			}
			return nil, true, conflict
		}
		if err != nil || start == nil {
			return &internalv1.CommandResult{}, false, err
		}
		if err := al.checkStaysMetricsStream(al.catalog.Snapshot(), relation, start.Plan); err != nil {
			return nil, false, err
		}
		commit := al.tx.CommitBeforeDDL
		if slices.ContainsFunc(start.Plan.Steps[0].Changes, renamesColumn) {
			commit = al.tx.CommitBeforeRename
		} else if removesColumn(start.Plan) {
			commit = al.tx.CommitAllBeforeDDL
		}
		if err := commit(ctx); err != nil { // the job's checks must see the transaction's rows
			return nil, false, err
		}
		res, err := al.runJob(ctx, start)
		return res, fault.HasReason(err, catalog.ReasonBeingReplaced), err
	})
}

func renamesColumn(cmd *internalv1.Command) bool {
	changes := cmd.GetAlterColumns().GetChanges()
	return len(changes) == 1 && changes[0].GetRename() != ""
}

// removesColumn reports whether a job drops or renames a column.
func removesColumn(plan *internalv1.JobPlan) bool {
	for _, step := range plan.Steps {
		for _, cmd := range step.Changes {
			if slices.ContainsFunc(cmd.GetAlterColumns().GetChanges(), func(c *internalv1.ColumnChange) bool { return c.GetDrop() || c.GetRename() != "" }) {
				return true
			}
		}
	}
	return false
}

// runJob runs a job, unless one command does all of its work at once.
func (al *Alterer) runJob(ctx context.Context, start *internalv1.StartJob) (*internalv1.CommandResult, error) {
	c, steps := al.catalog.Snapshot(), start.Plan.Steps
	al.listUnaffected(c, start.Plan)
	if only := steps[0]; len(steps) == 1 && len(only.Checks) == 0 && len(only.Changes) <= 1 && !slices.ContainsFunc(only.Changes, func(cmd *internalv1.Command) bool { return rebuildsRows(c, cmd) }) {
		if len(only.Changes) == 0 {
			return &internalv1.CommandResult{}, nil
		}
		if err := al.RefreshChanges(ctx, start.Job, only.Changes); err != nil {
			return nil, err
		}
		res, err := al.tx.Propose(ctx, only.Changes[0])
		return &internalv1.CommandResult{Notice: res.GetNotice(), Notices: res.GetNotices()}, err // like a job, it does not report a column's sequence as dropped
	}
	start.Plan.Settings = al.session.SaveSettings()
	maps.DeleteFunc(start.Plan.Settings, func(name, _ string) bool {
		return !slices.Contains(jobSettings, name) && !defaultReads(start.Plan, name)
	})
	return al.tx.RunJob(ctx, jobs.Request{Start: start})
}

// rebuildsRows reports whether a command may change the layout of a table's rows.
func rebuildsRows(c *catalogcache.Snapshot, cmd *internalv1.Command) bool {
	o := c.ByName[cmd.GetAlterColumns().GetName()]
	return o != nil && o.Kind == syntax.ObjectTable && slices.ContainsFunc(cmd.GetAlterColumns().Changes, changesLayout)
}

func changesLayout(ch *internalv1.ColumnChange) bool {
	return ch.GetAdd() != nil || ch.GetDrop() || ch.GetRename() != "" || ch.GetBecome() != "" || ch.GetConvert() != nil
}

// listUnaffected completes the changes of a plan, so that the catalog can rehearse them.
func (al *Alterer) listUnaffected(c *catalogcache.Snapshot, plan *internalv1.JobPlan) {
	for _, step := range plan.Steps {
		for _, cmd := range step.Changes {
			if alter := cmd.GetAlterColumns(); alter != nil {
				alter.Unaffected = al.unaffected(c, alter.Name, alter.Changes)
			}
		}
	}
}

// jobPlanner collects the steps of a job on a stream or table, and their undo.
type jobPlanner struct {
	catalog  *catalogcache.Snapshot
	relation *sql.Object
	schema   uint32 // of the relation, before the job
	job      *internalv1.Job
	steps    []*internalv1.JobStep

	// What reverts the steps so far.
	undoKeys    []string
	undoColumns []*internalv1.ColumnChange
}

// addStep appends a step. The caller has already recorded what reverts it.
func (p *jobPlanner) addStep(step *internalv1.JobStep) {
	if step.Irreversible {
		p.undoKeys, p.undoColumns = nil, nil
	}
	if len(p.undoKeys) > 0 { // first, because a primary key keeps its columns NOT NULL
		step.Undo = append(step.Undo, constraintsCommand(&internalv1.ChangeConstraints{Log: p.relation.Stream.Id, Drop: slices.Clone(p.undoKeys)}))
	}
	if len(p.undoColumns) > 0 {
		undo := &internalv1.AlterColumns{Name: p.relation.Name, Changes: slices.Clone(p.undoColumns)}
		slices.Reverse(undo.Changes)
		step.Undo = append(step.Undo, alterCommand(undo))
	}
	p.steps = append(p.steps, step)
}

// addKeys appends the steps that enforce and then validate UNIQUE constraints and foreign keys.
func (p *jobPlanner) addKeys(added *internalv1.ChangeConstraints) {
	checks := rowSource{table: p.relation}.keyChecks(p.catalog, added)
	p.enforces(keyNames(added))
	p.addStep(&internalv1.JobStep{Name: stepEnforce, Checks: checks, Changes: []*internalv1.Command{constraintsCommand(added)}})
	p.addStep(&internalv1.JobStep{Name: stepValidate, AwaitWriters: true, Checks: checks})
}

// enforces records that the next step adds UNIQUE constraints or foreign keys.
func (p *jobPlanner) enforces(keys []string) {
	p.undoKeys, p.job.Unvalidated = append(p.undoKeys, keys...), append(p.job.Unvalidated, keys...)
}

func (p *jobPlanner) start() *internalv1.StartJob {
	p.job.Object = p.relation.Stream.Id
	return &internalv1.StartJob{Job: p.job, Plan: &internalv1.JobPlan{Steps: p.steps}, Schema: p.schema}
}

// singleStep returns a job that applies commands atomically, and then only waits for the rows of its table. table is nil if it does not exist.
func singleStep(kind internalv1.Job_Kind, table *sql.Object, name string, changes ...*internalv1.Command) *internalv1.StartJob {
	start := &internalv1.StartJob{Job: &internalv1.Job{Kind: kind}, Plan: &internalv1.JobPlan{Steps: []*internalv1.JobStep{{Name: name, Changes: changes, Irreversible: true}}}}
	if table != nil {
		start.Job.Object, start.Schema = table.Stream.GetId(), table.Stream.GetSchema()
	}
	return start
}

func keyNames(added *internalv1.ChangeConstraints) (names []string) {
	for _, u := range added.GetAddUniques() {
		names = append(names, u.Name)
	}
	for _, r := range added.GetAddReferences() {
		names = append(names, r.Name)
	}
	return names
}

func alterCommand(c *internalv1.AlterColumns) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: c}}
}

func constraintsCommand(c *internalv1.ChangeConstraints) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_ChangeConstraints{ChangeConstraints: c}}
}

func addColumn(col *millracev1.Column) *internalv1.ColumnChange {
	return &internalv1.ColumnChange{Column: col.Name, What: &internalv1.ColumnChange_Add{Add: col}}
}

// dropColumn drops a column if it exists.
func dropColumn(name string) *internalv1.ColumnChange {
	return &internalv1.ColumnChange{Column: name, Lenient: true, What: &internalv1.ColumnChange_Drop{Drop: true}}
}

func renameColumn(name, to string) *internalv1.ColumnChange {
	return &internalv1.ColumnChange{Column: name, What: &internalv1.ColumnChange_Rename{Rename: to}}
}

func setNotNull(column string, notNull bool) *internalv1.ColumnChange {
	return &internalv1.ColumnChange{Column: column, What: &internalv1.ColumnChange_SetNotNull{SetNotNull: notNull}}
}

// dropCheck drops a CHECK constraint if it exists.
func dropCheck(name string) *internalv1.ColumnChange {
	return &internalv1.ColumnChange{Column: name, Lenient: true, What: &internalv1.ColumnChange_DropCheck{DropCheck: true}}
}

// defaultReads reports whether a setting is a custom one, and a job fills in a DEFAULT that calls a function, which may read it.
func defaultReads(plan *internalv1.JobPlan, setting string) bool {
	for _, step := range plan.Steps {
		for _, cmd := range step.Changes {
			for _, change := range cmd.GetAlterColumns().GetChanges() {
				if strings.Contains(setting, ".") && strings.Contains(change.GetAdd().GetDefault(), "(") && change.GetAdd().Fill == nil {
					return true
				}
			}
		}
	}
	return false
}
