package bind

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Typer returns the typing rules for the binder's expressions.
func (b *Binder) Typer() typing.Typer {
	ty := typing.Typer{Src: b.src, Params: b.params, Locale: b.locale, Conversions: conversions{b}}
	if b.a != nil {
		ty.Analysis = &b.a.Analysis
	}
	return ty
}

// columnTyper returns a Typer that only inspects expressions over the statement's columns.
func (a *Analyzer) columnTyper() typing.Typer {
	if a == nil {
		return typing.Typer{}
	}
	return typing.Typer{Analysis: &a.Analysis, Params: a.params}
}

// conversions implements typing.Conversions.
type conversions struct{ b *Binder }

func (c conversions) CatalogText(n *tree.Node) (*tree.Node, error) { return c.b.printed(n) }

func (c conversions) TimeLiteral(n *tree.Node, t record.Type, err error) (*tree.Node, error) {
	return c.b.clockText(n, t, err)
}

// setWidth gives a column the widths that of finds.
func (a *Analyzer) setWidth(id int, of func(sure bool) record.DeclaredKind) {
	info := a.Cols.Of(id)
	if kind := of(true); kind != record.DeclaredNothing {
		info.Limit = record.Declared{Kind: kind}
	}
	info.Shown = of(false)
}
