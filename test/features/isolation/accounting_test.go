package isolation

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// unmeasured lists the kinds of operators that no recipe needs, with the reason.
var unmeasured = map[plan.OpKind]string{
	plan.OpUpsert: "a table must not fail, and the log bounds its ticks",
	plan.OpLate:   "it passes on some of the rows of a chunk, and keeps nothing",
}

const (
	accountedRows = 8192
	accountedPad  = 600 // bytes
	// An operator may use this multiple of what it reports, which the heap's headroom covers, and some scratch memory.
	accountingFactor = 4
	accountingSlack  = 2 << 20
)

// recipeCatalog returns a catalog with the relations that the recipes read.
func recipeCatalog(t *testing.T) sql.Catalog {
	stream, table, _ := strings.Cut(tables, ";")
	c := sqltest.Catalog{}
	c.Create(t, table)
	create := sqltest.Parse[*syntax.CreateStream](t, stream)
	def, err := define.StreamOf(create)
	if err != nil {
		t.Fatal(err)
	}
	def.Id = 2
	c["ev"] = &sql.Object{Kind: syntax.ObjectStream, ID: def.Id, Name: "ev", Columns: create.Schema(), Stream: def}
	return c
}

// TestOperatorsAccountForMemory measures the heap while each stage of each recipe processes a large tick, and compares it with what the stage has
// reported. It also fails for a kind of operator that no recipe contains. It is not parallel, because it measures the whole process.
func TestOperatorsAccountForMemory(t *testing.T) {
	testsize.Slow(t)
	c := recipeCatalog(t)
	covered := map[plan.OpKind]bool{}
	for _, r := range recipes {
		p, err := r.plan(t, c)
		if err != nil {
			t.Errorf("%s: %v", r.query, err)
			continue
		}
		outputs := make([]*record.Delta, len(p.Stages))
		for i := range p.Stages {
			var kinds []plan.OpKind
			for _, op := range p.Stages[i].Ops {
				kinds, covered[op.Kind] = append(kinds, op.Kind), true
			}
			m := &measurement{}
			if err := m.runStage(p, i, outputs, r.adHoc); err != nil {
				t.Errorf("%s, stage %v: %v", r.query, kinds, err)
				break
			}
			if m.excess > accountingSlack {
				t.Errorf("%s, stage %v: it used %d KiB when it had reported %d KiB", r.query, kinds, m.used>>10, m.reportedThen>>10)
			}
		}
	}
	source, err := os.ReadFile("../../../plan/plan.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`OpKind = "(\w+)"`).FindAllSubmatch(source, -1)
	if len(declared) < len(covered) {
		t.Fatalf("package plan declares its operators in another way; found %d", len(declared))
	}
	for _, match := range declared {
		if kind := plan.OpKind(match[1]); covered[kind] == (unmeasured[kind] != "") {
			t.Errorf("the operator %s must either be in one of recipes, or be listed in unmeasured (in a recipe: %v)", kind, covered[kind])
		}
	}
}

// TestMissingAccountingIsNoticed drops the reports of operators that hold rows, which the measurement above must then reject.
func TestMissingAccountingIsNoticed(t *testing.T) {
	for _, query := range []string{
		"SELECT id, pad FROM ev ORDER BY pad, id",
		"SELECT pad, id, count(*) FROM ev GROUP BY pad, id",
		"SELECT e.id, e.pad, d.pad FROM ev e JOIN dim d ON d.id = e.id",
		"SELECT id, pad, lag(pad) OVER (PARTITION BY k ORDER BY id) FROM ev",
	} {
		p, err := recipe{query: query, adHoc: true}.plan(t, recipeCatalog(t))
		if err != nil {
			t.Fatal(err)
		}
		noticed, outputs := false, make([]*record.Delta, len(p.Stages))
		for i := range p.Stages {
			m := &measurement{deaf: true}
			if err := m.runStage(p, i, outputs, true); err != nil {
				t.Fatal(err)
			}
			noticed = noticed || m.excess > accountingSlack
		}
		if !noticed {
			t.Errorf("%s passes without its reports", query)
		}
	}
}

func (r recipe) plan(t *testing.T, c sql.Catalog) (p *plan.Plan, err error) {
	switch text := r.statement("v", "ev"); {
	case r.adHoc:
		return compile.PlanSelect(sqltest.Parse[*syntax.Select](t, text), c)
	case r.alert:
		p, _, err = compile.PlanAlert(sqltest.Parse[*syntax.CreateAlert](t, text), c)
	default:
		p, _, err = compile.PlanCosted(sqltest.Parse[*syntax.CreateView](t, text), c, &tree.JoinOptions{})
	}
	return p, err
}

// statement returns the statement that creates the recipe's view or alert, or its query if adHoc is set.
func (r recipe) statement(name, input string) string {
	query, with := strings.ReplaceAll(r.query, "{in}", input), ""
	if r.options != "" {
		with = " WITH (" + r.options + ")"
	}
	if r.adHoc {
		return query
	}
	return fmt.Sprintf("CREATE %s %s%s AS %s", r.keyword(), name, with, query)
}

func (r recipe) keyword() string {
	if r.alert {
		return "ALERT"
	}
	return "MATERIALIZED VIEW"
}

// measurement compares the live heap with the reported bytes, and keeps the worst moment.
type measurement struct {
	base, reported             int64
	excess, used, reportedThen int64
	calls                      int
	deaf                       bool // the operators' reports are dropped
}

func liveHeap() int64 {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc)
}

