package inherit_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestRandomChanges replaces, widens and recomputes random views between random input. Unless a comparison reports a loss, the view must always
// equal its plan computed from scratch. Repeat a seed with -run 'TestRandomChanges/seed=7$'.
func TestRandomChanges(t *testing.T) {
	t.Parallel()
	seeds, ran, reached := testsize.Pick(600, 5000), 0, map[string]int{}
	for seed := range uint64(seeds) {
		ok := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			ran++
			g := &generator{rand.New(rand.NewPCG(seed, 0)), newDatabase(t)}
			g.runChanges(reached)
		})
		if !ok {
			return
		}
	}
	t.Log("checked:", reached)
	for _, way := range allWays {
		if ran == seeds && reached[way] == 0 {
			t.Errorf("no seed has checked this way to inherit: %s", way)
		}
	}
}

// generator makes random input and queries.
type generator struct {
	*rand.Rand
	db *database
}

// runChanges runs one seed, and counts the ways of inheriting that it has checked.
func (g *generator) runChanges(reached map[string]int) {
	db, q := g.db, g.query()
	db.Log("create", q)
	v := db.fromScratch(db.plan(q.String()), 1+g.IntN(3))
	g.feedAndCheck(v, q.String())
	for range 3 {
		var next *view
		var steps inherit.Steps
		db.truncated = db.truncated || g.IntN(4) == 0
		switch g.IntN(6) {
		case 0:
			db.Log("widen")
			next, steps = v.widen()
		case 1:
			next, steps = g.recompute(v)
		default:
			var r *inherit.Result
			q = g.change(q)
			db.Logf("replace (truncated: %v) %s", db.truncated, q)
			if next, r = v.replace(q.String(), inherit.Options{}); loses(r) {
				return
			}
			checkSameRows(v, next, r)
			steps = r.Steps
		}
		if next != nil {
			v = next
			g.feedAndCheck(v, q.String())
			countWays(steps, reached)
		}
	}
}

func loses(r *inherit.Result) bool {
	return len(r.Lost) > 0 || slices.ContainsFunc(r.Columns, func(c inherit.Column) bool { return c.Incomplete })
}

// feedAndCheck compares a view with its definition, now and after some more ticks.
func (g *generator) feedAndCheck(v *view, definition string) {
	p := g.db.plan(definition) // Compare has adapted the view's own plan
	for ticks := range 3 {
		if ticks > 0 {
			g.db.apply(v, g.input())
		}
		if got, want := v.result(), g.db.fromScratch(p, 1).result(); !maps.Equal(got, want) {
			g.db.Fatalf("[rows] after %d more ticks, the view has\n%s\nbut its query returns\n%s", ticks, got, want)
		}
	}
}

// checkSameRows verifies Result.SameRows and Column.Equals, on which the views over a replacement rely.
func checkSameRows(old, next *view, r *inherit.Result) {
	if !r.SameRows {
		return
	}
	var was, is []int
	for i, c := range r.Columns {
		if c.Equals >= 0 {
			was, is = append(was, c.Equals), append(is, i)
		}
	}
	if before, after := old.columns(was), next.columns(is); !maps.Equal(before, after) {
		old.db.Fatalf("[same-rows] the rows are reported as equal, but\n%s\nhas become\n%s", before, after)
	}
}

func (v *view) columns(columns []int) rowtest.ZSet {
	all := rowtest.ZSet{}
	for _, part := range v.parts {
		for _, r := range part.rows {
			var values []record.Value
			for _, c := range columns {
				values = append(values, r.Values[c])
			}
			all.Put(rowtest.ValuesText(values), r.Weight)
		}
	}
	return all
}

