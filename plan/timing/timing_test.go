package timing

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const hour = int64(3600_000_000)

// builder makes a plan of one stage whose columns are all times. Its methods return the index of the new operator.
type builder struct {
	ops   []plan.Op
	views map[string]*View
}

func (b *builder) add(op plan.Op, width int, inputs ...int) int {
	op.Inputs, op.Schema = inputs, slices.Repeat(record.Schema{{Name: "at", Type: record.TimestampTZ}}, width)
	b.ops = append(b.ops, op)
	return len(b.ops) - 1
}

func (b *builder) width(op int) int { return len(b.ops[op].Schema) }

// scan reads the first column of a relation. The relations "stream" and "table" are what their names say, and any other is one of views.
func (b *builder) scan(name string) int {
	return b.add(plan.Op{Kind: plan.OpScan, Scan: &plan.Scan{Name: name, Columns: []string{"at"}}}, 1)
}

// punctual reads a stream and drops its late records.
func (b *builder) punctual() int {
	scan := b.add(plan.Op{Kind: plan.OpScan, Scan: &plan.Scan{Name: "stream", Columns: []string{"at", plan.ColWatermark}}}, 2)
	kept := b.add(plan.Op{Kind: plan.OpDropLate, DropLate: &plan.DropLate{Time: 0, Watermark: 1}}, 2, scan)
	return b.add(plan.Op{Kind: plan.OpProject, Project: &plan.Project{Exprs: []plan.Expr{column(0)}}}, 1, kept)
}

// join matches a right row whose time is between a left column and that column plus length.
func (b *builder) join(kind plan.JoinKind, left, right, col int, length int64) int {
	at := column(b.width(left))
	interval := plan.Expr{Kind: plan.ExprConst, Type: record.IntervalT, Const: &record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: length}}}
	between := plan.Expr{Kind: plan.ExprAnd, Type: record.Boolean, Args: []plan.Expr{
		call("ge", record.Boolean, at, column(col)), call("le", record.Boolean, at, call("add", record.TimestampTZ, column(col), interval)),
	}}
	j := &plan.Join{Kind: kind, Residual: &between, LeftAppendOnly: true, RightAppendOnly: true}
	return b.add(plan.Op{Kind: plan.OpJoin, Join: j}, b.width(left)+b.width(right), left, right)
}

// expiringJoin is an inner join that discards its rows by its own interval.
func (b *builder) expiringJoin(left, right, col int, length int64) int {
	op := b.join(plan.JoinInner, left, right, col, length)
	b.ops[op].Join.LeftExpire, b.ops[op].Join.RightExpire = &plan.Expire{Col: col, Delay: length}, &plan.Expire{}
	return op
}

// final holds rows back until the watermark has reached a column.
func (b *builder) final(in, col int) int {
	return b.add(plan.Op{Kind: plan.OpEmitFinal, EmitFinal: &plan.EmitFinal{WindowEnd: col}}, b.width(in), in)
}

// groups discards a group when the horizon has reached its key.
func (b *builder) groups(in, col int) int {
	return b.add(plan.Op{Kind: plan.OpAggregate, Aggregate: &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{col}, Expire: &plan.Expire{}}}, 1, in)
}

func (b *builder) analyze() *View {
	return Of(&plan.Plan{Stages: []plan.Stage{{Ops: b.ops}}, Output: b.ops[len(b.ops)-1].Schema}, func(scan *plan.Scan) Input {
		if scan.Name == "stream" {
			return Input{EventTime: "at"}
		}
		return Input{View: b.views[scan.Name]}
	})
}

func column(col int) plan.Expr {
	return plan.Expr{Kind: plan.ExprCol, Type: record.TimestampTZ, Col: col}
}

func call(fn string, typ record.Type, args ...plan.Expr) plan.Expr {
	return plan.Expr{Kind: plan.ExprCall, Type: typ, Func: fn, Args: args}
}

