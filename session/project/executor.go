// Package project executes DUMP, PLAN, APPLY and REHEARSE. A project is a set of SQL files that define the objects which the cluster should have.
//
// The package has no rules of its own for what a definition means. It runs statements in a Sandbox, with the privileges of the session, and compares
// the resulting catalogs. Only the job of APPLY changes the cluster. See DESIGN.md.
package project

import (
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/syntax"
)

// Session runs the statements of a project, in the cluster or in a sandbox.
type Session interface {
	Parse(text string) ([]syntax.Statement, error)
	RunNested(context.Context, syntax.Statement, result.Output) (tag string, err error)
	// Check plans a statement without running it.
	Check(context.Context, syntax.Statement) error
	DDL() (*ddl.Executor, *ddl.Alterer)
}

// Logs reports the end offsets of a log. See truncate.Truncator.
type Logs interface {
	Ends(ctx context.Context, stream uint64) ([]uint64, ids.Tick, error)
}

// Views waits for the views of a deployment. See replacer.Replacer.
type Views interface {
	AwaitStaged(context.Context, *internalv1.Deployment) error
	RetireNow(ctx context.Context, replaced []uint64, since time.Time) error
}

// Config lists the components of the node that an Executor uses.
type Config struct {
	Catalog *catalogcache.Applied
	Leader  txn.Leader
	Stats   ddl.Stats
	Logs    Logs
	Views   Views
	Records *logreader.Reader
	Gateway *reading.Gateway
	Memory  *reading.Memory
	// Offline leaves out whatever would contact another system, and lets tests advance the watermarks of streams.
	Offline bool
}

// Executor runs the statements of one session.
type Executor struct {
	*Config
	Auth   *authz.Principal
	Tx     *txn.Controller
	Reader *txn.Reader
	Open   func(*Sandbox) Session
}

var (
	dumpFields = record.Schema{result.Text("file"), result.Text("sql")}
	planFields = record.Schema{
		result.Text("action"), result.Text("kind"), result.Text("name"), result.Text("detail"), result.BigInt("input_rows"), result.BigInt("input_bytes"),
		result.Text("loss"), result.Text("source"),
	}
	rehearsalFields = record.Schema{
		result.Text("name"), result.Text("version"), {Name: "time", Type: record.TimestampTZ}, result.Text("event"), result.BigInt("count"),
		result.Text("key"), result.Text("row"),
	}
)

// Columns returns the result columns of a statement.
func Columns(st *syntax.Project) record.Schema {
	switch st.Verb {
	case syntax.DumpProject:
		return dumpFields
	case syntax.RehearseProject:
		return rehearsalFields
	}
	return planFields
}

// Execute runs a statement, and returns its tag.
func (ex *Executor) Execute(ctx context.Context, st *syntax.Project, out result.Output) (string, error) {
	if err := ex.Catalog.Sync(ctx); err != nil {
		return "", err
	}
	project := &internalv1.Project{Files: st.Files, Schemas: st.Schemas, Keep: st.Keep}
	if st.Verb == syntax.DumpProject {
		return st.Tag(), ex.dump(project, out)
	}
	if err := catalog.CheckNotApplying(ex.Catalog.State()); err != nil {
		return "", err
	}
	p, err := ex.plan(ctx, project)
	if err != nil {
		return "", err
	}
	switch st.Verb {
	case syntax.ApplyProject:
		return ex.apply(ctx, st, p, out)
	case syntax.RehearseProject:
		return st.Tag(), ex.rehearse(ctx, st, p, out)
	}
	return st.Tag(), p.write(out)
}
