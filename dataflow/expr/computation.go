package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// computation is the expression of a stream's generated column, compiled. It is not for concurrent use.
type computation struct {
	columns []string
	expr    kernel.Expression
	errs    *kernel.Faults
}

// NewComputation implements formats.Computes.
func NewComputation(c *millracev1.Column) (formats.Computation, error) {
	p, err := plan.Unmarshal(c.Computed.Condition)
	if err != nil || len(p.Stages) != 1 || len(p.Stages[0].Ops) != 1 {
		return nil, fault.New(fault.Corrupted, "the expression of column %q is invalid: %v", c.Name, err)
	}
	project := p.Stages[0].Ops[0].Project
	if project == nil || len(project.Exprs) != 1 || !project.Exprs[0].Type.IsInstant() {
		return nil, fault.New(fault.Corrupted, "the expression of column %q does not compute a time", c.Name)
	}
	out := &computation{columns: c.Computed.Columns, errs: kernel.NewFaults(kernel.AdHoc)}
	out.expr, err = Compile(&project.Exprs[0], p.Output, Statement{}, out.errs)
	return out, err
}

func (c *computation) Columns() []string { return c.columns }

func (c *computation) Compute(row *record.Delta) (micros int64, null bool, err error) {
	c.errs.ClearFailure()
	v := c.expr.Eval(row)
	if c.errs.Failed() != nil || v.Null(0) {
		return 0, true, c.errs.Failed()
	}
	return v.Col.Ints[0], false, nil
}
