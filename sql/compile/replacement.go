package compile

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A view stores the result of INTEGER arithmetic as BIGINT (see package typing). Replacing a by a + 1, or the reverse, would therefore change a column's
// type, although it does not in PostgreSQL. Such a column keeps its stored type instead.

// PlanReplacement is PlanCosted for a view that replaces old, whose readers rely on the types of its columns.
func PlanReplacement(v *syntax.CreateView, old *sql.Object, c sql.Catalog, joins *tree.JoinOptions) (*plan.Plan, []uint64, error) {
	p, dependsOn, err := planCosted(v, c, old.Columns, joins)
	if err != nil {
		return nil, nil, err
	}
	for i, kind := range postgresWidths(old, c) {
		if i < min(len(p.Output), len(old.Columns)) && old.Columns[i].Declared.Kind == record.DeclaredNothing && bind.IsNarrowInteger(kind) && p.Output[i].Declared.Kind == kind {
			p.Output[i].Declared = record.Declared{}
		}
	}
	return p, dependsOn, nil
}

// postgresWidths returns the widths that PostgreSQL would give the columns of a materialized view, or nil if its query is no longer valid.
func postgresWidths(view *sql.Object, c sql.Catalog) (kinds []record.DeclaredKind) {
	v, err := parser.StoredView(view.Text)
	if err != nil {
		return nil
	}
	a := bind.NewAnalyzer(view.PinSource(v.Src), view.PinCatalog(c), nil)
	a.Live, a.View = true, viewOptions(v)
	q, err := a.Query(v.Query)
	if err != nil {
		return nil
	}
	for _, o := range q.Outs {
		kinds = append(kinds, a.Cols.Of(o.ID).Shown)
	}
	return kinds
}
