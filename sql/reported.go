package sql

import (
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A query reports some columns under PostgreSQL's type instead of the one that holds their values (see width.go). Tables and views that store such a
// column must report the same type, in results and in the catalog, because drivers and schema tools compare them.

// reportedWhenStored returns plan.Plan's Reported for a query. It omits integer and REAL arithmetic, whose stored results may exceed the narrower type.
func (a *analyzer) reportedWhenStored(q *tree.Query) (out []record.Declared) {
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

// reportedKind returns the declaration that clients see for the i-th column of a stream, table or materialized view, if it is not the stored one.
func (o *Object) reportedKind(i int) record.DeclaredKind {
	if columns := o.Stream.GetColumns(); i < len(columns) && columns[i].Json {
		return record.DeclaredJSON
	}
	if o.Plan != nil && i < len(o.Plan.Reported) {
		return o.Plan.Reported[i].Kind
	}
	return record.DeclaredNothing
}

// ReportedColumns returns the columns of a stream, table or materialized view with the types that clients see.
func (o *Object) ReportedColumns() record.Schema {
	out := slices.Clone(o.Columns)
	for i := range out {
		if kind := o.reportedKind(i); kind != record.DeclaredNothing {
			out[i].Declared = record.Declared{Kind: kind}
		}
	}
	return out
}

// ReportedByView returns for each column of a plain view the declaration that queries report instead of the stored one, or "". It returns nil if
// the query is invalid.
func ReportedByView(v *syntax.CreatePlainView, c Catalog) (declared []string) {
	a := newAnalyzer(v.Src, c, nil)
	q, err := a.query(v.Query, &env{})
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