// recompute erases some events and orders of one customer behind the view's back, and returns a replacement that has computed this key again.
// It returns nil if the view cannot be recomputed by that column.
func (g *generator) recompute(v *view) (*view, inherit.Steps) {
	db, column := g.db, v.plan.Output.Index("customer")
	if column < 0 || db.truncated {
		return nil, nil
	}
	scope, err := inherit.NewScope(v.plan, []int{column})
	if err != nil {
		return nil, nil
	}
	customer := bigint(g.Int64N(customers))
	if !scope.SetWhere(plan.Expr{Kind: plan.ExprCall, Func: "eq", Type: record.Boolean, Args: []plan.Expr{
		{Kind: plan.ExprCol, Col: column, Type: record.BigInt}, {Kind: plan.ExprConst, Const: &customer, Type: record.BigInt},
	}}) {
		db.Fatal("an equality is not accepted as a selection")
	}
	db.Log("recompute customer", customer.Int)
	for _, name := range []string{"events", "orders"} {
		for _, r := range db.rows[name].sorted() {
			if of := r.Values[1]; !of.Null && of.Int == customer.Int && g.IntN(2) == 0 {
				db.rows[name].add(rowtest.Row{Values: r.Values, Weight: -r.Weight})
			}
		}
	}
	next := db.newView(v.plan, len(v.parts))
	next.takeOver(v, scope.Steps(), &scope.Selection, db.contents())
	return next, scope.Steps()
}

var allWays = []string{"copied", "filled", "replayed", "filtered groups", "held rows", "old rows as input", "stored input", "late feed",
	"old rows as output", "share", "recomputed"}

func countWays(steps inherit.Steps, reached map[string]int) {
	count := func(way string, applies bool) {
		if applies {
			reached[way]++
		}
	}
	for _, s := range steps {
		count("old rows as output", s.Output != nil)
		count("recomputed", s.Recomputes && len(s.Kept) > 0)
		for _, k := range s.Kept {
			count("copied", true)
			count("filled", k.Fill != nil)
			count("replayed", k.Replay)
			count("filtered groups", k.Groups != nil)
			count("held rows", k.Held != nil)
			count("share", k.Share != nil)
		}
		for _, f := range s.Feeds {
			count("old rows as input", f.Stored == nil)
			count("stored input", f.Stored != nil)
			count("late feed", f.Late)
		}
	}
}

const customers = 6

func bigint(n int64) record.Value { return record.Value{Type: record.BigInt, Int: n} }
func text(s string) record.Value  { return record.Value{Type: record.Text, Bytes: []byte(s)} }

func choose[T any](g *generator, options ...T) T { return options[g.IntN(len(options))] }

func (g *generator) orNull(v record.Value) record.Value {
	if g.IntN(8) == 0 {
		return record.Value{Type: v.Type, Null: true}
	}
	return v
}

// input returns the next tick's input: new events, and insertions, updates and deletions in the tables.
func (g *generator) input() input {
	in := input{}
	region := func() record.Value { return text(choose(g, "north", "south", "east")) }
	order := func(id int64) []record.Value {
		return []record.Value{bigint(id), g.orNull(bigint(g.Int64N(customers))), text(choose(g, "new", "paid", "sent")), g.orNull(bigint(g.Int64N(10)))}
	}
	for range 12 {
		ts := record.Value{Type: record.TimestampTZ, Int: int64(g.db.tick)*tickMicros + 1 + g.Int64N(2*tickMicros)}
		in["events"] = append(in["events"], rowtest.Row{Values: append(order(g.Int64N(1000)), ts), Weight: 1})
	}
	for _, id := range g.Perm(20)[:12] {
		g.write(in, "orders", order(int64(id)))
	}
	for _, id := range g.Perm(customers)[:3] {
		g.write(in, "customers", []record.Value{bigint(int64(id)), g.orNull(region()), bigint(g.Int64N(4))})
	}
	g.write(in, "regions", []record.Value{region(), bigint(g.Int64N(3))})
	return in
}

// write retracts a table's row with the same key, and usually inserts the new one.
func (g *generator) write(in input, table string, values []record.Value) {
	for _, r := range g.db.rows[table] {
		if rowtest.ValueText(r.Values[0]) == rowtest.ValueText(values[0]) {
			in[table] = append(in[table], rowtest.Row{Values: r.Values, Weight: -1})
		}
	}
	if g.IntN(5) > 0 {
		in[table] = append(in[table], rowtest.Row{Values: values, Weight: 1})
	}
}

