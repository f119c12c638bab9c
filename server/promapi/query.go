package promapi

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/util/stats"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/promquery"
)

// maxAnnotations bounds the warnings and the infos of a response.
const maxAnnotations = 10

func (s *Server) query(ctx context.Context, r *request) error {
	at, err := r.time("time", s.Now())
	if err != nil {
		return err
	}
	return r.evaluate(ctx, promquery.Query{End: at})
}

func queryRange(ctx context.Context, r *request) error {
	start, startErr := r.time("start", time.Time{})
	end, endErr := r.time("end", time.Time{})
	step, err := r.duration("step")
	switch err = cmp.Or(startErr, endErr, err); {
	case err != nil:
		return err
	case end.Before(start):
		return badParameter("end", "end timestamp must not be before start time")
	case step < time.Millisecond:
		return badParameter("step", "it must be a positive duration of at least 1ms")
	}
	q := promquery.Query{Start: start, End: end, Step: step}
	if err := q.CheckSteps(); err != nil {
		return err
	}
	return r.evaluate(ctx, q)
}

func (r *request) evaluate(ctx context.Context, q promquery.Query) (err error) {
	q.Text, q.StartTimes = r.Form.Get("query"), r.Header.Get("X-Prometheus-Use-Start-Timestamps") == "true"
	if q.Lookback, err = r.duration("lookback_delta"); err != nil {
		return err
	}
	result, err := r.reader.Evaluate(ctx, q)
	if own := (*fault.Error)(nil); errors.As(err, &own) && own.GetSQLState() == promquery.SyntaxState {
		return badParameter("query", "%v", err)
	} else if err != nil {
		return executionError{err}
	}
	out := r.out
	out.warnings, out.infos = result.Warnings.AsStrings(q.Text, maxAnnotations, maxAnnotations)
	out.begin()
	out.text(`{"resultType":"` + string(result.Value.Type()) + `","result":`)
	switch v := result.Value.(type) {
	case promql.Vector:
		list(out, truncated(r, v), out.sample)
	case promql.Matrix:
		list(out, truncated(r, v), out.series)
	default:
		out.value(v)
	}
	if r.Form.Get("stats") != "" {
		out.text(`,"stats":`)
		out.value(stats.NewQueryStats(result.Stats).Builtin())
	}
	out.text("}")
	return out.end()
}

func formatQuery(_ context.Context, r *request) error {
	expr, err := promquery.Parser().ParseExpr(r.Form.Get("query"))
	if err != nil {
		return badParameter("query", "%v", err)
	}
	return r.out.succeed(expr.Pretty(0))
}
