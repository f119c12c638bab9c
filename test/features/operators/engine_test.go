package operators

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/test/kit/systems"
)

// catalog is a sql.Catalog of streams and tables.
type catalog map[string]*sql.Object

func (c catalog) Lookup(name string) (*sql.Object, bool)  { o, ok := c[name]; return o, ok }
func (c catalog) Names() []string                         { return slices.Sorted(maps.Keys(c)) }
func (c catalog) Fold(e *plan.Expr) (record.Value, error) { return expr.Evaluate(e) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newCatalog declares relations with CREATE STREAM. Those whose names begin with "t_" may retract rows, like a view
// without a key.
func newCatalog(ddl string) catalog {
	c := catalog{}
	for i, st := range must(parser.Parse(ddl)) {
		def := must(define.StreamOf(st.(*syntax.CreateStream)))
		o := &sql.Object{Kind: syntax.ObjectStream, ID: uint64(i + 1), Name: def.Name, Stream: def}
		for _, col := range def.Columns {
			t, _ := record.ParseType(col.Type)
			o.Columns = append(o.Columns, record.Field{Name: col.Name, Type: t})
		}
		if strings.HasPrefix(def.Name, "t_") {
			o.Kind, o.Stream = syntax.ObjectView, nil
		}
		c[o.Name] = o
	}
	return c
}

// row is values by column name: int, string in the type's text form, or nil. A time is an int of seconds since 1970.
type row map[string]any

// change is a row with its weight.
type change struct {
	row    row
	weight int64
}

// input is the changes of one tick, by relation.
type input map[string][]change

func inserts(rows []row) []change {
	out := make([]change, len(rows))
	for i, r := range rows {
		out[i] = change{r, 1}
	}
	return out
}

func deltaOf(schema record.Schema, changes []change) *record.Delta {
	d := record.NewDelta(schema, len(changes))
	for _, ch := range changes {
		for c, f := range schema {
			switch v := ch.row[f.Name].(type) {
			case nil:
				d.Cols[c].AppendNull()
			case string:
				d.Cols[c].AppendValue(must(record.ParseText(f.Type, v)))
			case int:
				if f.Type.IsInstant() {
					v *= 1e6
				}
				d.Cols[c].AppendInt(int64(v))
			}
		}
		d.N, d.Weights = d.N+1, append(d.Weights, ch.weight)
	}
	return d
}

// bag is rows as text, with their weights.
type bag map[string]int64

// line formats values as a row of a bag.
func line(values ...any) string {
	parts := make([]string, len(values))
	for i, v := range values {
		if parts[i] = fmt.Sprint(v); v == nil {
			parts[i] = "NULL"
		}
	}
	return strings.Join(parts, "|")
}

func bagOf(lines ...string) bag {
	b := bag{}
	for _, l := range lines {
		b.add(l, 1)
	}
	return b
}

func (b bag) add(line string, weight int64) {
	if b[line] += weight; b[line] == 0 {
		delete(b, line)
	}
}

func (b bag) addDelta(d *record.Delta) {
	values := make([]any, len(d.Cols))
	for i := range d.N {
		for c := range d.Cols {
			switch col := &d.Cols[c]; {
			case col.Null(i):
				values[c] = nil
			case col.Type.IsInstant():
				values[c] = col.Ints[i] / 1e6
			default:
				values[c] = string(record.AppendText(nil, col, i))
			}
		}
		b.add(line(values...), d.Weight(i))
	}
}

func (b bag) String() string {
	var out strings.Builder
	for _, l := range slices.Sorted(maps.Keys(b)) {
		fmt.Fprintf(&out, "%s x%d\n", l, b[l])
	}
	return out.String()
}

func expect(t testing.TB, what string, got, want bag) {
	t.Helper()
	if !maps.Equal(got, want) {
		t.Fatalf("%s\ngot:\n%swant:\n%s", what, got, want)
	}
}

// countingState counts the entries and bytes that operators read and write, as a measure of work that does not depend
// on the machine.
type countingState struct {
	state           opstate.MemState
	accesses, bytes int
}

func (s *countingState) Get(key []byte) ([]byte, bool, error) {
	v, ok, err := s.state.Get(key)
	s.accesses, s.bytes = s.accesses+1, s.bytes+len(v)
	return v, ok, err
}

func (s *countingState) Set(key, value []byte) error {
	s.accesses, s.bytes = s.accesses+1, s.bytes+len(value)
	return s.state.Set(key, value)
}

func (s *countingState) Delete(key []byte) error {
	s.accesses++
	return s.state.Delete(key)
}

func (s *countingState) Scan(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	return s.state.Scan(lo, hi, func(key, value []byte) (bool, error) {
		s.accesses, s.bytes = s.accesses+1, s.bytes+len(value)
		return fn(key, value)
	})
}

// engine runs all stages of a plan in one partition.
type engine struct {
	plan      *plan.Plan
	mode      dataflow.Mode
	states    []countingState
	fragments []*dataflow.Fragment
	ticks     ids.Tick
	rows      bag // the sum of the output
	counts    dataflow.Counts
}

func newEngine(p *plan.Plan, mode dataflow.Mode) *engine {
	e := &engine{plan: must(plan.Unmarshal(must(plan.Marshal(p)))), mode: mode, states: make([]countingState, len(p.Stages)), rows: bag{}}
	e.restart()
	return e
}

func (c catalog) tryView(query string) (*engine, error) {
	statements, err := parser.Parse("CREATE MATERIALIZED VIEW v AS " + query)
	if err != nil {
		return nil, err
	}
	p, _, err := compile.PlanView(statements[0].(*syntax.CreateView), c)
	if err != nil {
		return nil, err
	}
	return newEngine(p, dataflow.Live), nil
}

func (c catalog) view(t testing.TB, query string) *engine {
	t.Helper()
	e, err := c.tryView(query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return e
}

func (c catalog) tryQuery(query string, in input) (bag, error) {
	statements, err := parser.Parse(query)
	if err != nil {
		return nil, err
	}
	p, err := compile.PlanSelect(statements[0].(*syntax.Select), c)
	if err != nil {
		return nil, err
	}
	e := newEngine(p, dataflow.AdHoc)
	return e.rows, e.tryTick(in, operator.NoWatermark)
}

// query runs an ad-hoc query over rows.
func (c catalog) query(t testing.TB, query string, in input) bag {
	t.Helper()
	rows, err := c.tryQuery(query, in)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return rows
}

// restart discards everything but the state, as a crash or a failover does.
func (e *engine) restart() {
	e.fragments = nil
	for i, s := range e.plan.Stages {
		env := operator.Env{Mode: e.mode}
		if e.mode == dataflow.Live {
			env.State = &e.states[i]
		}
		e.fragments = append(e.fragments, must(dataflow.New(s.Ops, env)))
	}
}

// scans converts a tick's input for each scan of the plan.
func (e *engine) scans(in input) map[*plan.Scan]*record.Delta {
	out := map[*plan.Scan]*record.Delta{}
	for _, s := range e.plan.Stages {
		for _, op := range s.Ops {
			if op.Scan != nil {
				out[op.Scan] = deltaOf(op.Schema, in[op.Scan.Name])
			}
		}
	}
	return out
}

// run processes one tick and returns its output. The watermark is in seconds.
func (e *engine) run(scans map[*plan.Scan]*record.Delta, watermark int64) (*record.Delta, error) {
	marks := operator.NoMarks
	if watermark != operator.NoWatermark {
		marks = operator.Marks{Watermark: watermark * 1e6, Horizon: watermark * 1e6}
	}
	return e.runWith(scans, marks)
}

func (e *engine) runWith(scans map[*plan.Scan]*record.Delta, marks operator.Marks) (*record.Delta, error) {
	e.ticks++
	outputs := make([]*record.Delta, len(e.fragments))
	for i, f := range e.fragments {
		for j, op := range e.plan.Stages[i].Ops {
			var err error
			if op.Scan != nil {
				err = f.Push(j, scans[op.Scan])
			} else if op.Input != nil {
				err = f.Push(j, outputs[op.Input.Stage])
			}
			if err != nil {
				return nil, err
			}
		}
		var err error
		if outputs[i], err = f.EndTick(e.ticks, marks); err != nil {
			return nil, err
		}
		counts := f.TakeCounts()
		e.counts.Late += counts.Late
		e.counts.Errors += counts.Errors
	}
	return outputs[len(outputs)-1], nil
}

func (e *engine) tryTick(in input, watermark int64) error {
	out, err := e.run(e.scans(in), watermark)
	if err == nil {
		e.rows.addDelta(&record.Delta{N: out.N, Cols: out.Cols[:len(e.plan.Output)], Weights: out.Weights})
	}
	return err
}

// tick processes one tick without a watermark.
func (e *engine) tick(t testing.TB, in input) {
	t.Helper()
	e.tickAt(t, in, operator.NoWatermark)
}

func (e *engine) tickAt(t testing.TB, in input, watermark int64) {
	t.Helper()
	if err := e.tryTick(in, watermark); err != nil {
		t.Fatal(err)
	}
}

// work returns the state accesses and bytes so far, and the number of entries in the state.
func (e *engine) work() (accesses, bytes, entries int) {
	for i := range e.states {
		s := &e.states[i]
		accesses, bytes, entries = accesses+s.accesses, bytes+s.bytes, entries+s.state.Len()
	}
	return accesses, bytes, entries
}

// seeded runs a number of random cases.
func seeded(t *testing.T, cases int, test func(rng *rand.Rand)) {
	seed := systems.Seed(t)
	for i := range systems.Steps(t, cases) {
		test(rand.New(rand.NewPCG(seed, uint64(i))))
	}
}

func pick[T any](rng *rand.Rand, among ...T) T { return among[rng.IntN(len(among))] }

// mutate removes random rows from a relation and adds new ones, and returns the changes.
func mutate(rng *rand.Rand, rows *[]row, remove, add int, newRow func() row) (changes []change) {
	for range min(remove, len(*rows)) {
		i := rng.IntN(len(*rows))
		changes = append(changes, change{(*rows)[i], -1})
		*rows = slices.Delete(*rows, i, i+1)
	}
	for range add {
		r := newRow()
		changes, *rows = append(changes, change{r, 1}), append(*rows, r)
	}
	rng.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	return changes
}

// orNull returns a number below n, or sometimes nil.
func orNull(rng *rand.Rand, n int) any {
	if rng.IntN(15) == 0 {
		return nil
	}
	return rng.IntN(n)
}

// cpuTimer adds up the CPU time of the process, which other load on the machine affects less than elapsed time.
type cpuTimer struct{ total time.Duration }

func (c *cpuTimer) time(fn func()) {
	now := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			panic(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	start := now()
	fn()
	c.total += now() - start
}
