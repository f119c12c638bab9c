package reading

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// Lookup is the compiled form of a plan that reads one row of a table or view by its whole key, and then only filters and projects it. It can run
// with many keys and parameters, which its expressions read as additional columns of their input. It is not safe for concurrent use.
type Lookup struct {
	relation *sql.Object
	scan     plan.Scan     // its KeyPrefix is the key of the current run
	schema   record.Schema // of the scan
	stored   []int         // for each column of the scan, its position in the relation
	steps    []lookupStep
	width    int // of the result
	errs     *kernel.Faults
	params   []record.Column
	values   []int // for each of params, the position of its value

	buffer  record.Delta    // for a row of a local partition
	scanned []record.Column // the columns of the scan, and then params
	row     record.Delta
	large   bool // a run has needed more than keptLookupBytes
}

// keptLookupBytes bounds the row, parameters and results whose buffers a Lookup keeps between runs.
const keptLookupBytes = 4 << 10

// lookupStep is a filter or a projection. It implements kernel.Parted for one row, for which a scalar is as good as a column.
type lookupStep struct {
	filter bool
	exprs  []lookupExpr
	out    []record.Column // the results, and then the parameters
}

// lookupExpr is a column of a step's input, unless it is compiled.
type lookupExpr struct {
	column   int
	compiled kernel.Expression
}

func (s *lookupStep) Evaluate(in *record.Delta) {
	s.out = s.out[:0]
	for _, e := range s.exprs {
		if e.compiled == nil {
			s.out = append(s.out, in.Cols[e.column])
		} else {
			s.out = append(s.out, *e.compiled.Eval(in).Col)
		}
	}
}
func (s *lookupStep) Pass(*record.Delta) error { return nil }
func (s *lookupStep) Trim()                    {}

// CompileLookup compiles a plan for many runs, or returns nil if it is no lookup. The plan must not depend on its tick. parameter returns the
// position of the value that replaces a constant, or -1.
func CompileLookup(c *catalogcache.Snapshot, p *plan.Plan, parameter func(*record.Value) int) *Lookup {
	// A script's engine is too large to keep.
	if !isLookup(p) || p.HasExpr(func(e plan.Expr) bool { return e.Kind == plan.ExprJavaScript }) {
		return nil
	}
	return compileLookup(c, p, 0, parameter)
}

// compileLookup compiles a plan for which isLookup is true. It returns nil if the general path must run the plan, or report an error in it.
// parameter may be nil.
func compileLookup(c *catalogcache.Snapshot, p *plan.Plan, tick ids.Tick, parameter func(*record.Value) int) *Lookup {
	leaf := &p.Stages[0].Ops[0]
	o := c.Objects[ids.StreamID(leaf.Scan.Object)]
	if o == nil || !readsOneRow(leaf.Scan, o) || leaf.Lenient {
		return nil
	}
	stored, ok := positionsOf(leaf.Scan.Columns, o)
	if !ok || len(stored) != len(leaf.Schema) {
		return nil
	}
	r := &Lookup{relation: o, scan: *leaf.Scan, schema: leaf.Schema, stored: stored, width: len(p.Output), errs: kernel.NewFaults(kernel.AdHoc)}
	for s := range p.Stages {
		ops := p.Stages[s].Ops
		for i := 1; i < len(ops); i++ {
			var exprs []plan.Expr
			switch op := &ops[i]; {
			case op.Kind == plan.OpProject:
				exprs = op.Project.Exprs
			case op.Kind == plan.OpSort, s == 0 && i == 1 && impliedByKey(&op.Filter.Pred, leaf.Scan, o):
				continue
			default:
				exprs = []plan.Expr{op.Filter.Pred}
			}
			step := lookupStep{filter: ops[i].Kind == plan.OpFilter, exprs: make([]lookupExpr, len(exprs))}
			for k := range exprs {
				var err error
				if exprs[k].Kind == plan.ExprCol {
					step.exprs[k].column = exprs[k].Col
				} else if step.exprs[k].compiled, err = r.compile(exprs[k], ops[i-1].Schema, tick, parameter); err != nil {
					return nil
				}
			}
			r.steps = append(r.steps, step)
		}
	}
	return r
}

