//go:build !cgo

package pgparser

import (
	"errors"

	pgquery "github.com/pganalyze/pg_query_go/v6"
	wasm "github.com/wasilibs/go-pgquery"
	"github.com/wasilibs/go-pgquery/parser"
)

// Scan returns the tokens of text, including comments. The parser is the same C code as in parser_cgo.go, compiled to
// WebAssembly: several times slower, and some hundred milliseconds to start, but in need of no C compiler.
func Scan(text string) (*pgquery.ScanResult, error) {
	r, err := wasm.Scan(text)
	return r, asError(err)
}

// Parse returns PostgreSQL's parse tree of text.
func Parse(text string) (*pgquery.ParseResult, error) {
	r, err := wasm.Parse(text)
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
