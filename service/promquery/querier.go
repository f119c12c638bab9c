package promquery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/util/annotations"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
	"github.com/millrace/millrace/sql"
)

// streamLabel is a matcher's name for the stream that its selector reads. No series has this label.
const streamLabel = "__stream__"

// replicaLabels tell redundant senders apart. They are the defaults of Mimir and of the Prometheus operator.
var replicaLabels = []string{"__replica__", "prometheus_replica"}

// Querier implements storage.Queryable. The times are in milliseconds.
func (r *Reader) Querier(minTime, maxTime int64) (storage.Querier, error) {
	return &querier{r, minTime, maxTime}, nil
}

type querier struct {
	*Reader
	minTime, maxTime int64
}

func (q *querier) Close() error { return nil }

func (q *querier) Select(ctx context.Context, _ bool, hints *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	hints = cmp.Or(hints, &storage.SelectHints{Start: q.minTime, End: q.maxTime})
	query, set := newQuery(hints.Start, hints.End, matchers), q.newSet(hints.Start, hints.End)
	if hints.Func == "series" {
		query.Want, set.limit = timeseries.Series, hints.Limit
	}
	set.counters, set.hidesReports = slices.Contains(counterFunctions, hints.Func), metricName(matchers) == ""
	set.mergesReplicas = !q.KeepReplicas && !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return slices.Contains(replicaLabels, m.Name) })
	err := q.read(ctx, query, set)
	if q.series += len(set.all); err == nil {
		steps := 1 + (hints.End-hints.Start-hints.Range)/cmp.Or(hints.Step, math.MaxInt64)
		err = q.memory.Add(sampleBytes * set.points(steps))
	}
	if err != nil {
		return storage.ErrSeriesSet(err)
	}
	set.sort()
	return set
}

func (q *querier) LabelNames(ctx context.Context, hints *storage.LabelHints, matchers ...*labels.Matcher) ([]string, annotations.Annotations, error) {
	names, _, err := q.LabelValues(ctx, "", hints, matchers...)
	return slices.DeleteFunc(names, func(name string) bool {
		return name == sample.MetadataLabel || sample.IsReportLabel(name) && metricName(matchers) == "" || !q.KeepReplicas && slices.Contains(replicaLabels, name)
	}), nil, err
}

func (q *querier) LabelValues(ctx context.Context, name string, hints *storage.LabelHints, matchers ...*labels.Matcher) ([]string, annotations.Annotations, error) {
	query, set := newQuery(q.minTime, q.maxTime, matchers), q.newSet(q.minTime, q.maxTime)
	query.Want, query.Label = timeseries.Labels, name
	if hints != nil && name != "" {
		set.limit = hints.Limit
	}
	err := q.read(ctx, query, set)
	return slices.Sorted(maps.Keys(set.labels)), nil, err
}

func newQuery(minMillis, maxMillis int64, matchers []*labels.Matcher) *timeseries.Query {
	micros := func(millis int64) int64 { return 1000 * min(max(millis, sample.MinTime/1000), sample.MaxTime/1000) }
	return &timeseries.Query{Query: series.Query{Matchers: matchers, MinTime: micros(minMillis), MaxTime: micros(maxMillis) + 999}}
}

// read runs a query on the reader's stream, and on the metric views that stand beside the default stream.
func (r *Reader) read(ctx context.Context, q *timeseries.Query, set *seriesSet) error {
	if r.meter != nil && r.meter.End() { // the query waits for other nodes
		defer r.meter.Resume()
	}
	stream, err := r.takeStream(q)
	if err != nil {
		return err
	}
	var views []*sql.Object
	if stream == sample.DefaultStream {
		if views, err = r.metricViews(q.Matchers); err != nil {
			return err
		}
	}
	o, err := r.find(ctx, stream, r.client.MayQuery)
	switch {
	case fault.KindOf(err) == fault.Denied && len(views) > 0 && (metricName(q.Matchers) != "" || q.Want == timeseries.Labels):
		err = nil // a role may have only metric views
	case o == nil:
	case sample.IsStream(o.Stream) && r.client.MayRead(o.Name) == nil:
		err = r.service.Series.Read(ctx, ids.StreamID(o.Stream.Id), q, set, set.reset)
	case sample.IsStream(o.Stream):
		err = r.readRestricted(ctx, o, q, set)
	default:
		err = r.readRelation(ctx, o, q, set)
	}
	for i := 0; i < len(views) && err == nil; i++ {
		err = r.readMetric(ctx, views[i], q, set)
		if cause, ok := errors.AsType[*fault.Error](err); ok {
			named := *cause
			named.Message, err = fmt.Sprintf("metric %q: %s", views[i].Name, cause.Message), &named
		}
	}
	return err
}

// takeStream removes the matchers of streamLabel from a query, and returns the name of its stream.
func (r *Reader) takeStream(q *timeseries.Query) (string, error) {
	stream, all := r.stream, q.Matchers
	q.Matchers = nil
	for _, m := range all {
		switch {
		case !utf8.ValidString(m.Name):
			return "", fault.New(fault.Invalid, "the label name %q is not valid UTF-8", m.Name)
		case m.Name != streamLabel:
			q.Matchers = append(q.Matchers, matchingAllSpellings(m))
		case m.Type == labels.MatchEqual:
			stream = m.Value
		default:
			return "", fault.New(fault.Invalid, `%s accepts only one name: write %[1]s="name"`, streamLabel)
		}
	}
	return stream, nil
}

// Stream returns a relation that the client may read, which is the reader's own if the name is empty. It returns nil if that is the default stream
// and does not exist, because nothing has been sent yet.
func (r *Reader) Stream(ctx context.Context, name string) (*sql.Object, error) {
	return r.find(ctx, name, r.client.MayRead)
}

func (r *Reader) find(ctx context.Context, name string, authorize func(relation string) error) (o *sql.Object, err error) {
	name = cmp.Or(name, r.stream)
	_, err = r.service.Applied.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		o = cmp.Or(c.ByName[name], c.ByName[autoschema.PlainName(name)]) // as for senders
		return o != nil
	})
	switch {
	case err == nil && o != nil:
		err = authorize(o.Name)
	case err == nil && name != sample.DefaultStream:
		err = fault.SQL(fault.NotFound, "42P01", "unknown stream %q; SHOW STREAMS lists them", name)
	}
	if err != nil {
		return nil, err
	}
	return o, nil
}

// metricName returns the only name that a selector accepts, or "".
func metricName(matchers []*labels.Matcher) string {
	for _, m := range matchers {
		if m.Name == model.MetricNameLabel && m.Type == labels.MatchEqual {
			return m.Value
		}
	}
	return ""
}
