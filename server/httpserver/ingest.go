package httpserver

import (
	"context"
	"net/http"
	"time"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/ingest"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/server/httpingest"
	"github.com/millrace/millrace/service/auth"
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
	backend := &ingestBackend{Applied: s.Applied, Auth: s.Auth, SQL: s.SQL, Rates: s.Rates, StatementTimeout: s.StatementTimeout}
	return httpingest.New(cfg, backend, s.Log.With("part", "inlets"))
}

// ingestBackend implements httpingest.Backend. It acts with the privileges of the request's client.
type ingestBackend struct {
	Applied          *catalogcache.Applied
	Auth             *auth.Gate
	SQL              *session.Server
	Rates            *ingest.Rates
	StatementTimeout time.Duration
}

// session returns a session for the client of ctx.
func (b *ingestBackend) session(ctx context.Context) (*session.Session, error) {
	who, err := b.Auth.Who(ctx)
	return session.New(b.SQL, who), err
}

// Stream implements httpingest.Backend.
func (b *ingestBackend) Stream(ctx context.Context, name string) (*millracev1.Stream, error) {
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
	ctx, cancel := context.WithTimeout(ctx, b.StatementTimeout)
	defer cancel()
	if err := b.Auth.Allow(ctx, access.Insert, b.Auth.Relation(stream)); err != nil {
		return 0, err
	}
	s, err := b.session(ctx)
	if err == nil {
		err = b.Rates.Admit(ctx, s.Role().Role, 0, ingest.AdmissionWait)
	}
	if err != nil {
		return 0, err
	}
	err = s.AppendRecords(ctx, stream, records)
	return uint64(s.Seen()), err
}
