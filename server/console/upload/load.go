package upload

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/sql/syntax"
)

// Outcome is the result of a load that has changed something.
type Outcome struct {
	File, Stream    string
	Statements      []string
	Query           string
	Loaded, Skipped int
	Err             error // why the load stopped early
}

// Load runs the statements of the last review, which must have succeeded, in the user's session. If it returns an error, nothing has changed, and
// the file can be reviewed again. Otherwise f.Outcome is set, and the file's content is removed so that it cannot be loaded twice.
func (f *File) Load(ctx context.Context, node Node, session pgwire.Session) error {
	r := f.Review
	_, release, err := node.ReserveMemory(ctx)
	if err != nil {
		return err
	}
	defer release()
	if !r.Exists {
		create, err := parse(session, r.Statements[0])
		if err == nil {
			_, err = session.Execute(ctx, create, noOutput{})
		}
		if err != nil {
			return err
		}
	}
	out := &Outcome{File: f.Name, Stream: r.Stream, Statements: r.Statements, Query: r.Query}
	if err := r.copyRows(ctx, session, out); err != nil {
		out.Err = fault.Wrap(fault.KindOf(err), err, "the load into stream %q has failed", r.Stream)
	}
	f.closeData()
	f.Review, f.Outcome = nil, out
	return nil
}

// copyRows runs the review's COPY statement with the file's rows as its input.
func (r *Review) copyRows(ctx context.Context, session pgwire.Session, out *Outcome) (err error) {
	st, err := parse(session, r.Statements[len(r.Statements)-1])
	if err != nil {
		return err
	}
	ended := session.Began(st)
	defer func() { ended(err) }()
	copyFrom := st.(*syntax.Copy)
	target, err := session.Into(ctx, copyFrom.Relation, copyFrom.Columns)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, target.Close()) }()
	for i, column := range target.Columns() {
		if column.Type != r.Schema[i].Type {
			return fault.New(fault.Conflict, "the type of column %q has changed; upload the file again", column.Name)
		}
	}
	loaded := 0
	err = r.source.each(ctx, func(rows *record.Delta, _ record.Schema) error {
		if rows.N == 0 {
			return nil
		}
		loaded += rows.N
		return target.Append(ctx, rows)
	}, func(int64, error) { out.Skipped++ })
	if err == nil {
		err = target.Commit(ctx)
	}
	if err == nil {
		out.Loaded = loaded
	}
	return err
}

func parse(session pgwire.Session, text string) (syntax.Statement, error) {
	all, err := session.Parse(text, true, func(string, string) {})
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// noOutput is the output of a statement that returns no rows.
type noOutput struct{}

func (noOutput) Schema(record.Schema) error  { return nil }
func (noOutput) Rows(*record.Delta) error    { return nil }
func (noOutput) Progress(ids.Tick) error     { return nil }
func (noOutput) Notice(string, string) error { return nil }
