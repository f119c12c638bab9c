package compile

import (
	"fmt"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// DefinitionWarnings is LocaleWarning for the constraints, defaults, generated columns and indexes that a statement has defined. c is the catalog
// after the statement.
func DefinitionWarnings(st syntax.Statement, c sql.Catalog, l *record.Locale) []string {
	d := definitions{locale: l}
	open := func(src *syntax.Source, name string) {
		if o, ok := c.Lookup(name); ok {
			d.src, d.relation, d.columns = src, o.Bare(), o.Columns
		}
	}
	switch st := st.(type) {
	case *syntax.CreateStream:
		open(st.Src, st.Name)
		d.define(st.Columns, nil)
	case *syntax.CreateTable:
		open(st.Src, st.Name)
		d.define(st.Columns, st.CheckDefs)
	case *syntax.CreateDomain:
		d.src, d.relation, d.columns = st.Src, st.Name, record.Schema{{Name: st.Value.Name, Type: st.Value.Type, Declared: st.Value.Limit}}
		d.define([]syntax.ColumnDef{st.Value}, st.Checks)
	case *syntax.AlterColumns:
		open(st.Src, st.Name)
		for _, a := range st.Actions {
			if a.What == syntax.ActionSetDefault {
				a.Def = st.Src.Text[a.Expr.From:a.Expr.To]
			}
			d.define([]syntax.ColumnDef{a.ColumnDef}, a.Checks)
		}
	case *syntax.CreateIndex:
		if open(st.Src, st.On); st.Unique && st.Where != nil {
			d.condition("the condition of the index", *st.Where)
		}
	}
	return d.warnings
}

// definitions collects the warnings about the expressions of one relation or domain.
type definitions struct {
	locale   *record.Locale
	src      *syntax.Source // nil if the relation does not exist
	relation string
	columns  record.Schema
	warnings []string
}

func (d *definitions) define(columns []syntax.ColumnDef, checks []syntax.CheckDef) {
	for _, c := range columns {
		switch i := d.columns.Index(c.Name); {
		case i < 0:
		case c.Generated != "":
			d.add(localeWarning(fmt.Sprintf("generated column %q", c.Name), d.locale, d.nodes(d.columns[i], c.Generated)))
		case c.Def != "": // apart from its literals, the inserting session computes it
			d.add(literalWarning(fmt.Sprintf("the DEFAULT of %q", c.Name), d.locale, d.nodes(d.columns[i], c.Def)))
		}
	}
	for _, c := range checks {
		d.condition("CHECK", c.Expr)
	}
}

func (d *definitions) condition(clause string, at syntax.Span) {
	if d.src != nil {
		text := d.src.Text[at.From:at.To]
		d.add(localeWarning(fmt.Sprintf("%s (%.60s)", clause, text), d.locale, d.nodes(record.Field{Type: record.Boolean}, text)))
	}
}

func (d *definitions) add(warning string) {
	if warning != "" {
		d.warnings = append(d.warnings, warning)
	}
}

// nodes binds an expression that is assigned to a field. It has no nodes in a locale in which it is invalid.
func (d *definitions) nodes(to record.Field, text string) nodesIn {
	return func(l *record.Locale) []*tree.Node {
		r := bind.NewStoredRow(d.src, "this context")
		r.SetLocale(l)
		r.Add(d.relation, d.columns)
		n, err := r.Generated(to, text)
		if err != nil {
			return nil
		}
		return appendParts(nil, n)
	}
}
