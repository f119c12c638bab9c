package show

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/session/result"
)

// MetricsReader calls run with a reader of a metrics stream that has the session's privileges. The empty name stands for the default stream.
type MetricsReader func(ctx context.Context, stream string, run func(context.Context, *promquery.Reader) error) error

var targetsFields = record.Schema{
	result.Text("kind"), result.Text("job"), result.Text("agent"), result.Text("health"), result.Text("error"), {Name: "reported_at", Type: record.TimestampTZ},
	result.Text("url"), result.Text("labels"), {Name: "scrape_seconds", Type: record.Double}, result.BigInt("targets"), result.BigInt("dropped_targets"),
}

// showTargets lists the scrape jobs and targets that agents report to a stream. Those that are not up come first.
func (ex *Executor) showTargets(ctx context.Context, stream string) (*result.Table, error) {
	type row struct {
		promquery.Report
		kind    string
		details []any // the columns from url on
	}
	var rows []row
	err := ex.metrics(ctx, stream, func(ctx context.Context, r *promquery.Reader) error {
		now := ex.catalog.Snapshot().Time()
		jobs, err := r.Jobs(ctx, now)
		if err != nil {
			return err
		}
		for _, j := range jobs {
			rows = append(rows, row{j.Report, "job", []any{nil, nil, nil, int64(j.Targets), int64(j.Dropped)}})
		}
		targets, err := r.Targets(ctx, now)
		for _, t := range targets {
			rows = append(rows, row{t.Report, "target", []any{t.URL, t.Labels.String(), t.Seconds, nil, nil}})
		}
		return err
	})
	rank := map[string]int{promquery.HealthDown: -2, promquery.HealthUnknown: -1}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Or(rank[a.Health]-rank[b.Health], cmp.Compare(a.Pool, b.Pool)) })
	t := result.NewTable(targetsFields...)
	for _, r := range rows {
		t.Add(append([]any{r.kind, result.OrNull(r.Pool), r.Agent, r.Health, result.OrNull(r.Error), r.At.UnixMicro()}, r.details...)...)
	}
	return t, err
}
