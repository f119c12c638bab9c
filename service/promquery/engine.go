// Package promquery evaluates PromQL with Prometheus's engine, over metrics streams and the views that CREATE METRIC defines.
//
// The package implements the engine's storage interface. It sorts the samples of a series, removes duplicates, merges redundant senders, and bounds
// what a query may use. It never reads anything that its Client may not select.
package promquery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/bits"
	"sync"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
	"github.com/prometheus/prometheus/util/stats"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/sample"
)

// Limits of one query. Its statement's memory usually limits it first.
const (
	MaxSeries  = 500_000 // selected
	MaxSteps   = 11_000
	Timeout    = 2 * time.Minute
	maxSamples = 50_000_000 // in memory at once
	// sampleBytes is the memory of a sample in the engine, with the unused capacity of its slice.
	sampleBytes = 24
)

// Client is the role for which a query reads.
type Client interface {
	// MayRead returns an error unless the role may read all of a relation.
	MayRead(relation string) error
	// MayQuery also accepts a role for which Select returns only a part.
	MayQuery(relation string) error
	// Select runs a query as the role. emit must not keep the rows. incomplete, unless it is empty, says that a view has set keys aside.
	Select(ctx context.Context, query string, values []record.Value, emit func(*record.Delta) error) (incomplete string, warnings []string, err error)
}

// Streams reads metrics streams, as timeseries.Service does.
type Streams interface {
	Read(ctx context.Context, stream ids.StreamID, q *timeseries.Query, to timeseries.Sink, reset func()) error
}

// Service evaluates the queries of one node.
type Service struct {
	Applied *catalogcache.Applied
	Series  Streams
	Memory  *reading.Memory
	Log     *slog.Logger
	Step    time.Duration // of a subquery that has none; 0 is a minute

	engines sync.Map // *promql.Engine by its limit of samples, of which there are at most four for each power of two
}

func (s *Service) step() time.Duration { return cmp.Or(s.Step, time.Minute) }

// engine returns an engine whose queries need at most about some bytes.
func (s *Service) engine(bytes int64) *promql.Engine {
	samples := int(min(max(bytes/sampleBytes, 8), maxSamples))
	samples &^= 1<<(bits.Len(uint(samples))-3) - 1
	engine, ok := s.engines.Load(samples)
	if !ok {
		engine, _ = s.engines.LoadOrStore(samples, promql.NewEngine(promql.EngineOpts{
			Logger: s.Log, MaxSamples: samples, Timeout: Timeout, Parser: Parser(), EnableAtModifier: true, EnableNegativeOffset: true,
			NoStepSubqueryIntervalFn: func(int64) int64 { return s.step().Milliseconds() },
		}))
	}
	return engine.(*promql.Engine)
}

// Reader reads for one request. It is not safe for concurrent use.
type Reader struct {
	// KeepReplicas turns off the merging of redundant senders.
	KeepReplicas bool
	// Present, unless it is zero, is the time at which metrics without a time column have their current values.
	Present time.Time
	// Incomplete is set once a selector has read a view whose rows may be incomplete. It is also among the warnings of the result.
	Incomplete error
	// LacksKeys is the warning of a view that a selector has read, and that has set keys aside.
	LacksKeys string

	service *Service
	client  Client
	stream  string
	memory  *reading.Holding
	meter   *resource.Meter // nil outside a statement
	series  int             // selected so far
	growth  labelGrowth     // of the running query
	queries []promql.Query

	decodedBytes int   // of the largest series
	failure      error // of an iterator, which the engine does not always check
	conflict     error // the warning about a series with several samples for one timestamp
}

// NewReader returns a reader whose selectors read a stream, or sample.DefaultStream if it is empty. Its memory and CPU time count for the statement
// of ctx. It must be closed.
func (s *Service) NewReader(ctx context.Context, client Client, stream string) *Reader {
	r := &Reader{service: s, client: client, stream: cmp.Or(stream, sample.DefaultStream), memory: s.Memory.Begin(ctx)}
	if statement := resource.From(ctx); statement != nil {
		r.meter = statement.NewMeter(ctx)
	}
	return r
}

// Close frees the reader's memory, and with it the results of its queries.
func (r *Reader) Close() {
	for _, q := range r.queries {
		q.Close()
	}
	r.memory.End()
}

// Reserve counts memory that the caller holds for the request. Errors: Exhausted.
func (r *Reader) Reserve(bytes int) error { return r.memory.Add(int64(bytes)) }

// Query is an expression and the times at which it is evaluated.
type Query struct {
	Text       string
	Start, End time.Time
	Step       time.Duration // 0 for an instant query at End
	Lookback   time.Duration // 0 for 5 minutes
	StartTimes bool          // rates use the start times that remote write 2 has sent
}

// CheckSteps enforces MaxSteps.
func (q *Query) CheckSteps() error {
	if q.Step > 0 && q.End.Sub(q.Start)/q.Step > MaxSteps {
		return fault.SQL(fault.Invalid, "22023", "exceeded maximum resolution of 11,000 points per series; use a longer step")
	}
	return nil
}

// Result is the result of a query, which is valid until its Reader is closed.
type Result struct {
	Value    parser.Value
	Warnings annotations.Annotations
	Stats    *stats.Statistics
}

// Evaluate runs a query. Errors: Invalid with SQLSTATE SyntaxState if it cannot be parsed, or 22000 if it fails; TooLarge or Exhausted at a limit;
// Denied; Deadline; those of reading.
func (r *Reader) Evaluate(ctx context.Context, q Query) (*Result, error) {
	if err := q.CheckSteps(); err != nil {
		return nil, err
	}
	var query promql.Query
	var err error
	if engine, options := r.service.engine(r.memory.Limit()), promql.NewPrometheusQueryOpts(false, q.Lookback, &q.StartTimes); q.Step > 0 {
		query, err = engine.NewRangeQuery(ctx, r, options, q.Text, q.Start, q.End, q.Step)
	} else {
		query, err = engine.NewInstantQuery(ctx, r, options, q.Text, q.End)
	}
	if err != nil {
		return nil, fault.SQL(fault.Invalid, SyntaxState, "%v", err)
	}
	statement := query.Statement().(*parser.EvalStmt)
	r.queries, r.growth = append(r.queries, query), growthOf(statement.Expr)
	if err := r.memory.Add(r.growth.bytes(0) + min(subqueryBytes(statement.Expr, statement.End.Sub(statement.Start), r.service.step()), 1<<50)); err != nil {
		return nil, err
	}
	if r.meter != nil {
		r.meter.Begin(resource.AdHoc)
		defer r.meter.End()
	}
	result := query.Exec(ctx)
	if err := cmp.Or(r.failure, result.Err); err != nil {
		return nil, classify(err)
	}
	if r.conflict != nil {
		result.Warnings.Add(r.conflict)
	}
	return &Result{result.Value, result.Warnings, query.Stats()}, nil
}

// classify gives a kind to an error of the engine.
func classify(err error) error {
	var own *fault.Error
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, new(promql.ErrQueryTimeout)), errors.Is(err, context.DeadlineExceeded):
		return fault.SQL(fault.Deadline, "57014", "%v", err)
	case errors.As(err, new(promql.ErrQueryCanceled)), errors.Is(err, context.Canceled):
		return fault.SQL(fault.Canceled, "57014", "%v", err)
	case errors.As(err, new(promql.ErrTooManySamples)):
		return fault.SQL(fault.Exhausted, "53200", "%v; select fewer series, or use a shorter range or a longer step", err)
	}
	return fault.SQL(fault.Invalid, "22000", "%v", err)
}
