package explain

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// Plan describes p in lines: stage by stage what each operator does, what moves between stages and how, and why.
func Plan(p *plan.Plan) []string { return With(p, Measured{}) }

// Measured has the statistics of a plan that has run. Each function may be nil, or return nothing.
type Measured struct {
	Counts, Time func(stage, op int) string // follow an operator's line
	Stage        func(stage int) []string   // follows a stage
}

// With is Plan with statistics.
func With(p *plan.Plan, m Measured) []string {
	x := &explainer{measured: m}
	if !gathered(p) {
		x.bounds = p.StateBounds()
	}
	for i := range p.Stages {
		x.number = i
		x.stage(p, i)
		if m.Stage != nil {
			for _, line := range m.Stage(i) {
				x.line(2, "%s", line)
			}
		}
	}
	x.line(0, "output %s", Fields(p.Output))
	if p.Key != nil {
		x.line(0, "key %s: one row for each", names(p.Output, p.Key))
	}
	x.retention(p)
	for _, n := range p.Notes {
		x.line(0, "planned: %s", n)
	}
	return x.lines
}

type explainer struct {
	lines []string
	label string // of the next operator, in a stage that is no chain

	measured Measured
	number   int             // of the stage
	bounds   [][]*plan.Bound // of a view's operators, by stage
}

func (x *explainer) line(depth int, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if depth == 1 {
		text, x.label = x.label+text, ""
	}
	x.lines = append(x.lines, strings.Repeat("  ", depth)+text)
}

// chain tells whether each operator of a stage reads the one before it.
func chain(s *plan.Stage) bool {
	for i := range s.Ops {
		in := s.Ops[i].Inputs
		if i == 0 && len(in) > 0 || i > 0 && (len(in) != 1 || in[0] != i-1) {
			return false
		}
	}
	return true
}

func (x *explainer) stage(p *plan.Plan, i int) {
	s := &p.Stages[i]
	where := "in every partition"
	if i == len(p.Stages)-1 && gathered(p) {
		where = "on the coordinating node"
	}
	x.line(0, "stage %d, %s", i, where)
	for j := range s.Ops {
		var in []record.Schema
		for _, k := range s.Ops[j].Inputs {
			in = append(in, s.Ops[k].Schema)
		}
		if in == nil {
			in = []record.Schema{{}}
		}
		if x.label = ""; !chain(s) {
			x.label = fmt.Sprintf("%d: ", j)
			if n := s.Ops[j].Inputs; len(n) == 1 && n[0] != j-1 {
				x.label += fmt.Sprintf("of %d, ", n[0])
			}
		}
		first := len(x.lines)
		x.op(&s.Ops[j], in)
		if x.bounds != nil {
			x.bound(&s.Ops[j], x.bounds[i][j])
		}
		for _, measure := range []func(stage, op int) string{x.measured.Counts, x.measured.Time} {
			if measure == nil || first == len(x.lines) {
				continue
			}
			if m := measure(i, j); m != "" {
				x.lines[first] += " (" + m + ")"
			}
		}
	}
	last := s.Ops[len(s.Ops)-1]
	switch e := s.Exchange; {
	case e == nil:
	case e.Gather:
		x.line(1, "gather: to the coordinating node")
	case e.Broadcast:
		x.line(1, "exchange: all rows to every partition")
	case e.Local && len(e.Key) > 0:
		x.line(1, "exchange: none, rows are already partitioned by hash of %s", names(last.Schema, e.Key))
	case e.Local:
		x.line(1, "exchange: none, rows are already in the right partition")
	case len(e.Key) == 0:
		x.line(1, "exchange: all rows to one partition")
	default:
		x.line(1, "exchange: by hash of %s", names(last.Schema, e.Key))
	}
}

// gathered tells whether p is an ad-hoc query's.
func gathered(p *plan.Plan) bool {
	for i := range p.Stages {
		if e := p.Stages[i].Exchange; e != nil && e.Gather {
			return true
		}
	}
	return p.Version == plan.AdHocVersion && len(p.Stages) == 1 && (p.Stages[0].Ops[0].Kind == plan.OpValues || p.ReadsSystem())
}

