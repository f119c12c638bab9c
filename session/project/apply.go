package project

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// The steps of the job.
const (
	stepPrepare = iota
	stepBuild
	stepFinish
)

// apply starts the job for a migration. The tag ends with the job's ID, unless there is nothing to do.
func (ex *Executor) apply(ctx context.Context, st *syntax.Project, m *migration, out result.Output) (string, error) {
	if err := cmp.Or(ex.Tx.BeginDDL(st.Tag()), m.checkLosses(st.AllowLoss)); err != nil {
		return "", err
	}
	if err := m.adopt(ctx, len(m.changes) == 0); err != nil {
		return "", err
	}
	m.project.DropsProtected = m.dropsProtected
	if len(m.changes) == 0 {
		return st.Tag(), m.write(out)
	}
	for _, c := range m.changes {
		m.project.Changes = append(m.project.Changes, &internalv1.Origin{Action: auditAction(c.action, c.object), Object: c.name})
		// A retention may remove the first records while the job runs, so a change counts even if it loses nothing yet.
		if slices.Contains(st.AllowLoss, c.name) || slices.Contains(st.AllowLoss, syntax.AllObjects) && (len(c.losses) > 0 || c.isMaterialized()) {
			m.project.Losses = append(m.project.Losses, c.name)
		}
	}
	const maxAudited = 100 // the entries for the objects are complete
	for _, text := range m.audited[:min(len(m.audited), maxAudited)] {
		m.project.Changes = append(m.project.Changes, auditedAs(text))
	}
	if err := ex.Tx.CommitAllBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.Tx.RunJob(ctx, jobs.Request{Background: st.NoWait, Start: &internalv1.StartJob{
		Job:  &internalv1.Job{Kind: internalv1.Job_KIND_APPLY_PROJECT},
		Plan: &internalv1.JobPlan{Project: m.project, Steps: []*internalv1.JobStep{stepPrepare: {Name: "prepare"}, stepBuild: {Name: "build views"}, stepFinish: {Name: "finish"}}},
	}})
	if err != nil {
		return "", err
	}
	return fmt.Sprint(st.Tag(), " ", res.ObjectId), cmp.Or(m.write(out), ex.Tx.EndDDL(st.Tag(), out))
}

func auditAction(action string, o object) string {
	return strings.ToUpper(action) + " " + keyword(o.kind)
}

func (m *migration) checkLosses(allowed []string) error {
	for _, c := range m.changes {
		if len(c.losses) > 0 && !slices.Contains(allowed, c.name) && !slices.Contains(allowed, syntax.AllObjects) {
			return fault.SQL(fault.Conflict, "55000", "%v would lose %s; review the plan, and allow this with --allow-data-loss=%s, or in SQL with allow_data_loss = %s",
				c.object, strings.Join(c.losses, ", and "), c.name, syntax.LiteralText(c.name)).WithReason(ddl.ReasonDataLoss)
		}
	}
	return nil
}

// Step does the work of a job's current step in a session of its owner, and completes done. It plans the project again, and therefore continues
// wherever an earlier attempt has stopped.
func (ex *Executor) Step(ctx context.Context, s Session, job *internalv1.Job, project *internalv1.Project, done *internalv1.UpdateJob) error {
	err := ex.step(ctx, s, job, project, done)
	if err == nil || ctx.Err() != nil || jobs.Transient(err) {
		return err
	}
	if missing := ex.notRecreated(project); len(missing) > 0 {
		return reworded(err, fmt.Sprintf("%v; until a corrected project is applied, these objects stay dropped: %s", err, strings.Join(missing, ", ")))
	}
	return err
}

// notRecreated returns the names of the objects that a job has dropped in order to create them again, and that do not exist now.
func (ex *Executor) notRecreated(project *internalv1.Project) (names []string) {
	existing := inventoryOf(ex.Catalog.Snapshot()).objects
	for _, c := range project.Changes {
		if strings.HasPrefix(c.Action, strings.ToUpper(actionRecreate)) && !slices.ContainsFunc(existing, func(o object) bool { return o.name == c.Object }) {
			names = append(names, c.Object)
		}
	}
	return names
}

func (ex *Executor) step(ctx context.Context, s Session, job *internalv1.Job, project *internalv1.Project, done *internalv1.UpdateJob) error {
	if job.Step == stepBuild {
		done.Irreversible = true
		return ex.Views.AwaitStaged(ctx, catalog.DeploymentOf(job))
	}
	// The first pass runs the statements, and the second confirms that none is left. Renames have a pass of their own. More are needed
	// only after concurrent changes.
	const maxPasses = 5
	ex.Tx.ProtectedOrigin = project.DropsProtected
	for range maxPasses {
		m, err := ex.planAgain(ctx, project)
		if err != nil {
			return err
		}
		for _, r := range m.renamed {
			if err := ex.run(ctx, s, statement{text: r.text, from: r.source}); err != nil {
				return err
			}
		}
		if len(m.renamed) > 0 {
			continue
		}
		statements := slices.Concat(m.prepare, m.protect)
		if job.Step == stepFinish {
			statements = slices.Concat(m.prepare, m.deployed, m.finish)
		}
		if len(statements) == 0 {
			if job.Step == stepFinish {
				return m.adopt(ctx, true)
			}
			m.withholdPrivileges()
			done.Deployment = m.deployment
			return nil
		}
		if job.Step == stepPrepare && m.dropsEarly {
			if err := m.checkRows(ctx, s, job); err != nil {
				return err
			}
		}
		blocking, began := m.blockingViews(), time.Now()
		for _, st := range statements {
			// A replaced view stays until its obsolete readers have been dropped.
			if err := ex.Views.RetireNow(ctx, blocking, began); err != nil {
				return err
			}
			if err := ex.run(ctx, s, st); err != nil {
				return err
			}
		}
	}
	return catalog.ErrInterfered
}

// planAgain plans a project for its job.
func (ex *Executor) planAgain(ctx context.Context, project *internalv1.Project) (*migration, error) {
	if err := ex.Catalog.Sync(ctx); err != nil {
		return nil, err
	}
	m, err := ex.plan(ctx, project)
	if err != nil {
		return nil, err
	}
	return m, m.checkLosses(project.Losses)
}

// blockingViews returns the replaced views that read something which the migration drops.
func (m *migration) blockingViews() []uint64 {
	g := m.current.Graph
	var readers []uint64
	for _, id := range m.dropsFrom {
		for _, n := range g.Readers(id) {
			readers = append(readers, n.ID)
		}
	}
	affected := g.Affected(depgraph.Input, readers...)
	return slices.DeleteFunc(replacedViews(m.current.Snapshot), func(id uint64) bool { return !slices.Contains(affected, g.Node(id)) })
}
