package session

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// doBlock runs the statement in a DO block.
func (s *Session) doBlock(ctx context.Context, st *syntax.DoBlock, out result.Output) (string, error) {
	err := s.tx.Attempt(func() error {
		_, err := s.RunNested(ctx, st.Body, out)
		return err
	})
	var f *fault.Error
	if err != nil && !(errors.As(err, &f) && slices.Contains(st.Forgiven, f.GetSQLState())) {
		return "", err
	}
	return "DO", nil
}

// insertCall runs a SELECT from a function that inserts a row. It returns the row or the duplicate key, which does not abort the transaction.
func (s *Session) insertCall(ctx context.Context, st *syntax.InsertCall, out result.Output) (string, error) {
	kept := &result.Buffer{Limit: txn.MaxBufferedBytes}
	err := s.tx.Attempt(func() error {
		_, err := s.RunNested(ctx, st.Body, kept)
		return err
	})
	row, detail := "NULL", "NULL"
	var f *fault.Error
	switch {
	case err == nil:
		row = rowLiteral(kept)
	case errors.As(err, &f) && f.GetSQLState() == "23505" && f.Rule != nil:
		detail = syntax.LiteralText(f.Rule.Detail)
	default:
		return "", err
	}
	text := "SELECT " + st.Items + " FROM (SELECT " + row + "::" + resolve.Quote(st.Of) + " AS " + resolve.Quote(st.Row) + ", " + detail + "::text AS " + resolve.Quote(st.Detail) + ") AS " + resolve.Quote(st.Name)
	list, err := parser.Parse(text)
	if err != nil {
		return "", err
	}
	return s.RunNested(ctx, list[0], out)
}

// rowLiteral formats the inserted row as an expression.
func rowLiteral(kept *result.Buffer) string {
	for _, d := range kept.Deltas {
		if d.N == 0 {
			continue
		}
		values := make([]string, len(d.Cols))
		for i := range d.Cols {
			if v := d.Cols[i].Value(d.N - 1); v.Null {
				values[i] = "NULL"
			} else {
				values[i] = syntax.LiteralText(string(record.AppendTextValue(nil, v)))
			}
		}
		return "ROW(" + strings.Join(values, ", ") + ")"
	}
	return "NULL"
}
