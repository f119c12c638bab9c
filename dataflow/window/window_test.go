package window_test

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/window"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// randomFrame returns a frame; ranged: distances in the order's column are possible.
func randomFrame(rng *rand.Rand, ranged record.Type) plan.Frame {
	f := plan.Frame{Mode: []string{"rows", "range", "groups"}[rng.IntN(3)]}
	bound := func() plan.FrameBound {
		b := plan.FrameBound{Offset: int64(rng.IntN(7) - 3)}
		if f.Mode == "range" {
			switch ranged {
			case record.BigInt:
			case record.Double:
				if b.Offset != 0 && rng.IntN(3) > 0 {
					b.Distance, b.Offset = fmt.Sprint(float64(b.Offset)*0.75), 0
				}
			case record.TimestampTZ:
				b.Interval, b.Offset = record.Interval{Micros: b.Offset * 30 * number.MicrosPerSecond}, 0
			default:
				b.Offset = 0
			}
		}
		return b
	}
	f.Start, f.End = bound(), bound()
	switch rng.IntN(5) {
	case 0:
		f.Start = plan.FrameBound{Unbounded: true}
	case 1:
		f.End = plan.FrameBound{Unbounded: true}
	case 2:
		f.Start, f.End = plan.FrameBound{Unbounded: true}, plan.FrameBound{}
	}
	return f
}

func randomWindow(w *flowtest.History) *plan.Window {
	rng := w.Rand
	p := &plan.Window{Keys: [][]int{nil, {flowtest.ColKey}, {flowtest.ColKey, flowtest.ColKey2}}[rng.IntN(3)]}
	ranged := record.Unknown
	for range rng.IntN(3) {
		c := []int{flowtest.ColTime, flowtest.ColInt, flowtest.ColFloat, flowtest.ColText, flowtest.ColFlag}[rng.IntN(5)]
		p.Order = append(p.Order, plan.SortKey{Col: c, Desc: rng.IntN(2) == 0, NullsFirst: rng.IntN(2) == 0})
	}
	if len(p.Order) == 1 {
		ranged = w.Schema[p.Order[0].Col].Type
	}
	number := func() []record.Value {
		return []record.Value{{Type: record.BigInt, Int: int64(rng.IntN(5) - 1), Null: rng.IntN(12) == 0}}
	}
	for range 1 + rng.IntN(5) {
		f := plan.WindowFunc{Type: record.BigInt, Frame: randomFrame(rng, ranged)}
		switch rng.IntN(8) {
		case 0:
			f.Name = []string{"row_number", "rank", "dense_rank"}[rng.IntN(3)]
		case 1:
			f.Name, f.Type = []string{"percent_rank", "cume_dist"}[rng.IntN(2)], record.Double
		case 2:
			f.Name, f.Const = "ntile", number()
		case 3:
			f.Name, f.Args, f.Type = []string{"lag", "lead"}[rng.IntN(2)], []int{flowtest.ColText}, record.Text
			if rng.IntN(2) == 0 {
				f.Const = number()
			}
			if rng.IntN(2) == 0 {
				f.Args = append(f.Args, flowtest.ColText)
			}
		case 4:
			f.Name, f.Args = []string{"first_value", "last_value", "nth_value"}[rng.IntN(3)], []int{flowtest.ColInt}
			if f.Name == "nth_value" {
				f.Const = number()
			}
		default:
			a := w.RandomAggregate(false, true)
			for len(a.Aggs) == 0 {
				a = w.RandomAggregate(false, true)
			}
			f.Name, f.Agg = "agg", &a.Aggs[0]
			f.Type = f.Agg.Type
		}
		if f.HasFrame() && rng.IntN(3) == 0 {
			f.Frame.Exclude = []plan.Exclusion{plan.ExcludeRow, plan.ExcludeGroup, plan.ExcludeTies}[rng.IntN(3)]
		}
		p.Funcs = append(p.Funcs, f)
	}
	return p
}