// positionsOf returns the positions of columns in a relation. ok is false if it lacks one of them.
func positionsOf(columns []string, o *sql.Object) (at []int, ok bool) {
	at = make([]int, len(columns))
	for i, name := range columns {
		at[i] = o.Columns.Index(name)
	}
	return at, !slices.Contains(at, -1)
}

// compile compiles an expression over rows that have the columns of in, and then all parameters.
func (r *Lookup) compile(e plan.Expr, in record.Schema, tick ids.Tick, parameter func(*record.Value) int) (kernel.Expression, error) {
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
	if parameter != nil {
		replace(&e)
	}
	schema := slices.Clip(in)
	for i := range r.params {
		schema = append(schema, record.Field{Type: r.params[i].Type})
	}
	return expr.Compile(&e, schema, expr.Statement{Now: tick}, r.errs)
}

// evaluate applies the steps to the row in r.scanned. It returns nil if a filter rejects the row.
func (r *Lookup) evaluate(values []record.Value) (*record.Delta, error) {
	for i, at := range r.values {
		v := values[at]
		v.Type = r.params[i].Type
		r.params[i].Reset()
		r.params[i].AppendValue(v)
	}
	r.scanned = append(r.scanned, r.params...)
	r.row = record.Delta{N: 1, Cols: r.scanned}
	r.large = r.large || r.row.Bytes() > keptLookupBytes
	r.errs.ClearFailure()
	for i := range r.steps {
		s := &r.steps[i]
		s.out = slices.Grow(s.out[:0], len(s.exprs)+len(r.params))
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
	r.row.Cols = r.row.Cols[:r.width] // the others are parameters, or only for ordering
	return &r.row, nil
}

// Release ends a run. It reports whether the lookup may be kept, which it may not if its buffers have become large.
func (r *Lookup) Release() bool {
	r.scan.KeyPrefix = nil
	return !r.large && r.buffer.Bytes() <= keptLookupBytes && r.errs.HeldBytes() <= keptLookupBytes
}

// isLookup reports whether a plan scans a key prefix of a view, and then has only operators that Lookup.evaluate implements.
func isLookup(p *plan.Plan) bool {
	if len(p.Stages) != 2 {
		return false
	}
	first, last := p.Stages[0].Ops, p.Stages[1].Ops
	return first[0].Kind == plan.OpScan && len(first[0].Scan.KeyPrefix) > 0 && last[0].Kind == plan.OpInput && isRowChain(first) && isRowChain(last)
}

// isRowChain reports whether each operator after the first reads its predecessor, and turns one row into at most one.
func isRowChain(ops []plan.Op) bool {
	for i := 1; i < len(ops); i++ {
		op := &ops[i]
		keepsRow := op.Kind == plan.OpSort && op.Sort.Offset <= 0 && op.Sort.Limit != 0
		if len(op.Inputs) != 1 || op.Inputs[0] != i-1 || op.Kind != plan.OpFilter && op.Kind != plan.OpProject && !keepsRow {
			return false
		}
	}
	return true
}

// impliedByKey reports whether a predicate over a scan only compares key columns with the values that the scan looks up.
func impliedByKey(e *plan.Expr, scan *plan.Scan, o *sql.Object) bool {
	if e.Kind == plan.ExprAnd {
		for i := range e.Args {
			if !impliedByKey(&e.Args[i], scan, o) {
				return false
			}
		}
		return true
	}
	if e.Kind != plan.ExprCall || e.Func != "eq" || len(e.Args) != 2 || e.Args[0].Kind != plan.ExprCol || e.Args[1].Kind != plan.ExprConst {
		return false
	}
	k := slices.Index(o.Key, o.Columns.Index(scan.Columns[e.Args[0].Col]))
	if k < 0 {
		return false
	}
	v, key := e.Args[1].Const, &scan.KeyPrefix[k]
	layout := v.Type.Layout()
	return (layout == record.LayoutInts || v.Type == record.Text || v.Type == record.UUID) && v.Type == key.Type && !v.Null && !key.Null &&
		v.Int == key.Int && bytes.Equal(v.Bytes, key.Bytes)
}
