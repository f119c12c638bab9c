package httpserver

import (
	"context"
	"net/http"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/ingest"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/server/httpingest"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/parser"
)

// maxIngestBytes bounds the decompressed body of a request to an ingest endpoint.
const maxIngestBytes = 32 << 20

func (s *Server) newIngest() *httpingest.Server {
	cfg := httpingest.Config{
		MaxBytes: min(maxIngestBytes, s.IngestBytes), MaxRecord: s.MaxRecordBytes, Memory: s.IngestBytes, Guard: httpingest.Guarded(s.Console.KnownHost),
		Elastic: func(next http.Handler) http.Handler { return s.enforce(forElastic, next) },
	}
	backend := &ingestBackend{Applied: s.Applied, Auth: s.Auth, SQL: s.SQL, Appender: s.Appender, Dedup: s.Dedup, Metadata: s.Prometheus.Metadata, StatementTimeout: s.StatementTimeout}
	return httpingest.New(cfg, backend, s.Log.With("part", "inlets"))
}

// ingestBackend implements httpingest.Backend. It acts with the privileges of the request's client.
type ingestBackend struct {
	Applied          *catalogcache.Applied
	Auth             *auth.Gate
	SQL              *session.Server
	Appender         *ingest.Appender
	Dedup            *ingest.Deduplicator
	Metadata         *promquery.Metadata
	StatementTimeout time.Duration
}

// session returns a session for the client of ctx.
func (b *ingestBackend) session(ctx context.Context) (*session.Session, error) {
	who, err := b.Auth.Who(ctx)
	return session.New(b.SQL, who), err
}

// Stream implements httpingest.Backend.
func (b *ingestBackend) Stream(ctx context.Context, name string) (*streamv1.Stream, error) {
	if b.Applied.Snapshot() == nil {
		return nil, catalogcache.NotReady()
	}
	return b.Applied.Stream(ctx, name)
}

// Streams implements httpingest.Backend.
func (b *ingestBackend) Streams() (n int) {
	for _, o := range b.Applied.Snapshot().ByName {
		if httpingest.CountsTowardLimit(o.Stream) {
			n++
		}
	}
	return n
}

// Execute implements httpingest.Backend.
func (b *ingestBackend) Execute(ctx context.Context, statement string) error {
	parsed, err := parser.Parse(statement)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, b.StatementTimeout)
	defer cancel()
	s, err := b.session(ctx)
	if err == nil {
		_, err = s.Do(ctx, parsed[0], result.Rows(nil))
	}
	return err
}

// Append implements httpingest.Backend.
func (b *ingestBackend) Append(ctx context.Context, stream string, records []*millracev1.Record) (uint64, error) {
	all := func() []*millracev1.Record { return records }
	return b.appendWith(ctx, stream, all, func(ctx context.Context, s *session.Session) error { return s.AppendRecords(ctx, stream, records) })
}

// AppendOnce implements httpingest.Backend.
func (b *ingestBackend) AppendOnce(ctx context.Context, stream string, records []*millracev1.Record, key string) (out httpingest.Appended, err error) {
	_, err = b.appendWith(ctx, stream, nil, func(ctx context.Context, _ *session.Session) error {
		tick, repeated, err := b.Dedup.AppendOnce(ctx, stream, records, key)
		out.Tick, out.Repeated = uint64(tick), repeated
		return err
	})
	return out, err
}

// AppendSamples implements httpingest.Backend.
func (b *ingestBackend) AppendSamples(ctx context.Context, stream string, samples *sample.Batch, metrics []sample.Metadata) (uint64, error) {
	all := func() []*millracev1.Record {
		records := make([]*millracev1.Record, samples.Len())
		for i := range records {
			value, _ := samples.Record(i)
			records[i] = &millracev1.Record{Value: value}
		}
		return records
	}
	return b.appendWith(ctx, stream, all, func(ctx context.Context, s *session.Session) error {
		if err := b.Metadata.Store(ctx, stream, metrics); err != nil || samples.Len() == 0 { // first, so that a retry duplicates no sample
			return err
		}
		return s.AppendSamples(ctx, stream, samples)
	})
}

// appendWith calls write if the client may append to a stream, and returns the tick of the append. Under row-level security, it first tests the
// result of records, which is nil if write does so itself.
func (b *ingestBackend) appendWith(ctx context.Context, stream string, records func() []*millracev1.Record, write func(context.Context, *session.Session) error) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, b.StatementTimeout)
	defer cancel()
	underPolicies, err := b.Auth.AllowAppend(ctx, b.Auth.Relation(stream))
	if underPolicies && records != nil {
		var def *streamv1.Stream
		if def, err = b.Applied.Stream(ctx, stream); err == nil {
			err = b.Appender.CheckRecordPolicies(ctx, 0, def, formats.EncodeRecords(records()))
		}
	}
	if err != nil {
		return 0, err
	}
	s, err := b.session(ctx)
	if err == nil {
		err = b.Appender.Rates.Admit(ctx, s.Role().Role, 0, ingest.AdmissionWait)
	}
	if err != nil {
		return 0, err
	}
	err = write(ctx, s)
	return uint64(s.Seen()), err
}
