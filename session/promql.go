package session

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// promStatement is a request to Prometheus's API, as SHOW STATEMENTS lists it.
type promStatement string

func (s promStatement) Text() string { return string(s) }

// PromQL calls run with a reader for a stream, as one statement of a client: with its role's privileges, limits and statement_timeout. text describes
// the request.
func (srv *Server) PromQL(ctx context.Context, who access.Identity, text, stream string, run func(context.Context, *promquery.Reader) error) (err error) {
	s, err := HTTP(srv, who)
	if err != nil {
		return err
	}
	defer s.Close()
	defer func(began time.Time) {
		srv.cfg.Auditor.Refused(who, "PROMQL", "", err)
		srv.cfg.Metrics.Statement(s.protocol, "promql", began, err)
	}(time.Now())
	if s.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.timeout)
		defer cancel()
	}
	text = strings.ReplaceAll(strings.ToValidUTF8(text, "?"), "\x00", "?")
	running, err := srv.cfg.Activity.Begin(ctx, s.client(), promStatement(text), false)
	if err != nil {
		return err
	}
	defer running.End()
	return running.Explain(s.withPromQL(s.reader.LimitMemory(running), stream, run))
}

// OwnPromQL is PromQL with the privileges of the node.
func (srv *Server) OwnPromQL(ctx context.Context, stream string, run func(context.Context, *promquery.Reader) error) error {
	return Own(srv).withPromQL(ctx, stream, run)
}

// OwnSamples appends to a metrics stream with the privileges of the node.
func (srv *Server) OwnSamples(ctx context.Context, stream string, samples *sample.Batch) error {
	return Own(srv).AppendSamples(ctx, stream, samples)
}

func (s *Session) withPromQL(ctx context.Context, stream string, run func(context.Context, *promquery.Reader) error) error {
	reader := s.srv.cfg.PromQL.NewReader(ctx, promClient{s}, stream)
	defer reader.Close()
	return run(ctx, reader)
}

// PromQL implements pgcatalog.Metrics. The session may be running other statements, so the query gets its own.
func (src *systemSource) PromQL(ctx context.Context, who access.Identity, text string, times []int64) (rows []byte, err error) {
	query, err := promquery.RowsQuery(text, times, src.s.catalog.Snapshot().Time())
	if err != nil {
		return nil, err
	}
	err = New(src.s.srv, who).withPromQL(ctx, "", func(ctx context.Context, r *promquery.Reader) (err error) {
		rows, err = r.Rows(ctx, query)
		return err
	})
	return rows, err
}

// promClient implements promquery.Client.
type promClient struct{ s *Session }

func (c promClient) MayRead(relation string) error { return c.s.auth.MayRead(relation) }

func (c promClient) Select(ctx context.Context, query string, values []record.Value, emit func(*record.Delta) error) (warning string, err error) {
	parsed, err := parser.Parse(query)
	if err != nil {
		return "", err
	}
	st := compile.WithValues(parsed[0], values).(*syntax.Select)
	p, layout, err := c.s.reader.PlanRead(ctx, false, func(names sql.Catalog) (*plan.Plan, error) { return compile.PlanSelect(st, names) })
	if err != nil {
		return "", err
	}
	if p.ReadsSystem() { // a view below a metric may have been replaced since
		return "", compile.ErrMetricReadsSystem
	}
	for _, in := range reading.InputsOf(p) {
		warning = cmp.Or(warning, c.s.catalog.Snapshot().IncompleteWarning(in.Object))
	}
	return warning, c.s.reader.Run(ctx, p, layout, emit)
}
