//go:build cgo

package pgparser

import (
	"errors"

	pgquery "github.com/pganalyze/pg_query_go/v6"
	"github.com/pganalyze/pg_query_go/v6/parser"
)

// Scan returns the tokens of text, including comments.
func Scan(text string) (*pgquery.ScanResult, error) {
	r, err := pgquery.Scan(text)
	return r, asError(err)
}

// Parse returns PostgreSQL's parse tree of text.
func Parse(text string) (*pgquery.ParseResult, error) {
	r, err := pgquery.Parse(text)
	return r, asError(err)
}

func asError(err error) error {
	if err == nil {
		return nil
	}
	var pe *parser.Error
	if errors.As(err, &pe) {
		return &Error{Message: pe.Message, Char: pe.Cursorpos - 1}
	}
	return &Error{Message: err.Error(), Char: -1}
}
