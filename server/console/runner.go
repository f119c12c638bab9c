package console

import (
	"context"
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// sqlBackend opens sessions, resolves names for the parser, and finds the views that rows come from.
type sqlBackend interface {
	Begin(context.Context) (Session, error)
	Known(name string) bool
	ViewByID(id uint64) *sql.Object
}

// sqlRunner runs statements as the logged-in role, so they are authorized and audited like those of any other client. It has no state.
type sqlRunner struct{ sqlBackend }

// rows is a statement's result for a page.
type rows struct {
	rowTraces
	Columns record.Schema
	Rows    [][]Cell
	More    bool // that were left out
	most    int
}

// errMost ends a statement that has more rows than are wanted.
var errMost = errors.New("enough rows")

// Schema implements pgwire.Output.
func (r *rows) Schema(s record.Schema) error {
	r.Columns = s
	return nil
}

// Rows implements pgwire.Output.
func (r *rows) take(d *record.Delta) error {
	for i := range d.N {
		for range d.Weight(i) {
			if len(r.Rows) == r.most {
				r.More = true
				return errMost
			}
			r.Rows = append(r.Rows, Cells(d, i, 0))
			r.addTrace(d, i)
		}
	}
	return nil
}

// rowsOutput is rows as a statement's output.
type rowsOutput struct{ *rows }

// Rows implements pgwire.Output.
func (o rowsOutput) Rows(d *record.Delta) error { return o.take(d) }

// Progress implements pgwire.Output.
func (o rowsOutput) Progress(ids.Tick) error { return nil }

// Notice implements pgwire.Output.
func (o rowsOutput) Notice(string, string) error { return nil }

// beginReadOnly returns a session that cannot write, whatever its statements are.
func (q *sqlRunner) beginReadOnly(ctx context.Context) (Session, error) {
	session, err := q.Begin(ctx)
	if err != nil {
		return session, err
	}
	set, err := parser.Parse("SET default_transaction_read_only = on")
	if err == nil {
		_, err = session.Execute(ctx, set[0], resultOutput{&result{}})
	}
	if err != nil {
		session.Close()
		return nil, err
	}
	return session, nil
}

// asTyped parses a user's text again in the session that runs it, so that search_path and TEMPORARY apply.
func asTyped(session Session, text string) ([]syntax.Statement, error) {
	return session.Parse(text, false, func(string, string) {})
}

// parse reads statements. Their names are stored names, as the console's own statements need; see asTyped.
func (q *sqlRunner) parse(text string) ([]syntax.Statement, error) {
	p := parser.Parser{Known: q.Known}
	return p.Parse(text)
}

// executeAll runs statements in order, up to the first error.
func (q *sqlRunner) executeAll(ctx context.Context, text string, out pgwire.Output) error {
	all, err := q.parse(text)
	if err != nil {
		return err
	}
	session, err := q.Begin(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	for _, st := range all {
		if _, err := session.Execute(ctx, st, out); err != nil {
			return err
		}
	}
	return nil
}

// execute runs one statement that the console has written, as the logged-in role.
func (q *sqlRunner) execute(ctx context.Context, text string, out pgwire.Output) error {
	_, err := q.executeForTag(ctx, text, out)
	return err
}

// executeForTag is execute, and returns the statement's command tag.
func (q *sqlRunner) executeForTag(ctx context.Context, text string, out pgwire.Output) (string, error) {
	session, err := q.Begin(ctx)
	if err != nil {
		return "", err
	}
	defer session.Close()
	all, err := q.parse(text)
	if err != nil {
		return "", err
	}
	if len(all) != 1 {
		return "", fault.New(fault.Invalid, "the input must result in one statement, not %d; remove the semicolon", len(all))
	}
	if r, ok := out.(rowsOutput); ok {
		out = r.observe(all[0], q.sqlBackend, out)
		defer r.readBy(session)
	}
	return session.Execute(ctx, all[0], out)
}

// query runs one statement, and returns at most the given number of its rows.
func (q *sqlRunner) query(ctx context.Context, text string, most int) (*rows, error) {
	out := &rows{most: most}
	if err := q.execute(ctx, text, rowsOutput{out}); err != nil && !errors.Is(err, errMost) {
		return nil, err
	}
	return out, nil
}

// at returns a column's value in a row; empty where there is no such column, or NULL.
func (r *rows) at(row int, column string) string {
	if i := r.Columns.Index(column); i >= 0 {
		return r.Rows[row][i].Text
	}
	return ""
}

// quoteName writes an identifier, quoteText a string, as SQL reads them.
func quoteName(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }
func quoteText(s string) string { return `'` + strings.ReplaceAll(s, `'`, `''`) + `'` }
