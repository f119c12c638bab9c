package bind

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// ViewQuery binds the stored query of a materialized view or alert as an ad hoc query, in UTC and with the privileges and policies of the
// session's role. Its LIMIT is part of the tree, and its outputs have the view's names. It also returns the definition, for the view's options.
//
// The tree is not rewritten, so its conditions are where the text has them. Two calls with the same catalog return trees of the same shape.
// ViewQuery sets AsView. A temporal join by arrival time is accepted, but joins the current rows, and so may differ from the view's.
func (a *Analyzer) ViewQuery(obj *sql.Object) (*tree.Query, *syntax.CreateView, error) {
	v, err := a.storedView(obj)
	if err != nil {
		return nil, nil, err
	}
	src, catalog, params, options := a.Src, a.catalog, a.params, a.View
	defer func() { a.Src, a.catalog, a.params, a.View = src, catalog, params, options }()
	a.Src, a.catalog, a.params, a.Client, a.AsView = obj.PinSource(v.Src), obj.PinCatalog(a.catalog), nil, nil, true
	a.View = tree.ViewOptions{Final: v.EmitFinal, Retention: v.Retention, StateTTL: v.StateTTL} // these put a transaction's records into the window of its commit
	q, err := a.query(v.Query, &env{})
	if err != nil {
		return nil, nil, err
	}
	a.ApplyCut(q)
	width := len(obj.Columns)
	if obj.Kind == syntax.ObjectAlert {
		width -= len(plan.AlertColumns)
	}
	if len(q.Outs) < width {
		return nil, nil, fault.SQL(fault.Unsupported, "0A000", "%q has %d columns, but its query now returns %d", obj.Name, width, len(q.Outs))
	}
	q.Outs = q.Outs[:width] // a plain view may have gained columns
	for i := range q.Outs {
		q.Outs[i].Name = obj.Columns[i].Name
	}
	if err := a.KeepWidths(q, obj.Columns); err != nil {
		return nil, nil, err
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
func (a *Analyzer) storedView(obj *sql.Object) (*syntax.CreateView, error) {
	statements, err := parser.Parse(obj.Text)
	if err != nil {
		return nil, err
	}
	if len(statements) == 1 {
		switch st := statements[0].(type) {
		case *syntax.CreateView:
			return st, nil
		case *syntax.CreateAlert:
			// A trace also explains a resolved instance, whose window is no longer the newest.
			if st.Query != nil && obj.Plan != nil && obj.Plan.NewestWindow && !a.tracing() {
				st = OverNewest(st, obj.PinCatalog(a.catalog))
			}
			if st != nil && st.Query != nil {
				return &st.CreateView, nil
			}
		}
	}
	return nil, fault.SQL(fault.Unsupported, "0A000", "%q is not defined by a SQL query", obj.Name)
}

// KeepWidths casts the outputs that would be stored as BIGINT to the narrower type that they have both in PostgreSQL and in kept.
func (a *Analyzer) KeepWidths(q *tree.Query, kept record.Schema) error {
	for i := range min(len(kept), len(q.Outs)) {
		out, want := &q.Outs[i], kept[i].Declared.Kind
		if info := a.Cols.Of(out.ID); !IsNarrowInteger(want) || info.Type != record.BigInt || info.Limit.Kind != record.DeclaredNothing || info.Shown != want {
			continue
		}
		n, err := a.Over(nil, "SELECT").Typer().ToWidth(a.ColumnNode(out.ID, out.Pos), want)
		if err != nil {
			return err
		}
		out.ID = a.NewColumn(out.Name, record.BigInt)
		a.Cols.Of(out.ID).Limit = record.Declared{Kind: want}
		q.Rel = tree.Extend(q.Rel, tree.Item{ID: out.ID, Node: n})
	}
	return nil
}

// IsNarrowInteger reports whether a declaration is INTEGER or SMALLINT.
func IsNarrowInteger(kind record.DeclaredKind) bool {
	return kind == record.DeclaredInteger || kind == record.DeclaredSmallint
}