func (x *explainer) op(op *plan.Op, ins []record.Schema) {
	in := ins[0]
	switch op.Kind {
	case plan.OpScan:
		x.scan(op)
	case plan.OpInput:
		x.line(1, "input: rows of stage %d", op.Input.Stage)
	case plan.OpFilter:
		x.line(1, "filter: %s", Expr(op.Filter.Pred, in))
	case plan.OpProject:
		x.line(1, "project: %s", projectText(op, in))
	case plan.OpTumble:
		x.tumble(op.Tumble, in)
	case plan.OpAggregate:
		x.aggregate(op)
	case plan.OpEmitFinal:
		x.line(1, "emit final: rows wait until the watermark reaches %s", in[op.EmitFinal.WindowEnd].Name)
	case plan.OpReached:
		x.line(1, "reached: whether now() has reached %s", syntax.QuoteName(in[op.Reached.Time].Name))
		x.line(2, "rows are stored until then, and are updated at that time")
	case plan.OpDeduplicate:
		x.deduplicate(op.Deduplicate, in)
	case plan.OpRetain:
		x.retain(op, in)
	case plan.OpDistinct:
		x.line(1, "distinct: each row once")
	case plan.OpSort:
		x.sort(op.Sort, in)
	case plan.OpHop:
		x.hop(op.Hop, in)
	case plan.OpDropLate:
		x.dropLate(op.DropLate, in)
	case plan.OpLate:
		x.late(op.Late, in)
	case plan.OpUnnest:
		x.unnest(op, in)
	case plan.OpSeries:
		start, step := record.Value{Type: record.TimestampTZ, Int: op.Series.Start}, record.Value{Type: record.IntervalT, Interval: op.Series.Step}
		x.line(1, "series: from %s up to now(), a row every %s", record.AppendTextValue(nil, start), record.AppendTextValue(nil, step))
	case plan.OpExpand:
		x.expand(op.Expand, in)
	case plan.OpValues:
		x.line(1, "values: %d row(s)%s", len(op.Values.Rows), valuesText(op))
	default:
		x.statefulOp(op, ins)
	}
}

func (x *explainer) scan(op *plan.Op) {
	s := op.Scan
	what := string(s.Kind) + " " + syntax.QuoteName(s.Name)
	switch {
	case s.Kind == plan.ScanSystem && s.Object != 0:
		what = "jobs of queue " + syntax.QuoteName(s.Name)
	case s.Kind == plan.ScanSystem:
		what = s.Name
	case s.Kind == plan.ScanDead:
		what = "dead letters of stream " + syntax.QuoteName(s.Name)
	case s.Table && s.Kind == plan.ScanStream:
		what = "log of table " + syntax.QuoteName(s.Name)
	case s.Table:
		what = "table " + syntax.QuoteName(s.Name)
	}
	if s.AsOf > 0 {
		what += fmt.Sprintf(" as of tick %d", s.AsOf)
	}
	columns := "no columns, rows are only counted"
	if len(s.Columns) > 0 {
		columns = "columns " + fieldNames(op.Schema)
	}
	x.line(1, "scan: %s, %s", what, columns)
	x.keys(s)
	if n := len(s.KeyAmong); n > 0 {
		x.line(2, "only the rows with %d keys", n)
	}
	x.index(s.Index)
}

// keys says which part of the keys a scan reads.
func (x *explainer) keys(s *plan.Scan) {
	beginning := func(next *record.Value) string {
		var vals []string
		for i := range s.KeyPrefix {
			vals = append(vals, Const(&s.KeyPrefix[i]))
		}
		if next != nil {
			vals = append(vals, Const(next))
		}
		return "(" + strings.Join(vals, ", ") + ")"
	}
	switch {
	case s.KeyLow != nil && s.KeyHigh != nil:
		x.line(2, "only the keys from %s to %s", beginning(s.KeyLow), beginning(s.KeyHigh))
	case s.KeyLow != nil:
		x.line(2, "only the keys from %s on", beginning(s.KeyLow))
	case s.KeyHigh != nil:
		x.line(2, "only the keys up to %s", beginning(s.KeyHigh))
	}
	if len(s.KeyPrefix) > 0 {
		x.line(2, "only the keys that begin with %s", beginning(nil))
	}
}

