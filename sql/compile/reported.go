package compile

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A query reports some columns under PostgreSQL's type instead of the one that holds their values (see package typing). Tables and views that store such a
// column must report the same type, in results and in the catalog, because drivers and schema tools compare them.

// ReportedWhenStored returns plan.Plan's Reported for a query. It omits integer and REAL arithmetic, whose stored results may exceed the narrower type.
func ReportedWhenStored(a *bind.Analyzer, q *tree.Query) (out []record.Declared) {
	for i, o := range q.Outs {
		info := a.Cols.Of(o.ID)
		if info.Limit.Kind == record.DeclaredNothing && (info.Shown == record.DeclaredJSON || info.Type == record.Numeric && info.Shown == record.DeclaredInteger) {
			if out == nil {
				out = make([]record.Declared, len(q.Outs))
			}
			out[i].Kind = info.Shown
		}
	}
	return out
}

// ReportedByView returns for each column of a plain view the declaration that queries report instead of the stored one, or "". It returns nil if
// the query is invalid.
func ReportedByView(v *syntax.CreatePlainView, c sql.Catalog) (declared []string) {
	a := bind.NewAnalyzer(v.Src, c, nil)
	q, err := a.Query(v.Query)
	if err != nil {
		return nil
	}
	for _, o := range q.Outs {
		var d record.Declared
		if info := a.Cols.Of(o.ID); info.Limit.Kind == record.DeclaredNothing && (!info.Shown.OfCatalog() || info.Shown == record.DeclaredJSON) {
			d.Kind = info.Shown
		}
		declared = append(declared, d.String())
	}
	return declared
}