// query is a view's definition in parts that can change independently. Each shape uses some of them.
type query struct {
	shape               string
	relation, join      string
	where, keys, having string
	columns, aggregates []string
	limit               int
	final               bool
}

func (g *generator) query() query {
	some := func(all ...string) []string {
		g.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all[:1+g.IntN(3)]
	}
	const customer, region = "JOIN customers c ON c.id = x.customer", " JOIN regions r ON r.name = c.region"
	return query{
		shape:      choose(g, "rows", "rows", "distinct", "groups", "groups", "groups", "groups of groups", "windows", "windows", "top"),
		relation:   choose(g, "events", "events", "orders"),
		join:       choose(g, "", "", "", customer, "LEFT "+customer, customer+region),
		where:      choose(g, "true", "true", "amount > 2", "amount > 6", "customer < 5", "customer < 3", "status <> 'new'"),
		keys:       choose(g, "customer", "customer", "status", "customer, status"),
		having:     choose(g, "true", "true", "count(*) > 1", "count(*) > 3", "sum(amount) > 10"),
		columns:    some("customer", "status", "amount", "extra", "amount + extra AS total"),
		aggregates: some("count(*) AS n", "sum(amount) AS total", "avg(amount) AS mean", "min(amount) AS low", "max(extra) AS high", "count(DISTINCT amount) AS kinds"),
		limit:      1 + g.IntN(3),
		final:      g.IntN(4) > 0,
	}
}

// change returns a query that differs in one or two parts, since a very different one would keep nothing.
func (g *generator) change(old query) query {
	q := old
	for q.String() == old.String() || g.IntN(4) == 0 {
		switch other := g.query(); g.IntN(21) {
		case 0:
			q.shape = other.shape
		case 1, 2:
			q.join = other.join
		case 3, 4:
			q.where = other.where
		case 5:
			q.keys = other.keys
		case 6, 7, 8, 9:
			q.having = other.having
		case 10, 11:
			q.columns = other.columns
		case 12:
			q.aggregates = other.aggregates
		case 13:
			if !slices.Contains(q.aggregates, other.aggregates[0]) {
				q.aggregates = append(other.aggregates[:1], q.aggregates...)
			}
		case 14, 15, 16, 17, 18, 19:
			q.limit = other.limit
		default:
			q.final = other.final
		}
	}
	return q
}

func (q query) String() string {
	extra := "x.id % 4"
	if strings.Contains(q.join, "regions") {
		extra = "c.credit + r.tax"
	} else if q.join != "" {
		extra = "c.credit"
	}
	from := fmt.Sprintf("(SELECT customer, status, amount, %s AS extra FROM %s x %s) i WHERE %s", extra, q.relation, q.join, q.where)
	columns, aggregates := strings.Join(q.columns, ", "), strings.Join(q.aggregates, ", ")
	groups := fmt.Sprintf("SELECT %s, %s FROM %s GROUP BY %[1]s HAVING %[4]s", q.keys, aggregates, from, q.having)
	switch q.shape {
	case "rows":
		return fmt.Sprintf("AS SELECT %s FROM %s", columns, from)
	case "distinct":
		return fmt.Sprintf("AS SELECT DISTINCT %s FROM %s", columns, from)
	case "groups":
		return "AS " + groups
	case "groups of groups":
		_, first, _ := strings.Cut(q.aggregates[0], " AS ")
		return fmt.Sprintf("AS SELECT %s, count(*) AS groups FROM (%s) g GROUP BY 1", first, groups)
	case "top":
		return fmt.Sprintf("AS SELECT %s FROM (SELECT *, rank() OVER (PARTITION BY %s ORDER BY amount DESC) AS place FROM %s) t WHERE place <= %d",
			columns, q.keys, from, q.limit)
	}
	options := ""
	if q.final {
		options = "WITH (emit = 'final') "
	}
	return fmt.Sprintf("%sAS SELECT %s, window_end, %s FROM (SELECT *, id %% 4 AS extra FROM TUMBLE(events, ts, INTERVAL '20 seconds')) w WHERE %s "+
		"GROUP BY %[2]s, window_end HAVING %[5]s", options, q.keys, aggregates, q.where, q.having)
}
