package fanout

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Query is a compiled filter and projection.
type Query struct {
	output record.Schema
	source *sql.Object // with the columns that its feed delivers
	route  []int       // the columns of source that the query fixes with =, in ascending order
	key    string      // their values, in the ordered encoding
	// The query's rows are the routed rows with the columns pick, passed through ops if there are any.
	pick []int
	ops  []plan.Op

	guard *guard // replaces pick and ops if the policies have subqueries
}

var errTooComplex = fault.SQL(fault.Unsupported, "0A000",
	"a subscription can only filter and project the rows of one materialized view, table or stream; create a materialized view with the query, and subscribe to that")

// Compile prepares the ad hoc plan of a query for its source's changes. It returns 0A000 if the query does more than filter and project.
func Compile(c *catalogcache.Snapshot, p *plan.Plan) (*Query, error) {
	ops, err := chain(p)
	if err != nil {
		return nil, err
	}
	scan := ops[0].Scan
	q := &Query{output: p.Output, ops: ops}
	if q.source, err = followed(c, scan, ops[0].Schema); err != nil {
		return nil, err
	}
	if q.pick, err = positions(q.source, scan.Columns); err != nil {
		return nil, err
	}
	q.findRoute()
	return q, nil
}

// positions finds columns in the rows of a feed.
func positions(source *sql.Object, names []string) (at []int, _ error) {
	for _, name := range names {
		at = append(at, source.Columns.Index(name))
	}
	if slices.Contains(at, -1) {
		return nil, errTooComplex
	}
	return at, nil
}

// chain returns the operators of all stages as one list: a scan, and then filters and projections.
func chain(p *plan.Plan) ([]plan.Op, error) {
	var ops []plan.Op
	for i, stage := range p.Stages {
		for j, op := range stage.Ops {
			var exprs []plan.Expr
			switch {
			case i == 0 && j == 0 && op.Kind == plan.OpScan && op.Scan.AsOf == 0:
				ops = append(ops, op)
				continue
			case i > 0 && j == 0 && op.Kind == plan.OpInput && op.Input.Stage == i-1:
				continue
			case !slices.Equal(op.Inputs, []int{j - 1}):
				return nil, errTooComplex
			case op.Kind == plan.OpFilter:
				exprs = []plan.Expr{op.Filter.Pred}
			case op.Kind == plan.OpProject:
				exprs = op.Project.Exprs
			default:
				return nil, errTooComplex
			}
			if slices.ContainsFunc(exprs, unstable) {
				return nil, fault.SQL(fault.Unsupported, "0A000", "a subscription cannot use now(), random() or other functions whose result changes, "+
					"because a removed row would differ from the row that was sent; use a constant, or subscribe to a materialized view")
			}
			op.Inputs = []int{len(ops) - 1}
			ops = append(ops, op)
		}
	}
	if len(ops) == 0 {
		return nil, errTooComplex
	}
	return ops, nil
}

// unstable reports whether an expression depends on more than its row.
func unstable(e plan.Expr) bool {
	_, volatile := plan.Volatile(e.Func)
	return volatile && e.Kind == plan.ExprCall || e.Kind == plan.ExprNow || e.Kind == plan.ExprTick || e.Kind == plan.ExprSystem || slices.ContainsFunc(e.Args, unstable)
}

// followed returns the object that a scan reads, with the columns to follow.
func followed(c *catalogcache.Snapshot, scan *plan.Scan, scanned record.Schema) (*sql.Object, error) {
	if scan.Kind != plan.ScanView && scan.Kind != plan.ScanStream {
		return nil, errTooComplex
	}
	o := c.Objects[ids.StreamID(scan.Object)]
	if def := c.Streams[ids.StreamID(scan.Object)]; def != nil {
		o = c.ByName[def.Stream.Name]
	}
	switch {
	case o == nil:
		return nil, fault.SQL(fault.NotFound, "42P01", "%q was dropped", scan.Name)
	case (o.Kind == syntax.ObjectStream) != (scan.Kind == plan.ScanStream):
		return nil, errTooComplex
	case scan.Kind == plan.ScanView:
		return unscaled(o), nil
	}
	var columns record.Schema
	for i, name := range scan.Columns {
		if name != plan.ColPartition && name != plan.ColOffset {
			columns = append(columns, record.Field{Name: name, Type: scanned[i].Type})
		}
	}
	if len(columns) == 0 { // a log cannot be followed without columns
		columns = record.Schema{{Name: plan.ColTime, Type: record.TimestampTZ}}
	}
	return subscribe.FollowedLog(o, columns), nil
}

