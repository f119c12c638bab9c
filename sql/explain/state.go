package explain

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

func (x *explainer) expire(e *plan.Expire, s record.Schema, what string) {
	if e == nil {
		return
	}
	if e.Retained {
		x.line(2, "%s is discarded when the retention removes its row", what)
		return
	}
	plus := ""
	if e.Delay > 0 {
		plus = " + " + syntax.DurationText(e.Delay)
	} else if e.Delay < 0 {
		plus = " - " + syntax.DurationText(-e.Delay)
	}
	x.line(2, "%s is discarded once event time has passed %s%s", what, syntax.QuoteName(s[e.Col].Name), plus)
}

func (x *explainer) hop(h *plan.Hop, in record.Schema) {
	shift, offset := h.Offset, ""
	if !h.Cumulate { // of where windows begin
		shift = ((h.Offset-h.Size)%h.Slide + h.Slide) % h.Slide
	}
	if shift != 0 {
		offset = ", shifted by " + syntax.DurationText(shift)
	}
	what := fmt.Sprintf("hop: windows of %s, one every %s", syntax.DurationText(h.Size), syntax.DurationText(h.Slide))
	if h.Cumulate {
		what = fmt.Sprintf("cumulate: windows that grow by %s up to %s", syntax.DurationText(h.Slide), syntax.DurationText(h.Size))
	}
	x.line(1, "%s, over %s%s", what, syntax.QuoteName(in[h.Time].Name), offset)
	if h.Pane {
		x.line(2, "each row once, with its pane; the aggregate combines panes into windows")
	}
	x.lateness(h.Watermark)
}

func (x *explainer) lateness(mark int) {
	if mark >= 0 {
		x.line(2, "late rows, whose window ends at or below the watermark, are dropped and counted")
	} else {
		x.line(2, "no watermark on this column: no row is late")
	}
}

func (x *explainer) unnest(op *plan.Op, in record.Schema) {
	u := op.Unnest
	args := make([]string, len(u.Args))
	for i := range u.Args {
		args[i] = Expr(u.Args[i], in)
	}
	more := ""
	if u.Ordinality {
		more += ", numbered"
	}
	if u.Outer {
		more += ", rows without elements are kept"
	}
	calls := []string{}
	for _, p := range u.Parts {
		calls = append(calls, p.Func+"("+strings.Join(args[:p.Args], ", ")+")")
		args = args[p.Args:]
	}
	if len(u.Parts) == 0 {
		calls = append(calls, u.Func+"("+strings.Join(args, ", ")+")")
	}
	x.line(1, "unnest: %s%s", strings.Join(calls, ", "), more)
}

func (x *explainer) expand(e *plan.Expand, in record.Schema) {
	sets := make([]string, len(e.Sets))
	for i, s := range e.Sets {
		cols := make([]int, len(s))
		for j, k := range s {
			cols[j] = e.Keys[k]
		}
		sets[i] = "(" + names(in, cols) + ")"
	}
	x.line(1, "expand: each row once for each grouping set: %s", strings.Join(sets, ", "))
}

// statefulOp describes the operators that keep rows.
func (x *explainer) statefulOp(op *plan.Op, ins []record.Schema) {
	in := ins[0]
	switch op.Kind {
	case plan.OpRecursive:
		x.recursive(op)
	case plan.OpSession:
		x.line(1, "session: rows of equal %s less than %s apart in %s", namesOr(in, op.Session.Keys, "anything"), syntax.DurationText(op.Session.Gap), syntax.QuoteName(in[op.Session.Time].Name))
		x.line(2, "all rows are kept: they are retracted and emitted again when their session changes")
		x.lateness(op.Session.Watermark)
		x.expire(op.Session.Expire, in, "a row")
	case plan.OpJoin:
		x.join(op, ins)
	case plan.OpMultiJoin:
		x.multiJoin(op, ins)
	case plan.OpTemporalJoin:
		x.temporalJoin(op, ins)
	case plan.OpAsOfJoin:
		x.asOfJoin(op, ins)
	case plan.OpMatch:
		x.match(op.Match, in)
	case plan.OpUnion:
		x.line(1, "union: all rows of %s", inputList(op.Inputs))
	case plan.OpSetOp:
		what := "intersect"
		if op.SetOp.Except {
			what = "except"
		}
		if op.SetOp.All {
			what += " all"
		}
		x.line(1, "%s: rows of %s, counted for each side", what, inputList(op.Inputs))
	case plan.OpTopN:
		x.topN(op.TopN, in)
	case plan.OpWindow:
		x.window(op, in)
	case plan.OpAlert:
		x.alert(op.Alert, in)
	case plan.OpUpsert:
		x.line(1, "upsert: keeps the latest record for each %s", names(in, op.Upsert.Keys))
	}
}

