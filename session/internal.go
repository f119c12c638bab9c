package session

import (
	"context"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// MakeInternal is systable.Store.Create.
func (srv *Server) MakeInternal(ctx context.Context, name string) error {
	return srv.cfg.Tables.Create(ctx, name)
}

// OwnSQL runs a statement with parameters as the node. row, unless it is nil, receives each result row. Components keep their own state through
// package systable instead.
func (srv *Server) OwnSQL(ctx context.Context, text string, row func(d *record.Delta, i int), values ...record.Value) (tag string, err error) {
	parsed, err := parser.Parse(text)
	if err != nil {
		return "", err
	}
	if len(parsed) != 1 {
		return "", fault.New(fault.Internal, "expected one statement, got %d", len(parsed))
	}
	return Own(srv).Do(systable.AsCluster(ctx), compile.WithValues(parsed[0], values), result.Rows(func(d *record.Delta) {
		for i := 0; row != nil && i < d.N; i++ {
			row(d, i)
		}
	}))
}

// QueryAsNode runs a query with the privileges of the node, at a tick no older than seen.
func (srv *Server) QueryAsNode(ctx context.Context, seen ids.Tick, query string, out result.Output) error {
	parsed, err := parser.Parse(query)
	if err != nil {
		return err
	}
	s := Own(srv)
	s.reader.Seen = seen
	_, err = s.reader.Query(ctx, parsed[0].(*syntax.Select), out)
	return err
}

// QueryAs runs a statement in the background, with the privileges and policies of a role, at a tick no older than seen.
func (srv *Server) QueryAs(ctx context.Context, who access.Identity, seen ids.Tick, text string, rows func(*record.Delta), notice func(string)) error {
	s, err := Resume(srv, who, seen, nil)
	if err != nil {
		return err
	}
	defer s.Abandon()
	s.names.Path = []string{syntax.PublicSchema} // a schema with the role's name must not hide a relation
	parsed, err := s.ParseRequest(text)
	if err != nil {
		return err
	}
	if len(parsed) != 1 {
		return fault.New(fault.Internal, "expected one statement, got %d", len(parsed))
	}
	_, err = s.Do(ctx, parsed[0], noticeOutput{result.Rows(rows), notice})
	return err
}

// noticeOutput passes the notices of a statement to a function.
type noticeOutput struct {
	result.Output
	notice func(string)
}

// Notice implements result.Output.
func (o noticeOutput) Notice(_, message string) error {
	o.notice(message)
	return nil
}

// AppendRecords appends records to a stream or table, in order. The caller has checked the privileges.
func (s *Session) AppendRecords(ctx context.Context, stream string, records []*millracev1.Record) error {
	return s.writer.AppendRecords(ctx, stream, records)
}

// CheckBatch is txn.Writer.CheckBatch for a producer, which has the settings of its role. Subqueries read at the tick seen or later.
func (srv *Server) CheckBatch(ctx context.Context, who access.Identity, seen ids.Tick, stream *streamv1.Stream, raw []byte, m formats.Meta) error {
	s, err := Resume(srv, who, seen, nil)
	if err != nil {
		return err
	}
	return s.writer.CheckBatch(LimitMemory(ctx, srv, who), stream, raw, m)
}

// CreateAlert creates an alert without authorizing the statement.
func (s *Session) CreateAlert(ctx context.Context, st *syntax.CreateAlert, out result.Output) (string, error) {
	return s.ddl.CreateAlert(ctx, st, out)
}

// OpenQuery is txn.Reader.OpenQuery.
func (s *Session) OpenQuery(ctx context.Context, st *syntax.Select, later bool) (Run, error) {
	return s.reader.OpenQuery(ctx, st, later)
}

// CatchUp makes later reads see everything that was acknowledged before the call.
func (s *Session) CatchUp(ctx context.Context) error { return s.reader.CatchUp(ctx) }

// Role returns the identity that the session's statements run as.
func (s *Session) Role() access.Identity { return s.auth.Current() }
