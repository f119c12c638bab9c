package session

import (
	"bytes"
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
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
	return running.Explain(promClient{s: s}.read(s.reader.LimitMemory(running), stream, run))
}

// OwnPromQL is PromQL with the privileges of the node. Its reads of views include every acknowledged write, so that an alert does not flap during a failover.
func (srv *Server) OwnPromQL(ctx context.Context, stream string, run func(context.Context, *promquery.Reader) error) error {
	return promClient{s: Own(srv), current: true}.read(ctx, stream, run)
}

// OwnSamples appends to a metrics stream with the privileges of the node.
func (srv *Server) OwnSamples(ctx context.Context, stream string, samples *sample.Batch) error {
	return Own(srv).AppendSamples(ctx, stream, samples)
}

func (c promClient) read(ctx context.Context, stream string, run func(context.Context, *promquery.Reader) error) error {
	reader := c.s.srv.cfg.PromQL.NewReader(ctx, c, stream)
	defer reader.Close()
	return run(ctx, reader)
}

// PromQL implements pgcatalog.Metrics. The session may be running other statements, so the query gets its own.
func (src *systemSource) PromQL(ctx context.Context, who access.Identity, text string, times []int64) (rows []byte, warnings []string, err error) {
	query, err := promquery.RowsQuery(text, times, src.s.catalog.Snapshot().Time())
	if err != nil {
		return nil, nil, err
	}
	err = promClient{s: New(src.s.srv, who)}.read(ctx, "", func(ctx context.Context, r *promquery.Reader) (err error) {
		rows, warnings, err = r.Rows(ctx, query)
		return err
	})
	return rows, warnings, err
}

// promClient implements promquery.Client.
type promClient struct {
	s       *Session
	current bool // Select sees every acknowledged write
}

func (c promClient) MayRead(relation string) error {
	err := c.s.auth.MayRead(relation)
	if err == nil {
		c.s.auth.NoteRead(relation)
	}
	return err
}

func (c promClient) MayQuery(relation string) error { return c.s.auth.MayQuery(relation) }

func (c promClient) Select(ctx context.Context, query string, values []record.Value, emit func(*record.Delta) error) (incomplete string, warnings []string, err error) {
	parsed, err := parser.Parse(query)
	if err == nil && c.current {
		err = c.s.CatchUp(ctx)
	}
	if err != nil {
		return "", nil, err
	}
	st := compile.WithValues(parsed[0], values).(*syntax.Select)
	p, layout, err := c.s.reader.PlanRead(ctx, func(names sql.Catalog) (*plan.Plan, error) { return compile.PlanSelect(st, names) })
	if err != nil {
		return "", nil, err
	}
	if p.ReadsSystem() { // a view below a metric may have been replaced since
		return "", nil, compile.ErrMetricReadsSystem
	}
	for _, in := range reading.InputsOf(p) {
		incomplete = cmp.Or(incomplete, c.s.catalog.Snapshot().IncompleteWarning(in.Object))
	}
	err = c.s.reader.Run(ctx, p, layout, emit)
	return incomplete, layout.Warnings(), err
}

// AppendSamples is AppendRecords for the canonical records of a metrics stream.
func (s *Session) AppendSamples(ctx context.Context, stream string, samples *sample.Batch) error {
	if placesBySeries(s.catalog.Snapshot(), stream) {
		return s.writer.AppendSamples(ctx, stream, samples)
	}
	records := make([]*millracev1.Record, samples.Len())
	for i := range records {
		value, _ := samples.Record(i)
		records[i] = &millracev1.Record{Value: bytes.Clone(value)} // an append may outlive its caller, who reuses the batch
	}
	return s.AppendRecords(ctx, stream, records)
}

// placesBySeries reports whether the series of a sample chooses its partition.
func placesBySeries(c *catalogcache.Snapshot, stream string) bool {
	o := c.ByName[stream]
	return o != nil && sample.IsStream(o.Stream) && o.Stream.Key == ""
}
