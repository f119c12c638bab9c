package ddl

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// runnable rejects a plan that the view runtime cannot run.
func runnable(name string, p *plan.Plan) error {
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			if s := p.Stages[i].Ops[j].Scan; s != nil && s.Kind == plan.ScanDead {
				return fault.SQL(fault.Unsupported, "0A000", "view %q reads dead letters, which only ad hoc queries can read", name)
			}
		}
		if _, err := dataflow.New(p.Stages[i].Ops, operator.Env{Mode: dataflow.Live}); err != nil {
			return fault.Wrap(fault.Unsupported, err, "view %q", name)
		}
	}
	return nil
}

// viewPlan is the plan of a view and its dependencies.
type viewPlan struct {
	plan    *plan.Plan
	depends []uint64
}

func (ex *Executor) CreateView(ctx context.Context, st *syntax.CreateView, out result.Output) (string, error) {
	if err := ex.tx.BeginDDL("CREATE MATERIALIZED VIEW"); err != nil {
		return "", err
	}
	var planned viewPlan
	res, err := ex.proposeView(ctx, st, nil, out, func(c sql.Catalog) (_ viewPlan, err error) {
		planned, err = ex.viewPlanner(ctx, st)(c)
		return planned, err
	})
	if err != nil {
		return "", err
	}
	if res.Notice == "" { // otherwise the view existed, and this plan is not used
		for _, text := range explain.Unbounded(st.Name, planned.plan) {
			if err := out.Notice("00000", text); err != nil {
				return "", err
			}
		}
		if st.StateTTL > 0 && !hasTTL(planned.plan) && len(explain.Unbounded(st.Name, planned.plan)) > 0 {
			if err := out.Notice("01000", fmt.Sprintf("state_ttl does not apply to any operator of %q, so its state is unbounded", st.Name)); err != nil {
				return "", err
			}
		}
		if !st.StartNow && !ex.dry && Backfills(ex.catalog.Snapshot().Views[ids.StreamID(res.ObjectId)]) {
			if err := ex.warnOfTemporalBackfill(ctx, st.Name, planned.plan, out); err != nil {
				return "", err
			}
		}
	}
	if res.Notice != "" && st.Replace && !ex.dry {
		if err := ex.warnIfNotReset(st.Name, out); err != nil {
			return "", err
		}
	}
	if st.NoData {
		if err := out.Notice("00000", fmt.Sprintf("materialized view %q is always populated and up to date; WITH NO DATA is ignored", st.Name)); err != nil {
			return "", err
		}
	}
	return "CREATE MATERIALIZED VIEW", ex.tx.EndCreate(res, "CREATE MATERIALIZED VIEW", st.Name, out)
}

// viewPlanner returns the function that plans a materialized view.
func (ex *Executor) viewPlanner(ctx context.Context, st *syntax.CreateView) func(sql.Catalog) (viewPlan, error) {
	return func(c sql.Catalog) (planned viewPlan, err error) {
		view, joins := *st, ex.names.JoinsFor(ctx, st)
		old, replaces := c.Lookup(st.Name)
		replaces = replaces && st.Replace && old.Kind == syntax.ObjectView
		view.SeparateAggregates = view.SeparateAggregates || replaces && compile.HasSeparateAggregates(old)
		view.FilterAfterGrouping = view.FilterAfterGrouping || replaces && compile.FiltersAfterGrouping(old)
		if view.Stamps = replaces && needsStamps(ex.catalog.Snapshot(), old); replaces && (old.Changelog != "" || len(ex.catalog.Snapshot().ReadersOf(old)) > 0) {
			planned.plan, planned.depends, err = compile.PlanReplacement(&view, old, c, joins)
		} else {
			planned.plan, planned.depends, err = compile.PlanCosted(&view, c, joins)
		}
		if err == nil {
			ex.names.SplitHotKeysFor(ctx, planned.plan, st)
		}
		return planned, err
	}
}

func hasTTL(p *plan.Plan) bool {
	return slices.ContainsFunc(p.Stages, func(s plan.Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.HasTTL() })
	})
}

// needsStamps reports whether the replacement of a view must date the rows of its backfill. Otherwise its readers, or those of a view above it,
// would receive expired rows again.
func needsStamps(c *catalogcache.Snapshot, old *sql.Object) bool {
	expires := func(o *sql.Object) bool {
		return o != nil && o.Plan != nil && (o.Plan.Retention > 0 || o.Plan.Stamped())
	}
	return expires(old) || slices.ContainsFunc(c.ReadersOf(old), func(r catalogcache.Reader) bool { return expires(r.View) })
}

// newColumnsWait is how long a view that cannot be planned waits for the replacement of an input, whose new columns it may use.
const newColumnsWait = 5 * time.Second

