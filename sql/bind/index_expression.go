package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// computedExpr is an expression that a column of a relation in FROM has the values of.
type computedExpr struct {
	is  *tree.Node
	col int
}

// findComputed notes the expressions over a table that indexes are of, so that conditions with them can be looked up there.
func (a *Analyzer) findComputed(obj *sql.Object, s *tree.ScanRel) {
	if a.Live || a.AsView || s.AsOf != 0 || obj.Kind != syntax.ObjectTable || len(obj.Columns) < len(obj.Stream.Columns) { // the last: in a view from before the index
		return
	}
	for i, c := range obj.Stream.Columns {
		if !record.IsComputed(c.Name) || !slices.ContainsFunc(obj.Indexes, func(ix tree.Index) bool { return slices.Contains(ix.Columns, i) }) {
			continue
		}
		r := NewStoredRow(obj.ExpressionSource(c.Generated), "an index")
		first := r.Add(obj.Name, obj.Columns)
		n, err := r.Generated(obj.Columns[i], c.Generated)
		if err == nil && obj.Unmigrated && new(r.Expr(n)).MayHaveChanged() { // the index may have other values than the expression
			continue
		}
		if err == nil {
			n, err = n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
				if n.Kind == plan.ExprCol {
					return tree.Column(s.Cols[n.Col-first], n.Type, n.Pos), nil
				}
				return nil, nil
			})
		}
		if err == nil { // it fails in the catalog with which DROP COLUMN tests whether a query reads that column
			a.computed = append(a.computed, computedExpr{n, s.Cols[i]})
		}
	}
}

// useComputed puts columns in the place of the expressions that they have the values of.
func (a *Analyzer) useComputed(n *tree.Node) (*tree.Node, error) {
	if len(a.computed) == 0 {
		return n, nil
	}
	return n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
		for _, c := range a.computed {
			if tree.Same(c.is, n) {
				return tree.Column(c.col, n.Type, n.Pos), nil
			}
		}
		return nil, nil
	})
}
