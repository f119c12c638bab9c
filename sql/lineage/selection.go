package lineage

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// maxListed is the most values of a column that a condition lists. A range takes the place of a longer list.
const maxListed = 64

type row []record.Value

// key returns a string that is equal for equal rows. NULL is equal to NULL.
func (r row) key() string {
	var out []byte
	for _, v := range r {
		out = record.AppendOrderedValue(out, v)
	}
	return string(out)
}

// selection selects the rows of a relation whose values in cols are those of one of rows.
type selection struct {
	cols []int
	rows []row
	// exact promises that each of rows selects something.
	exact bool
}

// everything selects all rows.
var everything = selection{rows: []row{{}}}

// renamed returns the selection over other columns. It keeps those that to maps to a column other than 0, so the result may select more.
func (s selection) renamed(to func(id int) int) selection {
	out := selection{exact: s.exact}
	var positions []int
	for i, id := range s.cols {
		if id = to(id); id != 0 {
			out.cols, positions = append(out.cols, id), append(positions, i)
		}
	}
	if len(positions) == len(s.cols) {
		out.rows = s.rows
		return out
	}
	seen := map[string]bool{}
	for _, r := range s.rows {
		if r = pick(r, positions); !seen[r.key()] {
			seen[r.key()], out.rows = true, append(out.rows, r)
		}
	}
	return out
}

// only returns the selection by those of its columns that are among ids.
func (s selection) only(ids []int) selection { return s.mapped(ids, ids) }

// mapped returns the selection by the columns to, which are equal to from.
func (s selection) mapped(from, to []int) selection {
	return s.renamed(func(id int) int {
		if at := slices.Index(from, id); at >= 0 {
			return to[at]
		}
		return 0
	})
}

// below returns the selection for the input of an operator that adds columns.
func (s selection) below(r *tree.Rel, input int) selection {
	have := tree.SetOf(r.In[input].Outs())
	return s.renamed(func(id int) int {
		if at := slices.IndexFunc(r.Items, func(it tree.Item) bool { return it.ID == id }); at >= 0 && r.Kind == tree.RelExtend && r.Items[at].Node.Kind == plan.ExprCol {
			id = r.Items[at].Node.Col
		}
		if !have[id] {
			return 0
		}
		return id
	})
}

// apply returns the selected rows of r.
func (v *view) apply(r *tree.Rel, s selection) *tree.Rel {
	r, complete := v.narrowed(r, s)
	if complete {
		return r
	}
	values, equal := v.values(s)
	return tree.Join(plan.JoinSemi, r, values, equal...)
}

// narrowed filters r by conditions on single columns, which the planner moves to the scans, where they skip blocks and column files. complete
// reports that they leave only selected rows.
func (v *view) narrowed(r *tree.Rel, s selection) (_ *tree.Rel, complete bool) {
	var preds []*tree.Node
	combinations := 1
	for i, id := range s.cols {
		values := s.only([]int{id}).rows
		if len(s.cols) > 1 && slices.Index(s.cols, id) < i { // only has both of its positions
			combinations = len(s.rows) + 1
			continue
		}
		if pred := v.among(id, values); pred != nil {
			preds = append(preds, pred)
		}
		if combinations = min(combinations*len(values), len(s.rows)+1); len(values) > maxListed {
			combinations = len(s.rows) + 1
		}
	}
	return tree.Filter(r, preds...), combinations == len(s.rows)
}

// among returns a condition that holds if a column has one of the values in the first column of rows, or nil. It may hold for others if there are
// more than maxListed.
func (v *view) among(id int, rows []row) *tree.Node {
	col := v.column(id)
	var options []*tree.Node
	if slices.ContainsFunc(rows, func(r row) bool { return r[0].Null }) {
		options = append(options, tree.IsNull(col))
	}
	present := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r[0].Null })
	if len(rows) <= maxListed {
		for _, r := range present {
			options = append(options, compare("eq", col, tree.Constant(r[0], 0)))
		}
	} else if col.Type == record.BigInt || tree.IsTime(col.Type) {
		order := func(x, y row) int { return record.Compare(x[0], y[0]) }
		low, high := tree.Constant(slices.MinFunc(present, order)[0], 0), tree.Constant(slices.MaxFunc(present, order)[0], 0)
		options = append(options, tree.New(plan.ExprAnd, record.Boolean, 0, compare("ge", col, low), compare("le", col, high)))
	} else {
		return nil
	}
	if len(options) == 1 {
		return options[0]
	}
	return tree.New(plan.ExprOr, record.Boolean, 0, options...)
}

// values returns the rows of a selection as a relation, and the conditions that join it with the selected rows. Values that the rows have
// beyond the selection's columns become further columns.
func (v *view) values(s selection) (r *tree.Rel, equal []*tree.Node) {
	values := &tree.ValuesRel{Rows: make([][]*tree.Node, len(s.rows))}
	for i, value := range s.rows[0] {
		id := v.a.NewColumn("selected", value.Type)
		if values.Cols = append(values.Cols, id); i < len(s.cols) {
			equal = append(equal, tree.Not(compare("distinct", v.column(s.cols[i]), v.column(id))))
		}
	}
	for i, r := range s.rows {
		for _, value := range r {
			values.Rows[i] = append(values.Rows[i], tree.Constant(value, 0))
		}
	}
	return &tree.Rel{Kind: tree.RelValues, Values: values}, equal
}