func (x *explainer) alert(a *plan.Alert, in record.Schema) {
	if len(a.Keys) > 0 {
		x.line(1, "alert: an instance for each %s", names(in, a.Keys))
	} else {
		x.line(1, "alert: one instance")
	}
	begins, ends := "a row appears", "the row disappears"
	if a.On > 0 {
		begins, ends = "the row satisfies WHERE", "the row satisfies until or disappears"
	}
	if a.For > 0 {
		x.line(2, "pending when %s, firing once that has lasted %s", begins, syntax.DurationText(a.For))
	} else {
		x.line(2, "firing when %s", begins)
	}
	if a.Keep > 0 {
		ends += ", and this has lasted " + syntax.DurationText(a.Keep)
	}
	x.line(2, "resolved when %s", ends)
}

func namesOr(s record.Schema, cols []int, none string) string {
	if len(cols) == 0 {
		return none
	}
	return names(s, cols)
}

func inputList(inputs []int) string {
	out := make([]string, len(inputs))
	for i, n := range inputs {
		out[i] = strconv.Itoa(n)
	}
	return strings.Join(out, " and ")
}

func (x *explainer) join(op *plan.Op, ins []record.Schema) {
	j := op.Join
	left, right := ins[0], ins[1]
	on := "every pair"
	if len(j.LeftKeys) > 0 {
		pairs := make([]string, len(j.LeftKeys))
		for i, k := range j.LeftKeys {
			pairs[i] = syntax.QuoteName(left[k].Name) + " = " + syntax.QuoteName(right[j.RightKeys[i]].Name)
		}
		if on = "on " + strings.Join(pairs, ", "); j.NullsEqual {
			on += ", NULLs too"
		}
	}
	x.line(1, "join (%s): %s, %s", strings.ReplaceAll(string(j.Kind), "_", " "), inputList(op.Inputs), on)
	both := append(append(record.Schema{}, left...), right...)
	if j.Residual != nil {
		x.line(2, "and %s", Expr(*j.Residual, both))
	}
	side := func(name string, appendOnly, unique bool, e *plan.Expire, while *plan.Expr, s record.Schema) {
		what := "rows of " + name + " are kept"
		switch {
		case while != nil:
			what += " while " + Expr(*while, both) + ", which cannot become true again"
		case appendOnly && unique:
			what += ", append-only, one for each key"
		case appendOnly:
			what += ", append-only"
		case unique:
			what += ", one for each key"
		}
		x.line(2, "%s", what)
		x.expire(e, s, "one")
	}
	side("the left", j.LeftAppendOnly, j.LeftUnique, j.LeftExpire, j.LeftWhile, left)
	if op.Probe != nil {
		x.line(2, "%s", probedRows(op))
		return
	}
	side("the right", j.RightAppendOnly, j.RightUnique, j.RightExpire, j.RightWhile, right)
	if j.Chained {
		x.line(2, "rows are kept longer by the intervals of the joins below")
	}
	if j.LeftLate != nil || j.RightLate != nil {
		x.line(2, "a row whose matches have been discarded is dropped as late")
	}
}

