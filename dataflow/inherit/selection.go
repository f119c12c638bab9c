package inherit

import (
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Selection is the keys or windows of a view that are computed again. It decides by the *values* of some output columns, and says how to compute
// them from input rows and from the keys of operators. It is a stored format.
type Selection struct {
	// Where, if set, selects by a condition over the values.
	Where *plan.Expr `json:"where,omitempty"`
	// Hashes also selects by Hash of the values that Hashed lists. Each has the number of its input rows that have been erased.
	Hashes map[uint64]int64 `json:"hashes,omitempty"`
	Hashed []int            `json:"hashed,omitempty"`
	Salt   uint64           `json:"salt,omitempty"`

	Rows      []plan.Expr `json:"rows"` // the values, over the output
	Operators []Selected  `json:"operators"`
	Filters   []Filter    `json:"filters"`
}

// Selected is an operator whose state is computed again only for the selected keys.
type Selected struct {
	Stage  int         `json:"stage"`
	Op     int         `json:"op"`
	Values []plan.Expr `json:"values"` // over the key of its opstate.Layout
	// Counted is set for a grouping whose input has lost rows. Each selected group must then get all the rows that it had.
	Counted bool `json:"counted,omitempty"`
}

// Filter is an input of an operator, or a leaf, that passes only the selected rows.
type Filter struct {
	Stage  int         `json:"stage"`
	Op     int         `json:"op"`
	Input  int         `json:"input"`
	Values []plan.Expr `json:"values"` // over that input
}

// Marshal encodes a selection.
func (s *Selection) Marshal() ([]byte, error) { return json.Marshal(s) }

// UnmarshalSelection decodes the result of Selection.Marshal. It returns nil for an empty encoding.
func UnmarshalSelection(encoded []byte) (s *Selection, err error) {
	if len(encoded) > 0 {
		err = json.Unmarshal(encoded, &s)
	}
	return s, err
}

// Hash returns the key of Hashes for a row of values. Without Salt, it is that of operator.Key.
func (s *Selection) Hash(values *record.Delta, row int) uint64 {
	var key []byte
	if s.Salt != 0 {
		key = binary.BigEndian.AppendUint64(key, s.Salt)
	}
	for _, c := range s.Hashed {
		key = record.AppendOrdered(key, &values.Cols[c], row)
	}
	return operator.HashKey(key)
}

// Restrict makes a fragment for a stage process only the selected rows.
func (s *Selection) Restrict(stage int, env *operator.Env) error {
	for _, f := range s.Filters {
		if f.Stage != stage {
			continue
		}
		c, err := s.newRowSelector(f.Values)
		if err != nil {
			return err
		}
		env.Filters = append(env.Filters, operator.InputFilter{Op: f.Op, Input: f.Input, Pick: func(rows *record.Delta) ([]int32, error) {
			picked, err := c.selected(rows)
			return indexesOf(picked), err
		}})
	}
	return nil
}

// rowSelector applies a Selection to rows with certain columns. It is not safe for concurrent use.
type rowSelector struct {
	*Selection
	columns  []int // that it reads
	fragment *dataflow.Fragment
	in       record.Delta
	values   *record.Delta // of the last call, followed by the result of Where
	picked   []bool
}

func (s *Selection) newRowSelector(values []plan.Expr) (*rowSelector, error) {
	c := &rowSelector{Selection: s}
	var in record.Schema
	values = slices.Clone(values)
	for i := range values { // an input may omit the columns that nothing reads
		values[i], _ = substitute(values[i], func(col int, typ record.Type) (plan.Expr, bool) {
			if !slices.Contains(c.columns, col) {
				c.columns, in = append(c.columns, col), append(in, record.Field{Type: typ})
			}
			return columnExpr(slices.Index(c.columns, col), typ), true
		})
	}
	where := booleanExpr(false)
	if s.Where != nil {
		where = *s.Where
	}
	ops := []plan.Op{{Kind: plan.OpInput, Input: &plan.Input{}, Schema: in}, projection(0, values)}
	ops = append(ops, projection(1, append(columnExprs(ops[1].Schema), where)))
	var err error
	c.fragment, err = dataflow.New(ops, operator.Env{Mode: dataflow.Live, AppendOnly: true})
	return c, err
}

// selected is a rowPredicate.
func (c *rowSelector) selected(rows *record.Delta) (_ []bool, err error) {
	c.in.N, c.in.Cols = rows.N, c.in.Cols[:0]
	for _, col := range c.columns {
		c.in.Cols = append(c.in.Cols, rows.Cols[col])
	}
	if err := c.fragment.Push(0, &c.in); err != nil {
		return nil, err
	}
	if c.values, err = c.fragment.EndTick(0, operator.NoMarks); err != nil {
		return nil, err
	}
	where := &c.values.Cols[len(c.values.Cols)-1]
	c.picked = c.picked[:0]
	for i := range rows.N {
		is := !where.Null(i) && where.Bools[i]
		if !is && len(c.Hashes) > 0 {
			_, is = c.Hashes[c.Hash(c.values, i)]
		}
		c.picked = append(c.picked, is)
	}
	return c.picked, nil
}

// others is the opposite of selected.
func (c *rowSelector) others(rows *record.Delta) ([]bool, error) {
	picked, err := c.selected(rows)
	for i := range picked {
		picked[i] = !picked[i]
	}
	return picked, err
}

func projection(input int, exprs []plan.Expr) plan.Op {
	op := plan.Op{Kind: plan.OpProject, Inputs: []int{input}, Project: &plan.Project{Exprs: exprs}}
	for _, e := range exprs {
		op.Schema = append(op.Schema, record.Field{Type: e.Type})
	}
	return op
}

// columnExprs returns an expression for each column.
func columnExprs(schema record.Schema) (exprs []plan.Expr) {
	for c := range schema {
		exprs = append(exprs, columnExpr(c, schema[c].Type))
	}
	return exprs
}
