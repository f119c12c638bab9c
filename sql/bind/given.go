package bind

import (
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// givenQuery makes a query of rows that are known.
func (a *Analyzer) givenQuery(s *syntax.Select) (*tree.Query, error) {
	if s.Given.Columns == nil {
		return nil, a.Src.Fail(s.At, syntax.StateUnsupported, "add a RETURNING clause", "WITH query %q does not have a RETURNING clause", s.Given.Name)
	}
	q := &tree.Query{At: s.At, Limit: -1}
	v := &tree.ValuesRel{}
	for _, f := range s.Given.Columns {
		id := a.NewColumn(f.Name, f.Type)
		a.Cols.Of(id).Limit = f.Declared
		v.Cols = append(v.Cols, id)
		q.Outs = append(q.Outs, tree.Output{Name: f.Name, ID: id, Pos: s.At})
	}
	if d := s.Given.Rows; d != nil {
		v.Rows = make([][]*tree.Node, d.N)
		for i := range v.Rows {
			row := make([]*tree.Node, len(d.Cols))
			for c := range row {
				value := d.Cols[c].Value(i)
				value.Type = d.Cols[c].Type
				row[c] = tree.Constant(value, s.At)
			}
			v.Rows[i] = row
		}
	}
	q.Rel = &tree.Rel{Kind: tree.RelValues, Values: v}
	return q, nil
}
