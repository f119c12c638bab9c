package typing

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Typer applies the type rules to the expressions of one text. It is a small value; its only mutable state is the inferred types in Params.
type Typer struct {
	Src         *syntax.Source // for the positions of errors
	Analysis    *tree.Analysis // describes the columns; nil if the expression can refer to none
	Params      *Parameters    // nil if the statement has none
	Locale      *record.Locale // for literals; nil is the standard locale
	Conversions Conversions    // may be nil if the Typer only inspects expressions
}

// Conversions are the casts that depend on the session or on the clause of the expression, which only the binder knows.
type Conversions interface {
	// CatalogText casts a value of a system catalog type, such as regclass, to its text. It returns nil for other values.
	CatalogText(n *tree.Node) (*tree.Node, error)
	// TimeLiteral returns the expression for a literal of type t that failed to parse with err, such as 'today'. It returns nil if there is none.
	TimeLiteral(n *tree.Node, t record.Type, err error) (*tree.Node, error)
}