// modelWindow computes a window over rows in the plainest way.
func modelWindow(w *flowtest.History, p *plan.Window, ticks [][]rowtest.Row) rowtest.ZSet {
	there := map[string]*rowtest.Row{}
	for _, tick := range ticks {
		for _, r := range tick {
			id := string(rowBytes(w, r))
			if there[id] == nil {
				there[id] = &rowtest.Row{Values: r.Values, Weight: 0}
			}
			there[id].Weight += r.Weight
		}
	}
	parts := map[string][]rowtest.Row{}
	for _, r := range there {
		var id []byte
		for _, k := range p.Keys {
			id = record.AppendOrderedValue(id, r.Values[k])
		}
		for range r.Weight {
			parts[string(id)] = append(parts[string(id)], rowtest.Row{Values: r.Values, Weight: 1})
		}
	}
	out := rowtest.ZSet{}
	for _, rows := range parts {
		compare := func(a, b rowtest.Row) int {
			for _, k := range p.Order {
				if d := flowtest.CompareSorted(a.Values[k.Col], b.Values[k.Col], k); d != 0 {
					return d
				}
			}
			return 0
		}
		slices.SortFunc(rows, func(a, b rowtest.Row) int {
			if d := compare(a, b); d != 0 {
				return d
			}
			return bytes.Compare(rowBytes(w, a), rowBytes(w, b))
		})
		for i := range rows {
			var text []string
			for _, v := range rows[i].Values {
				text = append(text, rowtest.ValueText(v))
			}
			for k := range p.Funcs {
				text = append(text, modelFunc(w, p, &p.Funcs[k], rows, i, compare))
			}
			out[strings.Join(text, "|")]++
		}
	}
	return out
}

func rowBytes(w *flowtest.History, r rowtest.Row) []byte {
	var cols []int
	for c := range w.Schema {
		cols = append(cols, c)
	}
	return record.AppendRow(nil, rowtest.Delta(w.Schema, []rowtest.Row{r}), cols, 0)
}

func modelFunc(w *flowtest.History, p *plan.Window, f *plan.WindowFunc, rows []rowtest.Row, i int, compare func(a, b rowtest.Row) int) string {
	n := len(rows)
	before, peers, groups := 0, 0, map[int]int{}
	group := 0
	for j := range rows {
		if j > 0 && compare(rows[j-1], rows[j]) != 0 {
			group++
		}
		groups[j] = group
		switch d := compare(rows[j], rows[i]); {
		case d < 0:
			before++
		case d == 0:
			peers++
		}
	}
	number, null := int64(1), false
	if len(f.Const) > 0 {
		number, null = f.Const[0].Int, f.Const[0].Null
	}
	var frame []rowtest.Row
	for j := range rows {
		peer := compare(rows[j], rows[i]) == 0
		excluded := map[plan.Exclusion]bool{plan.ExcludeRow: i == j, plan.ExcludeGroup: peer, plan.ExcludeTies: peer && i != j}[f.Frame.Exclude]
		if !excluded && inFrame(w, p, f, rows, i, j, groups, true) && inFrame(w, p, f, rows, i, j, groups, false) {
			frame = append(frame, rows[j])
		}
	}
	double := func(v float64) string { return rowtest.ValueText(record.Value{Type: record.Double, Float: v}) }
	switch f.Name {
	case "row_number":
		return fmt.Sprint(i + 1)
	case "rank":
		return fmt.Sprint(before + 1)
	case "dense_rank":
		return fmt.Sprint(groups[i] + 1)
	case "percent_rank":
		if n == 1 {
			return "0"
		}
		return double(float64(before) / float64(n-1))
	case "cume_dist":
		return double(float64(before+peers) / float64(n))
	case "ntile":
		if null || number <= 0 {
			return "NULL"
		}
		// Deal the rows out.
		bucket, left := int64(1), 0
		for j := 0; ; j++ {
			if left == 0 {
				left = n / int(number)
				if int(bucket) <= n%int(number) {
					left++
				}
				if j > 0 {
					bucket++
					left = n / int(number)
					if int(bucket) <= n%int(number) {
						left++
					}
				}
			}
			if j == i {
				return fmt.Sprint(bucket)
			}
			left--
		}
	case "lag", "lead":
		at := i + int(number)
		if f.Name == "lag" {
			at = i - int(number)
		}
		switch {
		case null:
			return "NULL"
		case at >= 0 && at < n:
			return rowtest.ValueText(rows[at].Values[f.Args[0]])
		case len(f.Args) > 1:
			return rowtest.ValueText(rows[i].Values[f.Args[1]])
		}
		return "NULL"
	case "agg":
		return flowtest.ModelAggregate(w.T, f.Agg, frame, int64(len(frame)))
	}
	at := 0
	switch f.Name {
	case "last_value":
		at = len(frame) - 1
	case "nth_value":
		if at = int(number) - 1; null {
			at = -1
		}
	}
	if at < 0 || at >= len(frame) {
		return "NULL"
	}
	return rowtest.ValueText(frame[at].Values[f.Args[0]])
}