// unscaled returns a view without the declared scales of its columns. Its changes then arrive as they are stored, which is how the expressions
// of the snapshot see them.
func unscaled(view *sql.Object) *sql.Object {
	o := *view
	o.Columns = make(record.Schema, len(view.Columns))
	for i, f := range view.Columns {
		o.Columns[i] = record.Field{Name: f.Name, Type: f.Type}
	}
	return &o
}

// findRoute finds the columns that the query fixes. It drops the operators if routing and picking columns do all their work.
func (q *Query) findRoute() {
	origin := q.pick // for each column of the current operator, the source's column that it copies, or -1
	fixed := map[int]record.Value{}
	computes := false
	for _, op := range q.ops[1:] {
		if op.Kind == plan.OpFilter {
			computes = !fix(op.Filter.Pred, origin, fixed) || computes
			continue
		}
		next := make([]int, len(op.Project.Exprs))
		for i, e := range op.Project.Exprs {
			if next[i] = -1; e.Kind == plan.ExprCol {
				next[i] = origin[e.Col]
			}
			computes = computes || next[i] < 0
		}
		origin = next
	}
	q.route = slices.Sorted(maps.Keys(fixed))
	var key []byte
	for _, col := range q.route {
		key = record.AppendOrderedValue(key, fixed[col])
	}
	q.key = string(key)

	// An update of an omitted column removes and adds the same row, and the operators are needed to cancel the two.
	origin = origin[:len(q.output)]
	omits := false
	for col := range q.source.Columns {
		omits = omits || !slices.Contains(origin, col) && !slices.Contains(q.route, col)
	}
	if !computes && (!omits || q.source.Kind == syntax.ObjectStream) {
		q.pick, q.ops = origin, nil
	}
}

// fix adds the conditions of the form column = constant in pred to fixed, and reports whether pred has no others.
func fix(pred plan.Expr, origin []int, fixed map[int]record.Value) bool {
	if pred.Kind == plan.ExprAnd {
		all := true
		for _, arg := range pred.Args {
			all = fix(arg, origin, fixed) && all
		}
		return all
	}
	if pred.Kind != plan.ExprCall || pred.Func != "eq" {
		return false
	}
	col, value := pred.Args[0], pred.Args[1]
	if col.Kind == plan.ExprConst {
		col, value = value, col
	}
	if col.Kind != plan.ExprCol || value.Kind != plan.ExprConst || value.Const.Null || value.Const.Type != col.Type || col.Type.Elem() == record.Row {
		return false
	}
	at := origin[col.Col]
	if _, again := fixed[at]; again || at < 0 {
		return false
	}
	fixed[at] = *value.Const
	return true
}

// appendKey appends the values of a row's routed columns, encoded as in Query.key.
func appendKey(dst []byte, rows *record.Delta, route []int, i int) []byte {
	for _, col := range route {
		dst = record.AppendOrdered(dst, &rows.Cols[col], i)
	}
	return dst
}

// routed returns the rows that a feed would route to the query.
func (q *Query) routed(rows *record.Delta) *record.Delta {
	if len(q.route) == 0 {
		return rows
	}
	var key []byte
	var matches []int32
	for i := range rows.N {
		if key = appendKey(key[:0], rows, q.route, i); string(key) == q.key {
			matches = append(matches, int32(i))
		}
	}
	return rows.Gathered(matches)
}
