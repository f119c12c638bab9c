package promquery

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

const (
	// autoSteps bounds the steps of a range for which the caller has chosen none.
	autoSteps = 300
	// openRange is the length of a range that has no start.
	openRange = time.Hour
)

// autoStep lists the steps that are chosen automatically. Longer ones are whole days.
var autoStep = []time.Duration{time.Second, 5 * time.Second, 15 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 6 * time.Hour}

// RowsQuery returns the query for the arguments of the SQL function promql, in microseconds: a time, or a start, an end and optionally a step. The
// infinite bounds of a dashboard's range stand for the last hour.
func RowsQuery(text string, times []int64, now time.Time) (q Query, err error) {
	q = Query{Text: text, End: now}
	if end := times[min(len(times)-1, 1)]; end != record.Infinity {
		q.End = time.UnixMicro(end)
	}
	if q.Start = q.End.Add(-openRange); times[0] != record.MinusInfinity && len(times) > 1 {
		q.Start = time.UnixMicro(times[0])
	}
	switch period := q.End.Sub(q.Start); {
	case period < 0 || q.Start.Year() < 1700 || q.End.Year() > 2200:
		return q, fault.SQL(fault.Invalid, "22023", "the times of promql() must be between the years 1700 and 2200, and the end must not precede the start")
	case len(times) == 2:
		const day = 24 * time.Hour
		q.Step = (period/autoSteps + day).Truncate(day)
		if i, _ := slices.BinarySearch(autoStep, period/autoSteps); i < len(autoStep) {
			q.Step = autoStep[i]
		}
		if aligned := q.Start.Add(q.Step - 1).Truncate(q.Step); !aligned.After(q.End) { // the points of a moving range keep their values
			q.Start = aligned
		}
	case len(times) == 3:
		if q.Step = time.Duration(min(times[2], math.MaxInt64/1000)) * time.Microsecond; times[2] < 1000 {
			return q, fault.SQL(fault.Invalid, "22023", "the step of promql() must be at least one millisecond")
		}
	}
	return q, nil
}

// Rows evaluates a query, and returns a JSON array with an object for each sample. Its members are the columns of the SQL function promql.
func (r *Reader) Rows(ctx context.Context, q Query) (rows []byte, warnings []string, err error) {
	result, err := r.Evaluate(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	warnings, _ = result.Warnings.AsStrings("", 0, 0) // the others are only hints about style
	slices.Sort(warnings)
	rows, err = r.encodeRows(result.Value)
	return rows, warnings, err
}

func (r *Reader) encodeRows(v parser.Value) ([]byte, error) {
	matrix, err := asMatrix(v)
	if err != nil {
		return nil, err
	}
	out := []byte{'['}
	for _, s := range matrix {
		if len(s.Histograms) > 0 {
			return nil, fault.SQL(fault.Unsupported, "0A000", "the result has native histograms, which SQL cannot represent; apply histogram_quantile or histogram_count")
		}
		name, others := s.Metric.Get(model.MetricNameLabel), labels.NewBuilder(s.Metric).Del(model.MetricNameLabel).Labels()
		row := map[string]any{"labels": others, "series": name + others.String()}
		if name != "" {
			row["name"] = name
		}
		shared, err := json.Marshal(row)
		if err := cmp.Or(err, r.Reserve(3*len(s.Floats)*(len(shared)+labelBytes))); err != nil { // SQL makes two copies
			return nil, err
		}
		for _, p := range s.Floats {
			out = record.AppendJSONValue(append(out, `{"time":`...), record.Value{Type: record.TimestampTZ, Int: p.T * 1000})
			out = record.AppendTextValue(append(out, `,"value":"`...), record.Value{Type: record.Double, Float: p.F})
			out = append(append(append(out, `",`...), shared[1:]...), ',')
		}
	}
	return append(bytes.TrimSuffix(out, []byte{','}), ']'), nil
}

func asMatrix(v parser.Value) (out promql.Matrix, err error) {
	if matrix, ok := v.(promql.Matrix); ok {
		return matrix, nil
	}
	vector, err := AsVector(v)
	for _, s := range vector {
		one := promql.Series{Metric: s.Metric, Floats: []promql.FPoint{{T: s.T, F: s.F}}}
		if s.H != nil {
			one.Histograms = []promql.HPoint{{T: s.T, H: s.H}}
		}
		out = append(out, one)
	}
	return out, err
}

// AsVector converts a scalar to a series without labels.
func AsVector(v parser.Value) (promql.Vector, error) {
	switch v := v.(type) {
	case promql.Vector:
		return v, nil
	case promql.Scalar:
		return promql.Vector{{T: v.T, F: v.V}}, nil
	}
	return nil, fault.SQL(fault.Invalid, "42804", "the result is a %s, but must be an instant vector or a scalar", parser.DocumentedType(v.Type()))
}
