package console

import (
	"context"
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/sql/parser"
)

// rows is a statement's result for a page.
type rows struct {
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

// execute runs one statement that the console has written, as the logged-in role.
func (s *Server) execute(ctx context.Context, text string, out pgwire.Output) error {
	session, err := s.backend.Begin(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	all, err := (&parser.Parser{Known: s.backend.Known}).Parse(text)
	if err != nil {
		return err
	}
	if len(all) != 1 {
		return fault.New(fault.Invalid, "the input must result in one statement, not %d; remove the semicolon", len(all))
	}
	_, err = session.Execute(ctx, all[0], out)
	return err
}

// query is execute for a statement of which at most so many rows are needed.
func (s *Server) query(ctx context.Context, text string, most int) (*rows, error) {
	out := &rows{most: most}
	if err := s.execute(ctx, text, rowsOutput{out}); err != nil && !errors.Is(err, errMost) {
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