// index says how an index narrows a scan.
func (x *explainer) index(r *plan.IndexRead) {
	if r == nil {
		return
	}
	var conds []string
	for i := range r.Equal {
		conds = append(conds, syntax.QuoteName(r.Columns[i])+" = "+Const(&r.Equal[i]))
	}
	bound := func(op string, v *record.Value) {
		if v != nil {
			conds = append(conds, syntax.QuoteName(r.Columns[len(r.Equal)])+" "+op+" "+Const(v))
		}
	}
	bound(">=", r.Low)
	bound("<=", r.High)
	x.line(2, "using index %s, once it is built: %s", syntax.QuoteName(r.Name), strings.Join(conds, " and "))
}

func (x *explainer) tumble(t *plan.Tumble, in record.Schema) {
	offset := ""
	if t.Offset != 0 {
		offset = ", shifted by " + syntax.DurationText(t.Offset)
	}
	x.line(1, "tumble: windows of %s over %s%s", syntax.DurationText(t.Size), syntax.QuoteName(in[t.Time].Name), offset)
	x.lateness(t.Watermark)
}

func (x *explainer) aggregate(op *plan.Op) {
	a := op.Aggregate
	var aggs []string
	next := a.FirstAggColumn()
	for _, g := range a.Aggs {
		aggs = append(aggs, strings.TrimSuffix(op.Schema[next].Name, plan.PartialSuffix))
		next += len(a.OutputTypes(g))
	}
	list := strings.Join(aggs, ", ")
	if list == "" {
		list = "no aggregates, grouping only"
	}
	by := "one group"
	if len(a.Keys) > 0 {
		by = "by " + fieldNames(op.Schema[:len(a.Keys)])
	}
	x.line(1, "aggregate (%s): %s, %s", a.Phase, list, by)
	if a.Panes != nil {
		x.line(2, "windows are made of panes: each row is counted once, however many windows it is in")
	}
	if a.Session != nil {
		x.line(2, "sessions are merged from fragments: rows less than %s apart share a session", syntax.DurationText(a.Session.Gap))
	}
	if a.Panes != nil && a.Panes.Final || a.Session != nil && a.Session.Final {
		x.line(2, "emit final: rows wait until the watermark reaches window_end")
	}
	switch extreme := extremeOf(a); {
	case a.Phase == plan.AggDedup:
		x.line(2, "split: each partition keeps the DISTINCT values of its buckets, so that a hot key is spread over all partitions")
	case a.Buckets > 0:
		x.line(2, "combined before the exchange: DISTINCT values are divided among %d buckets by their hash", a.Buckets)
	case a.Phase == plan.AggPartial:
		x.line(2, "combined before the exchange: one row for each group, tick and partition")
	case extreme != nil && a.AppendOnly:
		x.line(2, "append-only input: min and max keep one value for each group")
	case extreme != nil && extreme.Advances:
		x.line(2, "values are only replaced by better ones: min and max keep one value for each group")
	case extreme != nil:
		x.line(2, "input has retractions: min and max keep all values of each group")
	}
	if !a.Rows {
		x.expire(a.Expire, op.Schema, "a group")
	}
}

// extremeOf returns the min or max that keeps most; nil: there is none.
func extremeOf(a *plan.Aggregate) (out *plan.Agg) {
	for i := range a.Aggs {
		if g := &a.Aggs[i]; (g.Func == plan.AggMin || g.Func == plan.AggMax) && (out == nil || out.Advances) {
			out = g
		}
	}
	return out
}

// sortText writes an order.
func sortText(order []plan.SortKey, in record.Schema) string {
	var keys []string
	for _, k := range order {
		t := syntax.QuoteName(in[k.Col].Name)
		if k.Desc {
			t += " desc"
		}
		if k.NullsFirst != k.Desc {
			t += map[bool]string{true: " nulls first", false: " nulls last"}[k.NullsFirst]
		}
		keys = append(keys, t)
	}
	if len(keys) == 0 {
		return "the whole row"
	}
	return strings.Join(keys, ", ") + ", then the whole row"
}

func (x *explainer) sort(s *plan.Sort, in record.Schema) {
	line := "sort: by " + sortText(s.Keys, in)
	if s.Offset > 0 {
		line += fmt.Sprintf(", offset %d", s.Offset)
	}
	if s.Limit >= 0 {
		line += fmt.Sprintf(", limit %d", s.Limit)
	}
	x.line(1, "%s", line)
}