// retryWhileReplaced calls create again while an input of the view is being replaced, for at most the statement timeout.
func (ex *Executor) retryWhileReplaced(ctx context.Context, text string, create func(context.Context) error) error {
	if ex.dry {
		return create(ctx)
	}
	ctx, cancel := retry.WithinDeadline(ctx, ex.tx.Timeout())
	defer cancel()
	began := time.Now()
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		err := create(ctx)
		// The catalog reports dependents only if they were created after the statement was planned.
		replaced := fault.HasReason(err, catalog.ReasonBeingReplaced) || fault.HasReason(err, catalog.ReasonDependents)
		if kind := fault.KindOf(err); kind == fault.Invalid || kind == fault.NotFound {
			replaced = time.Since(began) < newColumnsWait && replacing(ex.catalog.Snapshot(), text)
		}
		return replaced, err
	})
}

// replacing reports whether a text names a view that is about to be replaced.
func replacing(c *catalogcache.Snapshot, text string) bool {
	var names []string
	for _, v := range c.State.Views {
		if v.Replaces != 0 {
			names = append(names, v.Name[strings.LastIndexByte(v.Name, '.')+1:])
		}
	}
	return len(names) > 0 && slices.ContainsFunc(strings.FieldsFunc(text, func(r rune) bool { return r != '_' && r != '$' && !unicode.IsLetter(r) && !unicode.IsDigit(r) }), func(word string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, word) })
	})
}

// proposeView plans and creates a view, which is an alert unless alert is nil.
func (ex *Executor) proposeView(ctx context.Context, st *syntax.CreateView, alert *internalv1.AlertDef, out result.Output,
	planning func(sql.Catalog) (viewPlan, error)) (res *internalv1.CommandResult, err error) {
	var s *succession
	firstNew := ex.catalog.Snapshot().State.NextObjectId
	err = ex.createReader(ctx, st.Text(), out, func(ctx context.Context) error {
		v, err := resolve.Plan(ctx, ex.names, planning)
		if err != nil {
			return err
		}
		if alert != nil {
			alert.Labels = nil
			for _, k := range v.plan.Key {
				alert.Labels = append(alert.Labels, v.plan.Output[k].Name)
			}
		}
		res, s, err = ex.proposePlanned(ctx, st, v, alert)
		return err
	})
	if err == nil && st.Replace && res.ObjectId >= firstNew && !ex.dry { // an alert may be updated in place
		err = ex.describeReplacement(ctx, res.ObjectId, s, out)
	}
	if err == nil && res.Notice == "" {
		err = ex.warnOfLocale(ctx, st, compile.LocaleWarning, out)
	}
	return res, err
}

// warnOfLocale sends the warning of a function of package compile, if there is one.
func (ex *Executor) warnOfLocale(ctx context.Context, st *syntax.CreateView, warning func(string, *syntax.Select, sql.Catalog) string, out result.Output) error {
	if ex.names.Locale == nil {
		return nil
	}
	text, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (string, error) { return warning(st.Name, st.Query, c), nil })
	if text == "" {
		return err
	}
	return out.Notice("01000", text)
}

// definition returns the command that creates a view, and stores text as its statement.
func (ex *Executor) definition(ctx context.Context, st *syntax.CreateView, text string, v viewPlan, alert *internalv1.AlertDef) (*internalv1.CreateView, error) {
	if err := runnable(st.Name, v.plan); err != nil {
		return nil, err
	}
	if alert == nil {
		if err := ex.checkTopicMessage(st.Name, text, v.plan.Output); err != nil {
			return nil, err
		}
	}
	encoded, err := plan.Marshal(v.plan)
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "plan of %q", st.Name)
	}
	width, err := ex.viewWidth(ctx, st, alert)
	if err != nil {
		return nil, err
	}
	return &internalv1.CreateView{
		Def: &internalv1.ViewDef{
			Name: st.Name, Sql: text, Plan: encoded, Columns: catalogcache.ColumnsOf(v.plan.Output), DependsOn: v.depends,
			EmitFinal: st.EmitFinal, StartNow: st.StartNow, HistoryUs: st.History, Alert: alert,
			Calls: callsOf(ex.catalog.Snapshot(), v.depends), Partitions: width,
		},
		IfNotExists: st.IfNotExists, Replace: st.Replace,
	}, nil
}

// addCheckedReads records the privileges that the planning of a new view has required.
func (ex *Executor) addCheckedReads(def *internalv1.ViewDef) (err error) {
	def.CheckedReads, err = ex.names.CheckedReads(ex.catalog.Snapshot(), &sql.Object{Name: def.Name, Text: def.Sql, DependsOn: depgraph.InputsOf(def)})
	return err
}