// inFrame tells whether row j is on the inner side of the start or end of row i's frame.
func inFrame(w *flowtest.History, p *plan.Window, f *plan.WindowFunc, rows []rowtest.Row, i, j int, groups map[int]int, start bool) bool {
	b := f.Frame.End
	if start {
		b = f.Frame.Start
	}
	if b.Unbounded {
		return true
	}
	side := func(d int64) bool { return start && d >= 0 || !start && d <= 0 }
	switch f.Frame.Mode {
	case "rows":
		return side(int64(j-i) - b.Offset)
	case "groups":
		return side(int64(groups[j]-groups[i]) - b.Offset)
	}
	if b == (plan.FrameBound{}) {
		return side(int64(groups[j] - groups[i]))
	}
	k := p.Order[0]
	x, y := rows[i].Values[k.Col], rows[j].Values[k.Col]
	if x.Null {
		return side(int64(groups[j] - groups[i]))
	}
	if y.Null {
		return side(int64(cmp.Compare(int64(groups[j]-groups[i]), 0) * 1_000_000))
	}
	limit := x
	step := b.Offset
	if k.Desc {
		step = -step
	}
	switch x.Type {
	case record.Double:
		distance, _ := strconv.ParseFloat(cmp.Or(b.Distance, "0"), 64)
		if k.Desc {
			distance = -distance
		}
		limit.Float += float64(step) + distance
	case record.TimestampTZ:
		micros := b.Interval.Micros
		if k.Desc {
			micros = -micros
		}
		limit.Int += micros
	default:
		sum := x.Int + step
		if (sum > x.Int) != (step > 0) && step != 0 {
			sum = math.MaxInt64
			if step < 0 {
				sum = math.MinInt64
			}
		}
		limit.Int = sum
	}
	d := record.Compare(y, limit)
	if k.Desc {
		d = -d
	}
	return side(int64(d))
}

func windowOp(w *flowtest.History, p *plan.Window) plan.Op {
	op := plan.Op{Kind: plan.OpWindow, Inputs: []int{0}, Window: p, Schema: append(record.Schema{}, w.Schema...)}
	for i := range p.Funcs {
		op.Schema = append(op.Schema, record.Field{Name: fmt.Sprint("w", i), Type: p.Funcs[i].Type})
	}
	return op
}

// smallNodes makes the trees of window functions high.
func smallNodes(rng *rand.Rand) func(*dataflow.Fragment) {
	limit := []int{100, 300, 1000, rowtree.MaxNodeBytes}[rng.IntN(4)]
	return func(f *dataflow.Fragment) {
		window.SetNodeBytes(f.Operator(1), limit)
	}
}

// TestWindow compares window functions with the model after each tick, with restarts and rows that are taken back.
func TestWindow(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		p := randomWindow(w)
		w.Adapt = smallNodes(rng)
		w.Drive([]plan.Op{flowtest.ScanOp(w.Schema), windowOp(w, p)}, w.Ticks, flowtest.NoWatermark, func(tick int, sum rowtest.ZSet) {
			if want := modelWindow(w, p, w.Ticks[:tick+1]); !maps.Equal(sum, want) {
				got, should := strings.Split(sum.String(), "\n"), strings.Split(want.String(), "\n")
				got = slices.DeleteFunc(got, func(s string) bool { return slices.Contains(should, s) })
				should = slices.DeleteFunc(should, func(s string) bool { return strings.Contains(sum.String(), s) })
				t.Fatalf("%+v, after tick %d:\n%s\nwant:\n%s", p, tick, strings.Join(got, "\n"), strings.Join(should, "\n"))
			}
		})
	})
}
