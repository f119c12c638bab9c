package show

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/verifier"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/explain"
)

// Verifications reports what is known of the views' verifications. See verifier.Service.
type Verifications interface {
	Statuses(context.Context) func(*internalv1.ViewDef) verifier.Status
}

func (ex *Executor) showViews(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	totals := ex.stats.ViewTotals(ctx, 0)
	verification := ex.lists.Verifications.Statuses(ctx)
	t := result.NewTable(showFields("views")...)
	for _, d := range c.State.Views {
		if d.Table != 0 || d.ReplacedBy != 0 || d.Alert != nil {
			continue
		}
		v := ex.stats.ViewStatus(c, d, totals[d.Id])
		if d.Replaces != 0 && !v.Stalled() {
			v.State = "replacing"
		}
		checked := verification(d)
		var verifiedAt any
		if !checked.Verified.IsZero() {
			verifiedAt = checked.Verified.UnixMicro()
		}
		t.Add(d.Name, v.State, v.Progress, int64(v.Tick), v.Lag, int64(v.Rows), int64(v.Errors), result.OrNull(ex.auth.RedactViewError(c, d, v.LastError)), int64(v.Late),
			int64(v.StateSize), v.WaitsFor, int64(c.ViewWidth(d.Id)), verifiedAt, result.OrNull(checked.Text))
	}
	for _, d := range c.State.PlainViews { // these have no state
		if d.Temporary != nil || d.Policy != nil {
			continue
		}
		t.Add(d.Name, "plain", nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil, nil)
	}
	return t, nil
}

// explainView runs EXPLAIN ANALYZE for a view, with statistics for each stage and operator.
func (ex *Executor) explainView(ctx context.Context, o *sql.Object) ([]string, error) {
	c := ex.catalog.Snapshot()
	d := c.Views[ids.StreamID(o.ID)]
	if d == nil {
		return nil, fault.New(fault.NotFound, "view %q does not exist", o.Name)
	}
	v := ex.stats.ViewStatus(c, d, ex.stats.ViewTotals(ctx, o.ID)[o.ID])
	last, _ := ex.ticks.LastTick()
	behind := func(tick uint64) string {
		return fmt.Sprintf("%d ms behind", (int64(last)-min(int64(last), int64(tick)))/1000)
	}
	head := fmt.Sprintf("%s %s: %s, %d rows at tick %d, %s, state %s", o.Kind, o.Name, v.State, v.Rows, v.Tick, behind(v.Tick), stats.SizeText(v.StateSize))
	lines := []string{head}
	if v.WaitsFor != nil {
		lines = append(lines, fmt.Sprintf("it waits for %s", v.WaitsFor))
	}
	if v.State == "backfilling" {
		lines = append(lines, fmt.Sprintf("%.1f %% of the backfill is complete", 100*v.Progress))
	}
	v.LastError = ex.auth.RedactViewError(c, d, v.LastError)
	if v.Errors > 0 || v.Late > 0 || v.LastError != "" {
		lines = append(lines, fmt.Sprintf("%d errors, %d late rows, last error: %s", v.Errors, v.Late, v.LastError))
	}
	op := func(stage, op int) string {
		if stage >= len(v.Stages) || op >= len(v.Stages[stage].OpRows) {
			return ""
		}
		g := v.Stages[stage]
		text := fmt.Sprintf("%d rows", g.OpRows[op])
		if op < len(g.OpBytes) && g.OpBytes[op] > 0 {
			text += ", state " + stats.SizeText(g.OpBytes[op])
		}
		return text
	}
	cpu := func(stage, op int) string {
		if stage >= len(v.Stages) {
			return ""
		}
		return stats.CPUText(v.Stages[stage], op)
	}
	stage := func(i int) []string {
		if i >= len(v.Stages) {
			return nil
		}
		g := v.Stages[i]
		out := fmt.Sprintf("tick %d, %s; %d rows in, %d out; busy with %.2f cores", g.Tick, behind(g.Tick), g.RowsIn, g.RowsOut, g.Busy)
		if !g.Source {
			out += fmt.Sprintf("; state %s, rows and changes %s", stats.SizeText(g.StateBytes), stats.SizeText(g.KeptBytes))
		} else if g.Backlog > 0 {
			out += fmt.Sprintf("; %d records to read", g.Backlog)
		}
		if g.QueuedBytes > 0 {
			out += fmt.Sprintf("; %s queued", stats.SizeText(g.QueuedBytes))
		}
		if skew := stats.SkewText(g); skew != "" {
			return []string{out, skew}
		}
		return []string{out}
	}
	return append(lines, explain.With(o.Plan, explain.Measured{Counts: op, Time: cpu, Stage: stage})...), nil
}