// proposePlanned also returns the succession, if a view is replaced.
func (ex *Executor) proposePlanned(ctx context.Context, st *syntax.CreateView, v viewPlan, alert *internalv1.AlertDef) (res *internalv1.CommandResult, s *succession, _ error) {
	create, err := ex.definition(ctx, st, st.Definition(), v, alert)
	if err != nil {
		return nil, nil, err
	}
	if err := ex.tx.CommitBeforeCreate(ctx, st.Name, st.Replace); err != nil {
		return nil, nil, err
	}
	if err := ex.addCheckedReads(create.Def); err != nil {
		return nil, nil, err
	}
	if ex.draft != nil {
		res, err = ex.draftView(ctx, create.Def)
		return res, nil, err
	}
	if st.Replace { // after the commit, which may drop dependents
		if res, err := ex.keepUnchanged(ctx, create.Def); res != nil || err != nil {
			return res, nil, err
		}
		if s, err = ex.planReplacement(ctx, create, replaceQuery); err != nil {
			return nil, nil, err
		}
	}
	if s.firstLoss() != nil {
		s.allowsLoss = st.AllowLoss || alert.GetBuiltIn() || catalog.UpdatesAlertInPlace(s.outcomes[0].old, create.Def)
		s.canContinue = !s.allowsLoss && alert == nil && ex.canContinue(ctx, st, s.outcomes[0])
	}
	res, err = ex.proposeReplacement(ctx, createViewCommand(create), s)
	return res, s, err
}

func createViewCommand(c *internalv1.CreateView) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_CreateView{CreateView: c}}
}

// checkedView is a plain view whose query was checked.
type checkedView struct {
	columns  record.Schema
	reported []string
	depends  []uint64
}

func (ex *Executor) CreatePlainView(ctx context.Context, st *syntax.CreatePlainView, out result.Output) (string, error) {
	tag := "CREATE VIEW"
	if st.Metric {
		tag = "CREATE METRIC"
	}
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	var had syntax.ViewOptions
	err := ex.createReader(ctx, st.Text(), out, func(ctx context.Context) error {
		v, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (checkedView, error) {
			columns, depends, err := compile.CheckPlainView(st, c)
			if err == nil && st.Metric {
				err = compile.CheckMetric(st, columns, c)
			}
			return checkedView{columns, compile.ReportedByView(st, c), depends}, err
		})
		if err != nil {
			return err
		}
		if err := ex.tx.CommitBeforeCreate(ctx, st.Name, st.Replace); err != nil {
			return err
		}
		def := &internalv1.PlainViewDef{Name: st.Name, Sql: st.Text(), Columns: catalogcache.ColumnsOf(v.columns), DependsOn: v.depends, Metric: st.Metric}
		if old := ex.catalog.Snapshot().ByName[def.Name]; old != nil && old.Kind == syntax.ObjectPlainView {
			had = parser.ViewOptionsOf(old.Text)
		}
		ex.keepDeclared(def)
		def.Reported = v.reported
		if def.Temporary, err = ex.temp.register(def.Name, ""); err != nil {
			return err
		}
		_, err = ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreatePlainView{CreatePlainView: &internalv1.CreatePlainView{Def: def, Replace: st.Replace}}})
		return err
	})
	if err == nil {
		err = ex.warnOfLocale(ctx, &st.CreateView, compile.LiteralWarning, out)
	}
	if err == nil && had.Invoker && !st.Invoker {
		err = out.Notice("01000", fmt.Sprintf("view %q has lost the option security_invoker, so it now reads with the privileges and policies of its owner; "+
			"to keep the option, use ALTER VIEW ... SET (security_invoker)", st.Name))
	}
	if err == nil && had.Barrier && !st.Barrier {
		err = out.Notice("01000", fmt.Sprintf("view %q has lost the option security_barrier, so its readers may learn of the rows that it hides; "+
			"to keep the option, use ALTER VIEW ... SET (security_barrier)", st.Name))
	}
	if err != nil {
		return "", err
	}
	return tag, ex.tx.Created(tag, st.Name, out)
}

// keepDeclared omits lengths and precisions from the new definition if the replaced view was created by a release that did not store them.
func (ex *Executor) keepDeclared(def *internalv1.PlainViewDef) {
	old := ex.catalog.Snapshot().ByName[def.Name]
	if old == nil || old.Kind != syntax.ObjectPlainView {
		return
	}
	for i, c := range def.Columns[:min(len(def.Columns), len(old.Columns))] {
		if was := old.Columns[i]; was.Declared.Kind == record.DeclaredNothing && was.Type.String() == c.Type {
			c.Declared = ""
		}
	}
}