func (x *explainer) temporalJoin(op *plan.Op, ins []record.Schema) {
	t := op.TemporalJoin
	pairs := make([]string, len(t.LeftKeys))
	for i, k := range t.LeftKeys {
		pairs[i] = syntax.QuoteName(ins[0][k].Name) + " = " + syntax.QuoteName(ins[1][t.RightKeys[i]].Name)
	}
	kind := "inner"
	if t.Outer {
		kind = "left"
	}
	x.line(1, "temporal join (%s): %s, on %s", kind, inputList(op.Inputs), strings.Join(pairs, ", "))
	if t.Residual != nil {
		x.line(2, "and %s", Expr(*t.Residual, append(append(record.Schema{}, ins[0]...), ins[1]...)))
	}
	if t.LeftTime >= 0 {
		x.line(2, "with the version that was valid at %s, once the watermark has passed it", syntax.QuoteName(ins[0][t.LeftTime].Name))
	} else {
		x.line(2, "with the row that is current when the left row arrives; no left row is kept")
	}
	if op.Probe != nil {
		x.line(2, "%s", probedRows(op))
	}
}

func (x *explainer) topN(t *plan.TopN, in record.Schema) {
	of := "all rows"
	if len(t.Keys) > 0 {
		of = "each " + names(in, t.Keys)
	}
	limit := "all"
	if t.Limit >= 0 {
		limit = strconv.FormatInt(t.Limit, 10)
	}
	line := fmt.Sprintf("top %s of %s by %s", limit, of, sortText(t.Order, in))
	if t.Offset > 0 {
		line += fmt.Sprintf(", after the first %d", t.Offset)
	}
	if t.Func != plan.RankRowNumber {
		line += ", counted by " + string(t.Func)
	}
	if t.Place {
		line += ", with the rank"
	}
	x.line(1, "%s", line)
	if t.AppendOnly {
		x.line(2, "append-only input: rows outside the limit are discarded")
	} else {
		x.line(2, "input has retractions: all rows are kept")
	}
	x.expire(t.Expire, in, "a group")
}

func (x *explainer) window(op *plan.Op, in record.Schema) {
	w := op.Window
	var funcs, all []string
	reads := "neighboring rows"
	for i, f := range w.Funcs {
		text := f.Name
		if f.Agg != nil {
			text = op.Schema[len(in)+i].Name
		} else {
			text += "(" + strings.Join(append(strings.Fields(strings.ReplaceAll(names(in, f.Args), ",", "")), constants(f.Const)...), ", ") + ")"
		}
		if f.Number > 0 {
			text += " by " + in[f.Number-1].Name
		}
		if f.IgnoreNulls {
			text += " ignore nulls"
		}
		funcs = append(funcs, text+frameText(f))
		switch w.Reach(&f) {
		case plan.ReachAll:
			all = append(all, text)
		case plan.ReachAfter:
			reads = "neighboring rows, and following rows until the results stop changing"
		}
	}
	if len(all) > 0 {
		reads = "a whole partition, for " + strings.Join(all, ", ")
	}
	of := "over all rows"
	if len(w.Keys) > 0 {
		of = "by " + names(in, w.Keys)
	}
	x.line(1, "window: %s, %s, in the order of %s", strings.Join(funcs, ", "), of, sortText(w.Order, in))
	if w.Final {
		x.line(2, "emit final: a row waits until its results can no longer change")
		return
	}
	x.line(2, "all rows are kept; a change reads %s", reads)
	x.expire(w.Expire, in, "a group")
}

func constants(values []record.Value) []string {
	var out []string
	for i := range values {
		out = append(out, Const(&values[i]))
	}
	return out
}

// frameText writes the frame of a function that looks at it, unless it is the default.
func frameText(f plan.WindowFunc) string {
	fr := f.Frame
	switch f.Name {
	case "agg", "first_value", "last_value", "nth_value":
	default:
		return ""
	}
	text := fmt.Sprintf(" %s between %s and %s", fr.Mode, boundText(fr.Start, "preceding"), boundText(fr.End, "following"))
	switch {
	case fr.Exclude != "":
		return text + " exclude " + string(fr.Exclude)
	case fr.Mode == "range" && fr.Start.Unbounded && (fr.End == plan.FrameBound{} || fr.End.Unbounded):
		return ""
	}
	return text
}

