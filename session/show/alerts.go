package show

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// alertStates are the states in SHOW ALERTS, the worst first.
var alertStates = []string{alertFiring, alertFailed, alertPaused, alertStale, alertIncomplete, alertPending, alertOK}

const (
	alertFiring  = plan.AlertFiring
	alertFailed  = "failed" // the view makes no progress
	alertPaused  = "paused" // by ALTER ALERT
	alertStale   = "stale"  // the view lags, so the instances are out of date
	alertPending = plan.AlertPending
	alertOK      = "ok"

	alertIncomplete = "incomplete" // its input has set keys aside
)

// alertStatus is one row of SHOW ALERTS.
type alertStatus struct {
	def                       *internalv1.ViewDef
	state                     string
	why                       any  // nil if the state needs no explanation
	counted                   bool // the counts below are known
	firing, pending, silenced int64
}

// maxConcurrentCounts bounds the alerts whose instances are counted concurrently.
const maxConcurrentCounts = 8

// alertStatuses returns the status of all alerts, the worst first.
func (ex *Executor) alertStatuses(ctx context.Context) ([]*alertStatus, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	var out []*alertStatus
	for _, d := range c.State.Views {
		if d.Alert != nil && d.ReplacedBy == 0 {
			out = append(out, &alertStatus{def: d})
		}
	}
	if len(out) == 0 {
		return nil, nil
	}
	totals := ex.stats.ViewTotals(ctx, 0)
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentCounts)
	for _, a := range out {
		v := ex.stats.ViewStatus(c, a.def, totals[a.def.Id])
		a.judgeView(v)
		if a.def.Replaces != 0 || v.Tick == 0 {
			continue
		}
		g.Go(func() error {
			// If the count fails, for example because the view has failed, it stays NULL and the state explains why.
			a.counted = ex.countInstances(gctx, c, a, ids.Tick(v.Tick)) == nil
			return nil
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil {
		return nil, err
	}
	ex.judgeRules(ctx, out)
	for _, a := range out {
		switch {
		case a.firing > 0: // even if stale: an alert fires until it is known to be resolved
			a.state = alertFiring
		case a.pending > 0 && a.state == alertOK:
			a.state = alertPending
		}
	}
	slices.SortStableFunc(out, func(a, b *alertStatus) int {
		return cmp.Or(cmp.Compare(slices.Index(alertStates, a.state), slices.Index(alertStates, b.state)),
			-cmp.Compare(slices.Index(syntax.Severities, a.def.Alert.Severity), slices.Index(syntax.Severities, b.def.Alert.Severity)), cmp.Compare(a.def.Name, b.def.Name))
	})
	return out, nil
}

// judgeView derives the state of an alert from the health of its view.
func (a *alertStatus) judgeView(v stats.ViewStatus) {
	lag, known := v.Lag.(int64)
	behind := time.Duration(lag) * time.Millisecond
	a.state = alertOK
	switch {
	case catalog.PausedByStatement(a.def.Pause): // any other pause is a failure, because nobody has chosen to go without the alert
		a.state, a.why = alertPaused, a.def.Pause.Reason
	case v.Stalled():
		a.state, a.why = alertFailed, result.OrNull(v.LastError)
	case a.def.Replaces != 0:
		a.state, a.why = alertStale, "it is being computed from the existing records, and then replaces the alert of the same name"
	case !known || v.State == "backfilling" && behind > time.Second:
		a.state, a.why = alertStale, "the existing records are still being read"
	case behind > health.BehindAfter:
		a.state, a.why = alertStale, fmt.Sprintf("its view is lagging by %v", behind.Round(time.Second))
	case v.State == "incomplete":
		a.state, a.why = alertIncomplete, "its input is incomplete, so it can miss instances and resolves none; SHOW VIEWS reports the cause"
	}
	if a.state == alertStale && v.WaitsFor != nil {
		a.why = fmt.Sprintf("%v; it waits for %v", a.why, v.WaitsFor)
	}
}

// countInstances reads at a tick that all partitions have reached, so it never waits for a lagging view.
func (ex *Executor) countInstances(ctx context.Context, c *catalogcache.Snapshot, a *alertStatus, tick ids.Tick) error {
	silenced := "false"
	for _, q := range c.Silences() {
		if q.Alert != a.def.Name {
			continue
		}
		if _, err := define.SilenceCondition(q.Condition, catalogcache.SchemaOf(a.def.Columns)); err != nil {
			continue // the silence is for an earlier definition with other columns
		}
		silenced += " OR (" + cmp.Or(q.Condition, "true") + "\n)" // the condition may end with a comment
	}
	query := fmt.Sprintf("SELECT %s, count(*), count(*) FILTER (WHERE %s) FROM %s AS OF TICK %d GROUP BY 1", plan.ColState, silenced, resolve.Quote(a.def.Name), tick)
	return ex.node.QueryAsNode(ctx, 0, query, result.Rows(func(d *record.Delta) {
		for i := range d.N {
			switch count := d.Cols[1].Ints[i]; string(record.AppendText(nil, &d.Cols[0], i)) {
			case plan.AlertFiring:
				a.firing, a.silenced = count, d.Cols[2].Ints[i]
			case plan.AlertPending:
				a.pending = count
			}
		}
	}))
}

func (ex *Executor) showAlerts(ctx context.Context) (*result.Table, error) {
	all, err := ex.alertStatuses(ctx)
	if err != nil {
		return nil, err
	}
	var everyone []string
	for _, r := range ex.catalog.Snapshot().State.Receivers {
		everyone = append(everyone, r.Name)
	}
	t := result.NewTable(showFields("alerts")...)
	for _, a := range all {
		var firing, pending, silenced any
		if a.counted {
			firing, pending, silenced = a.firing, a.pending, a.silenced
		}
		why := a.why
		if text, ok := why.(string); ok && a.state == alertFailed {
			why = ex.auth.RedactViewError(ex.catalog.Snapshot(), a.def, text)
		}
		def := a.def.Alert
		notify := def.Notify
		if def.NotifyAll {
			notify = everyone
		}
		t.Add(a.def.Name, a.state, firing, pending, silenced, def.Severity, result.OrNull(strings.Join(notify, ", ")), result.OrNull(def.Summary), why)
	}
	return t, nil
}

func (ex *Executor) showReceivers(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	last, err := ex.monitor.ReceiverResults(ctx)
	if err != nil {
		return nil, err
	}
	t := result.NewTable(showFields("receivers")...)
	for _, r := range ex.catalog.Snapshot().State.Receivers {
		urls := make([]string, len(r.Urls))
		for i, u := range r.Urls {
			urls[i] = syntax.ShownURL(r.Type, u)
		}
		var at any
		if told, ever := last[r.Name]; ever {
			at = told.At.UnixMicro()
		}
		t.Add(r.Name, r.Type, strings.Join(urls, ", "), at, result.OrNull(last[r.Name].Error))
	}
	return t, nil
}

func (ex *Executor) showCreateReceiver(ctx context.Context, st *syntax.Describe, out result.Output) (string, error) {
	r, err := resolve.WithCatalog(ctx, ex.catalog, func(c sql.Catalog) (*internalv1.ReceiverDef, error) {
		return c.(*catalogcache.Snapshot).Receiver(st.Name), resolve.Exists(c, syntax.ObjectReceiver, st.Name)
	})
	if err != nil {
		return "", err
	}
	t := result.NewTable(createFields...)
	t.Add(r.Name, syntax.ReceiverDefinition(r.Name, r.Type, r.Urls, r.Options))
	return "SHOW", t.Write(out)
}

func (ex *Executor) showSilences(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	t := result.NewTable(showFields("silences")...)
	for _, q := range ex.catalog.Snapshot().Silences() {
		// A condition can quote values of the alert's rows.
		t.Add(int64(q.Id), q.Alert, result.OrNull(ex.auth.Redact(q.Alert, q.Condition)), q.UntilUs, result.OrNull(ex.auth.Redact(q.Alert, q.Comment)))
	}
	return t, nil
}

func (ex *Executor) showProblems(ctx context.Context) (*result.Table, error) {
	found, err := ex.monitor.Problems(ctx)
	if err != nil {
		return nil, err
	}
	t := result.NewTable(showFields("problems")...)
	for _, p := range found {
		p = p.Reveal(func(name string) bool {
			return ex.auth.Check(access.Select, access.Object{Class: access.Relation, Name: name}) == nil
		})
		t.Add(p.Name, result.OrNull(p.Object), p.Severity, p.Text, p.Advice)
	}
	return t, nil
}
