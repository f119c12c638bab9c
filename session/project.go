package session

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/project"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/plancache"
	"github.com/millrace/millrace/sql/syntax"
)

// projectSession runs the statements of a project, whose names are resolved in the schema public.
type projectSession struct{ *Session }

func newProjectSession(srv *Server, who access.Identity) projectSession {
	s := New(srv, who)
	s.names.Path = []string{syntax.PublicSchema}
	return projectSession{s}
}

func (s projectSession) Parse(text string) ([]syntax.Statement, error) {
	return (&parser.Parser{Known: s.srv.known, Names: s.names}).Parse(text)
}

func (s projectSession) Check(ctx context.Context, st syntax.Statement) error {
	_, err := s.prepare(ctx, st, nil)
	return err
}

func (s projectSession) DDL() (*ddl.Executor, *ddl.Alterer) { return s.ddl, s.alter }

// projects returns the executor of the statements about projects.
func (s *Session) projects() *project.Executor {
	return &project.Executor{Config: &s.srv.cfg.Projects, Auth: s.auth, Tx: s.tx, Reader: s.reader, Open: s.openSandbox}
}

// openSandbox returns a session with the same privileges, whose statements change only a sandbox.
func (s *Session) openSandbox(box *project.Sandbox) project.Session {
	srv := &Server{cfg: s.srv.cfg, catalog: &box.Applied, notify: s.srv.notify}
	srv.cfg.Catalog, srv.cfg.Queues.Catalog, srv.cfg.Statements = srv.catalog, srv.catalog, plancache.New()
	srv.cfg.Engine = srv.cfg.Engine.ForCatalog(srv.catalog, box, box)
	// This store can only create internal tables, and only in the sandbox.
	srv.cfg.Tables = &systable.Store{Applied: srv.catalog, Coord: box, StatementTimeout: s.srv.cfg.Tables.StatementTimeout}
	dry := newProjectSession(srv, s.auth.Current())
	dry.ddl.DryRun(s.reader)
	dry.connectors.DryRun = s.catalog.Snapshot()
	return dry
}

// ApplyStep implements jobs.Projects.
func (srv *Server) ApplyStep(ctx context.Context, job *internalv1.Job, files *internalv1.Project, done *internalv1.UpdateJob) error {
	who := access.Node
	if job.Owner != 0 {
		who = srv.catalog.Policy().Acting(job.Owner)
	}
	s := newProjectSession(srv, who)
	s.tx.ForJob = proto.CloneOf(done)
	defer s.Abandon()
	return s.projects().Step(ctx, s, job, files, done)
}
