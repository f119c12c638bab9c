package bind

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// ViewQuery binds the stored query of a materialized view or alert as an ad hoc query, in UTC and with the privileges and policies of the
// session's role. Its LIMIT is part of the tree, and its outputs have the view's names. It also returns the definition, for the view's options.
//
// The tree is not rewritten, so its conditions are where the text has them. Two calls with the same catalog return trees of the same shape.
func (a *Analyzer) ViewQuery(obj *sql.Object) (*tree.Query, *syntax.CreateView, error) {
	v, err := storedView(obj)
	if err != nil {
		return nil, nil, err
	}
	src, catalog, params, through := a.Src, a.catalog, a.params, a.through
	defer func() { a.Src, a.catalog, a.params, a.through = src, catalog, params, through }()
	a.Src, a.catalog, a.params, a.Client = obj.PinSource(v.Src), obj.PinCatalog(a.catalog), nil, nil
	a.Unrevised = obj.Plan != nil && obj.Plan.Revision < plan.RevisionIdleness
	q, err := a.query(v.Query, &env{})
	if err != nil {
		return nil, nil, err
	}
	a.ApplyCut(q)
	for i := range q.Outs {
		q.Outs[i].Name = obj.Columns[i].Name
	}
	if obj.From > 0 {
		var streams []*tree.Rel
		a.WalkAll(q.Rel, func(r *tree.Rel) {
			if r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanStream {
				streams = append(streams, r)
			}
		})
		for _, r := range streams {
			since(a, r, obj.From)
		}
	}
	return q, v, nil
}

// storedView parses the definition of a materialized view or alert.
func storedView(obj *sql.Object) (*syntax.CreateView, error) {
	statements, err := parser.Parse(obj.Text)
	if err != nil {
		return nil, err
	}
	if len(statements) == 1 {
		switch st := statements[0].(type) {
		case *syntax.CreateView:
			return st, nil
		case *syntax.CreateAlert:
			if st.Query != nil {
				return &st.CreateView, nil
			}
		}
	}
	return nil, fault.SQL(fault.Unsupported, "0A000", "%q is not defined by a SQL query", obj.Name)
}