func (m *measurement) look() {
	used := liveHeap() - m.base
	if excess := used - accountingFactor*m.reported; excess > m.excess {
		m.excess, m.used, m.reportedThen = excess, used, m.reported
	}
}

// watch implements operator.Env.Watch. A collection is slow, so it looks after 1, 2, 4, ... calls.
func (m *measurement) watch(more int64) error {
	if !m.deaf {
		m.reported += more
	}
	if m.calls++; m.calls&(m.calls-1) == 0 {
		m.look()
	}
	return nil
}

// reportingState counts what an operator stores, as the view runtime does.
type reportingState struct {
	opstate.State
	m *measurement
}

func (s reportingState) Set(key, value []byte) error {
	s.m.reported += int64(len(key) + len(value) + 32)
	return s.State.Set(key, value)
}

// runStage runs one tick of a stage, and sets its element of outputs.
func (m *measurement) runStage(p *plan.Plan, stage int, outputs []*record.Delta, adHoc bool) error {
	ops, now := p.Stages[stage].Ops, time.Now()
	inputs := map[int]*record.Delta{}
	for i, op := range ops {
		if op.Scan != nil {
			inputs[i] = scannedRows(op.Schema, now)
		} else if op.Input != nil {
			inputs[i] = outputs[op.Input.Stage]
		}
	}
	env := operator.Env{Mode: dataflow.AdHoc, Watch: m.watch}
	if !adHoc {
		env.Mode, env.State, env.AppendOnly = dataflow.Live, reportingState{&opstate.MemState{}, m}, p.AppendOnly()[stage]
	}
	f, err := dataflow.New(ops, env)
	if err != nil {
		return err
	}
	m.base = liveHeap()
	for i, rows := range inputs {
		if err := f.Push(i, rows); err != nil {
			return err
		}
	}
	m.look()
	m.calls = 0
	marks := operator.Marks{Watermark: now.Add(10 * time.Minute).UnixMicro(), Horizon: operator.NoWatermark}
	outputs[stage], err = f.EndTick(ids.Tick(now.UnixMicro()), marks)
	m.look()
	runtime.KeepAlive(f)
	runtime.KeepAlive(inputs)
	return err
}

// scannedRows returns rows with distinct ids and texts, and eight values of k.
func scannedRows(schema record.Schema, now time.Time) *record.Delta {
	d := record.NewDelta(schema, accountedRows)
	for i := range int64(accountedRows) {
		for c, f := range schema {
			switch col := &d.Cols[c]; {
			case f.Type == record.Text:
				col.AppendString(fmt.Sprintf("%0*d", accountedPad, i))
			case f.Name == "k":
				col.AppendInt(i % 8)
			case f.Name == "at", f.Name == plan.ColTime:
				col.AppendInt(now.UnixMicro() - accountedRows + i)
			case f.Type == record.BigInt:
				col.AppendInt(i)
			default:
				col.AppendNull()
			}
		}
	}
	d.N = accountedRows
	return d
}