func TestHolds(t *testing.T) {
	twoHours := func(b *builder) int { return b.join(plan.JoinInner, b.punctual(), b.punctual(), 0, 2*hour) }
	both := func(d int64) plan.Hold { return plan.Hold{Watermark: d, Horizon: d} }
	for _, c := range []struct {
		name      string
		build     func(b *builder) int // returns the operator to check
		want      plan.Hold
		overtakes bool
	}{
		{name: "a stream needs no hold", build: func(b *builder) int { return b.final(b.punctual(), 0) }},
		{name: "the earlier time of a join lags by the interval", want: both(2 * hour), build: func(b *builder) int { return b.final(twoHours(b), 0) }},
		{name: "the later time of a join does not lag", build: func(b *builder) int { return b.final(twoHours(b), 1) }},
		{name: "an outer join retracts rows within the interval", want: both(hour), build: func(b *builder) int {
			return b.final(b.join(plan.JoinLeft, b.punctual(), b.punctual(), 0, hour), 0)
		}},
		{name: "intervals add up along a chain", want: both(3 * hour), build: func(b *builder) int {
			return b.final(b.join(plan.JoinInner, twoHours(b), b.punctual(), 1, hour), 0)
		}},
		{name: "intervals from the same time overlap", want: both(2 * hour), build: func(b *builder) int {
			return b.final(b.join(plan.JoinInner, twoHours(b), b.punctual(), 0, hour), 0)
		}},
		{name: "a union lags as its slowest branch", want: both(2 * hour), build: func(b *builder) int {
			short := b.join(plan.JoinInner, b.punctual(), b.punctual(), 0, hour)
			return b.final(b.add(plan.Op{Kind: plan.OpUnion}, 2, short, twoHours(b)), 0)
		}},
		{name: "a lag passes through a view", want: both(2 * hour), build: func(b *builder) int {
			below := &builder{}
			twoHours(below)
			b.views = map[string]*View{"joined": below.analyze()}
			return b.final(b.scan("joined"), 0)
		}},
		{name: "groups are kept for the interval", want: plan.Hold{Horizon: 2 * hour}, build: func(b *builder) int { return b.groups(twoHours(b), 0) }},
		{name: "groups are kept if late records reach them", want: plan.Hold{Horizon: plan.Forever}, build: func(b *builder) int { return b.groups(b.scan("stream"), 0) }},
		{name: "late records do not delay final rows", build: func(b *builder) int { return b.final(b.scan("stream"), 0) }},
		{name: "groups above a table are kept", want: plan.Hold{Horizon: plan.Forever}, build: func(b *builder) int {
			return b.groups(b.join(plan.JoinInner, b.punctual(), b.scan("table"), 0, hour), 0)
		}},
		{name: "final rows above a table do not wait for it", overtakes: true, build: func(b *builder) int {
			return b.final(b.join(plan.JoinInner, b.punctual(), b.scan("table"), 0, hour), 0)
		}},
		{name: "a join of streams needs no hold", build: func(b *builder) int { return b.expiringJoin(b.punctual(), b.punctual(), 0, hour) }},
		{name: "a join on the earlier time of another one waits for it", want: plan.Hold{Horizon: 2 * hour}, build: func(b *builder) int {
			return b.expiringJoin(twoHours(b), b.punctual(), 0, hour)
		}},
		{name: "a join on the later time of another one does not wait", build: func(b *builder) int { return b.expiringJoin(twoHours(b), b.punctual(), 1, hour) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := &builder{}
			op := c.build(b)
			v := b.analyze()
			if got := v.Holds[0][op]; got != c.want {
				t.Errorf("got the hold %+v, want %+v", got, c.want)
			}
			if got := slices.Contains(v.Overtakes, &b.ops[op]); got != c.overtakes {
				t.Errorf("got overtakes = %t, want %t", got, c.overtakes)
			}
			if got := v.LongestWait(); got != c.want.Watermark {
				t.Errorf("got the longest wait %d, want %d", got, c.want.Watermark)
			}
		})
	}
}

func TestLimitsAreTransitive(t *testing.T) {
	c := newChange()
	c.limit(0, 1, 5)
	c.limit(2, 3, 7)
	c.limit(1, 2, -2)
	c.limit(0, 3, 11) // weaker than what is known
	if got, ok := c.atMost[[2]int{0, 3}]; !ok || got != 10 {
		t.Errorf("got the distance %d (known: %t), want 10", got, ok)
	}
	if c.limit(3, 0, -10); c.impossible {
		t.Error("an exact distance counts as a contradiction")
	}
	if c.limit(3, 0, -11); !c.impossible {
		t.Error("a contradiction is not detected")
	}
}

func TestHugeDistancesHaveNoLag(t *testing.T) {
	c := newChange()
	c.limit(mark, 0, maxDistance-1)
	c.limit(0, 1, maxDistance-1)
	if lag, bounded := (changes{c}).lag(1); bounded {
		t.Errorf("got the lag %d, want none", lag)
	}
}

func TestCompactKeepsTheLargestLag(t *testing.T) {
	all := unknown()
	for d := range int64(2 * maxChanges) {
		c := newChange()
		c.limit(mark, 0, d)
		all = append(all, c)
	}
	few := all.compact()
	if lag, bounded := few.lag(0); len(few) > maxChanges || lag != 2*maxChanges || bounded {
		t.Errorf("got %d changes with the lag %d (bounded: %t), want at most %d with the lag %d and one without", len(few), lag, bounded, maxChanges, 2*maxChanges)
	}
}
