package promquery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Relations other than metrics streams have no index of their series. SQL selects their rows, which go through a temporary head.

// currentFor is how far a query's time may precede the present to see a metric without a time column. Clients round their times down.
const currentFor = time.Minute

// metricViews returns the views of CREATE METRIC that may have a selector's series. It fails only for one that the selector names, and the client may
// not read.
func (r *Reader) metricViews(matchers []*labels.Matcher) (views []*sql.Object, err error) {
	c := r.service.Applied.Snapshot()
	for _, def := range c.State.PlainViews {
		if !def.Metric {
			continue
		}
		view := c.ByName[def.Name]
		if slices.ContainsFunc(matchers, func(m *labels.Matcher) bool {
			if m.Name == model.MetricNameLabel {
				return !m.Matches(view.Name)
			}
			return !slices.Contains(labelColumns(view), m.Name) && !m.Matches("")
		}) && metricName(matchers) != view.Name {
			continue
		}
		if err := r.client.MayQuery(view.Name); err == nil {
			views = append(views, view)
		} else if metricName(matchers) != "" {
			return nil, err
		}
	}
	return views, nil
}

func labelColumns(view *sql.Object) []string {
	return slices.DeleteFunc(catalogcache.ColumnNames(view.Columns), func(name string) bool { return name == "time" || name == "value" })
}

// rowQuery builds a query for rows with the sample.Columns.
type rowQuery struct {
	columns    map[string]string // expressions by name; the others are NULL
	conditions []string
	values     []record.Value
}

func (q *rowQuery) parameter(v record.Value) string {
	q.values = append(q.values, v)
	return "$" + strconv.Itoa(len(q.values))
}

func (q *rowQuery) instant(micros int64) string {
	return q.parameter(record.Value{Type: record.TimestampTZ, Int: micros})
}

// equal returns a condition on a text. The head checks the matcher again, which covers the characters that TEXT cannot have.
func (q *rowQuery) equal(expression, text string) string {
	return expression + " = " + q.parameter(autoschema.TextValue(strings.ToValidUTF8(text, "")))
}

// readMetric adds the series of a view of CREATE METRIC.
func (r *Reader) readMetric(ctx context.Context, view *sql.Object, q *timeseries.Query, set *seriesSet) error {
	names := labelColumns(view)
	if q.Want == timeseries.Labels && !slices.Contains(names, q.Label) { // editors list names often, which must not run every view
		var err error
		for _, text := range map[string][]string{"": append(names, model.MetricNameLabel), model.MetricNameLabel: {view.Name}}[q.Label] {
			err = cmp.Or(err, set.AddLabel(text))
		}
		return err
	}
	rows := &rowQuery{columns: map[string]string{"time": `"time"`, "value": "value", "name": syntax.LiteralText(view.Name)}}
	if now := cmp.Or(r.Present, r.service.Applied.Snapshot().Time()); view.Columns.Index("time") < 0 {
		if q.MaxTime < now.Add(-currentFor).UnixMicro() {
			if metricName(q.Matchers) != "" {
				r.Incomplete = fmt.Errorf("metric %q has no column time, and so no earlier values; a recording rule can give it a history", view.Name)
				set.warnings.Add(r.Incomplete)
			}
			return nil
		}
		rows.columns["time"] = rows.instant(min(now.UnixMicro(), q.MaxTime))
	}
	var members []string
	for _, name := range names {
		members = append(members, syntax.LiteralText(name), syntax.NameText(name)+"::text")
	}
	rows.columns["labels"] = "jsonb_build_object(" + strings.Join(members, ", ") + ")"
	for _, m := range q.Matchers {
		if m.Type == labels.MatchEqual && m.Value != "" && slices.Contains(names, m.Name) {
			rows.conditions = append(rows.conditions, rows.equal(syntax.NameText(m.Name)+"::text", m.Value))
		}
	}
	set.metric = view.Name
	return r.readRows(ctx, view, rows, q, set)
}

// readRelation adds the series of a relation that has some of the columns of a metrics stream.
func (r *Reader) readRelation(ctx context.Context, o *sql.Object, q *timeseries.Query, set *seriesSet) error {
	rows := &rowQuery{columns: map[string]string{}}
	for i, name := range sample.Columns() {
		if o.Columns.Index(name) >= 0 {
			rows.columns[name] = syntax.NameText(name)
		} else if i < 3 {
			return fault.SQL(fault.Invalid, "42703", "%q has no column %q, but PromQL needs time, name and value; expose it with CREATE METRIC", o.Name, name)
		}
	}
	if name := metricName(q.Matchers); name != "" {
		condition := rows.equal("name", name)
		for _, source := range []string{"service", "host", "resource"} {
			if rows.columns[source] != "" { // such a row's name is translated
				condition += " OR " + source + " IS NOT NULL"
			}
		}
		rows.conditions = append(rows.conditions, "("+condition+")")
	}
	return r.readRows(ctx, o, rows, q, set)
}

func (r *Reader) readRows(ctx context.Context, o *sql.Object, rows *rowQuery, q *timeseries.Query, set *seriesSet) error {
	head := series.NewHead(0)
	err := r.selectRows(ctx, o, rows, q, set, func(d *record.Delta) error {
		before := head.Bytes()
		head.AddRows(d)
		return set.grow(int64(head.Bytes() - before))
	})
	if err != nil {
		return err
	}
	return q.From(head, q.Query, 0, set)
}

func (r *Reader) selectRows(ctx context.Context, o *sql.Object, rows *rowQuery, q *timeseries.Query, set *seriesSet, emit func(*record.Delta) error) error {
	var items []string
	for _, c := range autoschema.MetricsShape.Columns {
		items = append(items, cmp.Or(rows.columns[c.Name], "NULL")+"::"+c.Type.String())
	}
	conditions := append(rows.conditions, items[0]+" BETWEEN "+rows.instant(q.MinTime)+" AND "+rows.instant(q.MaxTime))
	text := fmt.Sprintf("SELECT %s FROM %s.%s WHERE %s", strings.Join(items, ", "),
		syntax.NameText(cmp.Or(o.Schema, syntax.PublicSchema)), syntax.NameText(o.Bare()), strings.Join(conditions, " AND "))
	incomplete, warnings, err := r.client.Select(ctx, text, rows.values, emit)
	for _, w := range warnings {
		set.warnings.Add(fmt.Errorf("%q: %s", o.Name, w))
	}
	if incomplete != "" {
		r.Incomplete, r.LacksKeys = errors.New(incomplete), incomplete
		set.warnings.Add(r.Incomplete)
	}
	return err
}
