package reading

import (
	"context"
	"slices"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// CompiledLookup is a lookup whose expressions are compiled once, and run with many keys and parameters. The expressions read the parameters as
// additional columns of their input. It is not safe for concurrent use.
type CompiledLookup struct {
	table  *sql.Object
	leaf   plan.Op // has its own Scan
	steps  []lookupStep
	width  int // of the result
	errs   *kernel.Faults
	params []record.Column
	values []int // for each of params, the position of its value

	scanned []record.Column // the row that was read, and then params
	row     record.Delta
	large   bool // a run has needed more than keptLookupBytes
}

// keptLookupBytes bounds the row, parameters and results whose buffers a CompiledLookup keeps.
const keptLookupBytes = 4 << 10

// lookupStep is a filter or a projection. It implements kernel.Parted for one row.
type lookupStep struct {
	filter bool
	exprs  []kernel.Expression
	out    []record.Column // the results, and then the parameters
}

func (s *lookupStep) Evaluate(in *record.Delta) {
	s.out = s.out[:0]
	for _, e := range s.exprs {
		s.out = append(s.out, *e.Eval(in).Col)
	}
}
func (s *lookupStep) Pass(*record.Delta) error { return nil }
func (s *lookupStep) Trim()                    {}

// CompileLookup returns nil unless the plan is a lookup in the table. The plan must not depend on its tick. parameter returns the position of the
// value that replaces a constant, or -1.
func CompileLookup(p *plan.Plan, table *sql.Object, parameter func(*record.Value) int) *CompiledLookup {
	// A script's engine is too large to keep.
	if !isLookup(p) || !LooksForOne(p, table) || p.HasExpr(func(e plan.Expr) bool { return e.Kind == plan.ExprJavaScript }) {
		return nil
	}
	r := &CompiledLookup{table: table, leaf: p.Stages[0].Ops[0], width: len(p.Output), errs: kernel.NewFaults(kernel.AdHoc)}
	r.leaf.Scan = new(*r.leaf.Scan)
	for s, stage := range p.Stages {
		for i, op := range stage.Ops {
			var exprs []plan.Expr
			switch {
			case op.Kind == plan.OpProject:
				exprs = op.Project.Exprs
			case op.Kind != plan.OpFilter, s == 0 && i == 1 && impliedByKey(&op.Filter.Pred, r.leaf.Scan, table):
				continue
			default:
				exprs = []plan.Expr{op.Filter.Pred}
			}
			step := lookupStep{filter: op.Kind == plan.OpFilter}
			for _, e := range exprs {
				compiled, err := r.compile(e, stage.Ops[i-1].Schema, parameter)
				if err != nil { // the general path reports it
					return nil
				}
				step.exprs = append(step.exprs, compiled)
			}
			r.steps = append(r.steps, step)
		}
	}
	return r
}

// compile compiles an expression over rows that have the columns of in, and then all parameters.
func (r *CompiledLookup) compile(e plan.Expr, in record.Schema, parameter func(*record.Value) int) (kernel.Expression, error) {
	var replace func(*plan.Expr)
	replace = func(e *plan.Expr) {
		if at := parameter(e.Const); at >= 0 {
			*e = plan.Expr{Kind: plan.ExprCol, Type: e.Type, Col: len(in) + len(r.params)}
			r.params, r.values = append(r.params, record.NewColumn(e.Type, 1)), append(r.values, at)
		}
		e.Args = slices.Clone(e.Args) // the plan is shared
		for i := range e.Args {
			replace(&e.Args[i])
		}
	}
	replace(&e)
	schema := slices.Clip(in)
	for i := range r.params {
		schema = append(schema, record.Field{Type: r.params[i].Type})
	}
	return expr.Compile(&e, schema, expr.Statement{}, r.errs)
}

// RunLookup returns the result of a lookup for a key and the values of its parameters, or nil if it has no row. The result is valid until Release.
// If ok is false, Query must run the plan, and retries or reports whatever has failed.
func (gw *Gateway) RunLookup(ctx context.Context, r *CompiledLookup, key, values []record.Value, l *Layout) (row *record.Delta, ok bool) {
	c := gw.catalog()
	if c.Objects[ids.StreamID(r.table.ID)] != r.table || l.Reads != nil {
		return nil, false
	}
	r.leaf.Scan.KeyPrefix = key
	row, done, err := gw.lookUpRow(ctx, c, r.table, &r.leaf, l)
	if row == nil {
		return nil, done && err == nil
	}
	row, err = r.evaluate(row, values)
	return row, err == nil
}

// evaluate applies the steps to a row of the scan. It returns nil if a filter rejects the row.
func (r *CompiledLookup) evaluate(scanned *record.Delta, values []record.Value) (*record.Delta, error) {
	for i, at := range r.values {
		v := values[at]
		v.Type = r.params[i].Type
		r.params[i].Reset()
		r.params[i].AppendValue(v)
	}
	r.scanned = append(append(r.scanned[:0], scanned.Cols...), r.params...)
	r.row = record.Delta{N: 1, Cols: r.scanned}
	r.large = r.large || r.row.Bytes() > keptLookupBytes
	r.errs.ClearFailure()
	for i := range r.steps {
		s := &r.steps[i]
		if err := r.errs.InParts(s, &r.row, nil); err != nil { // applies the memory limit for one row
			return nil, err
		}
		switch {
		case r.errs.Failed() != nil:
			return nil, r.errs.Failed()
		case !s.filter:
			s.out = append(s.out, r.params...)
			r.row.Cols = s.out
		case s.out[0].Null(0) || !s.out[0].Bools[0]:
			return nil, nil
		}
	}
	r.row.Cols = r.row.Cols[:r.width]
	return &r.row, nil
}

// Release ends a run. It reports whether the lookup may be kept, which it may not if its buffers have become large.
func (r *CompiledLookup) Release() bool {
	r.leaf.Scan.KeyPrefix = nil
	return !r.large && r.errs.HeldBytes() <= keptLookupBytes
}