func boundText(b plan.FrameBound, unbounded string) string {
	zero := record.Interval{}
	switch {
	case b.Unbounded:
		return "unbounded " + unbounded
	case b.Interval != zero:
		iv, side := b.Interval, "following"
		if iv.Months < 0 || iv.Days < 0 || iv.Micros < 0 {
			iv, side = record.Interval{Months: -iv.Months, Days: -iv.Days, Micros: -iv.Micros}, "preceding"
		}
		return string(record.AppendTextValue(nil, record.Value{Type: record.IntervalT, Interval: iv})) + " " + side
	case strings.HasPrefix(b.Distance, "-"):
		return b.Distance[1:] + " preceding"
	case b.Distance != "":
		return b.Distance + " following"
	case b.Offset < 0:
		return strconv.FormatInt(-b.Offset, 10) + " preceding"
	case b.Offset > 0:
		return strconv.FormatInt(b.Offset, 10) + " following"
	}
	return "current row"
}

// recursive says what a round does, below the operator.
func (x *explainer) recursive(op *plan.Op) {
	rows := "each row once"
	if op.Recursive.All {
		rows = "all rows"
	}
	x.line(1, "recursive: %s, then %s of each iteration over the previous iteration's rows, until there are none", inputList(op.Inputs[:1]), rows)
	if op.Recursive.Incremental {
		x.line(2, "all rows and inputs are kept in one partition; a change is followed until the fixed point is reached again")
	}
	round := &plan.Plan{Stages: []plan.Stage{{Ops: op.Recursive.Ops}}}
	for i, t := range Operators(round)[0] {
		if of := op.Recursive.Ops[i].Input; of != nil && of.Stage == 0 {
			t.Detail = "rows of the previous iteration"
		} else if of != nil {
			t.Detail = "rows of " + inputList(op.Inputs[of.Stage:of.Stage+1])
		}
		x.line(2, "%s: %s", t.Word, t.Detail)
	}
}

func (x *explainer) dropLate(d *plan.DropLate, in record.Schema) {
	if d.Event != 0 {
		x.line(1, "drop: rows whose %s is NULL are dropped and counted among the errors", syntax.QuoteName(in[d.Event-1].Name))
	}
	if d.Ties {
		x.line(1, "drop late: rows whose %s is below the watermark are dropped and counted", syntax.QuoteName(in[d.Time].Name))
	} else if d.Watermark >= 0 {
		x.line(1, "drop late: rows whose %s is at or below the watermark are dropped and counted", syntax.QuoteName(in[d.Time].Name))
	}
}

func (x *explainer) late(l *plan.Late, in record.Schema) {
	time := syntax.QuoteName(in[l.Time].Name)
	what := ""
	switch {
	case l.Ties:
		what = "the watermark has passed their " + time
	case l.Of == plan.LateOfDropLate:
		what = "the watermark has reached their " + time
	case l.Of == plan.LateOfSession:
		what = "the watermark has reached their " + time + " plus " + syntax.DurationText(l.Size)
	case l.Cumulate:
		what = "a window that grows by " + syntax.DurationText(l.Slide) + " up to " + syntax.DurationText(l.Size) + " over " + time + " ends at or below the watermark"
	case l.Of == plan.LateOfHop:
		what = "a window of " + syntax.DurationText(l.Size) + ", one every " + syntax.DurationText(l.Slide) + ", over " + time + " ends at or below the watermark"
	default:
		what = "their window of " + syntax.DurationText(l.Size) + " over " + time + " ends at or below the watermark"
	}
	if l.Offset != 0 {
		what += ", windows shifted by " + syntax.DurationText(l.Offset)
	}
	x.line(1, "late: only rows for which %s", what)
}
