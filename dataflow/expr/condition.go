package expr

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// Condition is a table's CHECK constraint, or the condition of a unique index, compiled. It is not for concurrent use.
type Condition struct {
	check *millracev1.Check
	table string
	expr  kernel.Expression
	errs  *kernel.Faults
}

// Conditions compiles the CHECK constraints of a table, as the columns of its definition are.
func Conditions(s *streamv1.Stream) ([]*Condition, error) {
	var out []*Condition
	checks := slices.SortedFunc(slices.Values(s.Checks), func(a, b *millracev1.Check) int { return strings.Compare(a.Name, b.Name) })
	for _, check := range checks { // in PostgreSQL's order: the first that is broken is told
		c, err := NewCondition(s.Name, check)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

// NewCondition compiles one condition over the rows of a table.
func NewCondition(table string, check *millracev1.Check) (*Condition, error) {
	p, err := plan.Unmarshal(check.Condition)
	if err != nil || len(p.Stages) != 1 || len(p.Stages[0].Ops) != 1 || p.Stages[0].Ops[0].Filter == nil {
		return nil, fault.New(fault.Corrupted, "table %q: constraint %q is invalid: %v", table, check.Name, err)
	}
	c := &Condition{check: check, table: table, errs: kernel.NewFaults(kernel.AdHoc)}
	c.expr, err = Compile(&p.Stages[0].Ops[0].Filter.Pred, p.Output, Statement{}, c.errs)
	return c, err
}

// Columns returns the columns that it is about.
func (c *Condition) Columns() []string { return c.check.Columns }

// Check returns an error (23514, or the expression's own) if the row, the only one of Columns, breaks the constraint. As in
// PostgreSQL NULL doesn't.
func (c *Condition) Check(row *record.Delta) error {
	if holds, null, err := c.eval(row); holds || null || err != nil {
		return err
	}
	return fault.SQL(fault.Invalid, "23514", "new row for relation %q violates check constraint %q", c.table, c.check.Name).
		WithRule(fault.Rule{Table: c.table, Constraint: c.check.Name})
}

// Holds tells whether the condition is true for the row, the only one of Columns. The error is the expression's own.
func (c *Condition) Holds(row *record.Delta) (bool, error) {
	holds, _, err := c.eval(row)
	return holds, err
}

func (c *Condition) eval(row *record.Delta) (holds, null bool, err error) {
	c.errs.ClearFailure()
	v := c.expr.Eval(row)
	if c.errs.Failed() != nil {
		return false, false, c.errs.Failed()
	}
	null = v.Null(0)
	return !null && v.Col.Bools[0], null, nil
}
