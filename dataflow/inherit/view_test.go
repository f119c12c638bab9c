package inherit_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
)

// This file runs a view's plan in memory, in several partitions, and lets one such view inherit from another.

const relations = `
	CREATE STREAM events (id BIGINT, customer BIGINT, status TEXT, amount BIGINT, ts TIMESTAMPTZ, WATERMARK FOR ts AS ts - INTERVAL '1 second');
	CREATE TABLE orders (id BIGINT PRIMARY KEY, customer BIGINT, status TEXT, amount BIGINT);
	CREATE TABLE customers (id BIGINT PRIMARY KEY, region TEXT, credit BIGINT);
	CREATE TABLE regions (name TEXT PRIMARY KEY, tax BIGINT)`

// tickMicros is how far the watermark advances in a tick.
const tickMicros = 10_000_000

func marksAt(tick ids.Tick) operator.Marks {
	return operator.Marks{Watermark: int64(tick) * tickMicros, Horizon: int64(tick) * tickMicros}
}

// input has rows of the relations, by name.
type input map[string][]rowtest.Row

// database has the relations, and all input that they have received.
type database struct {
	*testing.T
	catalog   sqltest.Catalog
	tick      ids.Tick
	rows      map[string]multiset // by relation
	truncated bool                // a backfill finds no rows in events
}

func newDatabase(t *testing.T) *database {
	db := &database{T: t, catalog: sqltest.Catalog{}, tick: 1, rows: map[string]multiset{}}
	db.catalog.Create(t, relations)
	for name := range db.catalog {
		db.rows[name] = multiset{}
	}
	return db
}

func (db *database) must(err error) {
	if db.Helper(); err != nil {
		db.Fatal(err)
	}
}

// plan plans the text that follows the name in CREATE MATERIALIZED VIEW.
func (db *database) plan(definition string) *plan.Plan {
	db.Helper()
	p, _, err := compile.PlanView(sqltest.Parse[*syntax.CreateView](db, "CREATE MATERIALIZED VIEW v "+definition), db.catalog)
	db.must(err)
	return p
}

func (db *database) nameOf(object uint64) string {
	names := db.catalog.Names()
	return names[slices.IndexFunc(names, func(name string) bool { return db.catalog[name].ID == object })]
}

func (db *database) planOf(object uint64) *plan.Plan { return db.catalog[db.nameOf(object)].Plan }

// contents returns the current rows of all relations.
func (db *database) contents() input {
	all := input{}
	for name, rows := range db.rows {
		all[name] = rows.sorted()
	}
	return all
}

// apply adds the input of the next tick to the relations and to a view.
func (db *database) apply(v *view, in input) {
	for name, rows := range in {
		for _, r := range rows {
			db.rows[name].add(r)
		}
	}
	db.tick++
	v.endTick(in)
}

// multiset is a sum of rows, by their text.
type multiset map[string]rowtest.Row

func (m multiset) add(r rowtest.Row) {
	text := rowtest.ValuesText(r.Values)
	r.Weight += m[text].Weight
	if m[text] = r; r.Weight == 0 {
		delete(m, text)
	}
}

func (m multiset) sorted() (rows []rowtest.Row) {
	for _, text := range slices.Sorted(maps.Keys(m)) {
		rows = append(rows, m[text])
	}
	return rows
}

// view is a running plan.
type view struct {
	db    *database
	plan  *plan.Plan
	parts []*partition
}

// partition implements inherit.Predecessor.
type partition struct {
	*view
	stages []*stage
	rows   multiset
}

// stage is a stage in one partition. It implements inherit.Receiver.
type stage struct {
	*partition
	index    int
	env      operator.Env
	fragment *dataflow.Fragment
	inbox    map[int][]rowtest.Row // the rows of the current tick, by the stage that has sent them
	discards bool                  // the output of the backfill is not wanted
}

func (db *database) newView(p *plan.Plan, width int) *view {
	v := &view{db: db, plan: p}
	for number := range ids.PartitionID(width) {
		part := &partition{view: v, rows: multiset{}}
		for i, appends := range p.AppendOnly() {
			env := operator.Env{Mode: dataflow.Live, State: &opstate.MemState{}, Partition: number, AppendOnly: appends}
			part.stages = append(part.stages, &stage{partition: part, index: i, env: env, inbox: map[int][]rowtest.Row{}})
		}
		v.parts = append(v.parts, part)
	}
	return v
}

// fromScratch returns a view that has computed a plan from all input in one tick. It uses nothing of package inherit.
func (db *database) fromScratch(p *plan.Plan, width int) *view {
	v := db.newView(p, width)
	v.endTick(db.contents())
	return v
}

func (v *view) endTick(in input) {
	for i := range v.plan.Stages {
		for _, part := range v.parts {
			s := part.stages[i]
			for leaf := range s.ops() {
				s.push(leaf, in)
			}
			v.db.must(s.end(operator.PhaseLive, marksAt(v.db.tick)))
			clear(s.inbox)
		}
	}
}

// takeOver gives a new view the state of an old one, and backfills it from some input. selection is set for a recomputation.
func (v *view) takeOver(old *view, steps inherit.Steps, selection *inherit.Selection, in input) {
	db := v.db
	encoded, err := inherit.Marshal(steps)
	db.must(err)
	steps, err = inherit.Unmarshal(encoded)
	db.must(err)
	for i := range v.plan.Stages {
		for number, part := range v.parts {
			s := part.stages[i]
			x := inherit.NewTransfer(steps[i], s.ops(), old.plan, old.parts[number%len(old.parts)])
			x.Selection, x.At = selection, inherit.Position{Partition: number, Width: len(v.parts), OldWidth: len(old.parts)}
			live := s.env
			if x.Configure(&s.env); selection != nil {
				db.must(selection.Restrict(i, &s.env))
			}
			s.discards = x.DiscardsOutput()
			db.must(x.RunUntil(inherit.SendingLateRows, s))
			for leaf := range s.ops() {
				if !x.Skips(leaf) && s.push(leaf, in) {
					db.must(s.EndPiece())
				}
			}
			db.must(x.RunUntil(inherit.Done, s))
			for more := true; more; more = s.fragment.Backlog() {
				db.must(s.end(operator.PhaseLast, marksAt(db.tick)))
			}
			db.must(x.Verify(s.State()))
			db.must(x.Close())
			s.env, s.fragment, s.discards = live, nil, false
			clear(s.inbox)
		}
	}
}

// result returns the rows of all partitions. It fails the test if a partition has retracted a row that it did not have.
func (v *view) result() rowtest.ZSet {
	all := rowtest.ZSet{}
	for number, part := range v.parts {
		for text, r := range part.rows {
			if all.Put(text, r.Weight); r.Weight < 0 {
				v.db.Fatalf("[rows] partition %d has retracted a row that it lacked: %s", number, text)
			}
		}
	}
	return all
}

func (p *partition) ScanState(stage int, lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	return p.stages[stage].State().Scan(lo, hi, fn)
}

func (p *partition) OpenRows() (inherit.Rows, error) {
	return &rowScan{p.plan.Output, p.rows.sorted()}, nil
}

// rowScan implements inherit.Rows. It returns few rows at a time, so that a transfer needs several steps.
type rowScan struct {
	schema record.Schema
	left   []rowtest.Row
}

func (s *rowScan) Next() (*record.Delta, []int64, error) {
	n := min(len(s.left), 5)
	if n == 0 {
		return nil, nil, nil
	}
	rows := rowtest.Delta(s.schema, s.left[:n])
	s.left = s.left[n:]
	return rows, nil, nil
}

func (*rowScan) Close() error { return nil }

func (s *stage) ops() []plan.Op { return s.plan.Stages[s.index].Ops }

// push gives an operator its rows, if it is a leaf, and reports whether it had any.
func (s *stage) push(leaf int, in input) bool {
	var rows []rowtest.Row
	op := &s.ops()[leaf]
	switch op.Kind {
	case plan.OpInput:
		rows = s.inbox[op.Input.Stage]
	case plan.OpScan:
		rows = s.scan(op, in)
	}
	if len(rows) == 0 {
		return false
	}
	f, err := s.Fragment()
	s.db.must(err)
	s.db.must(f.Push(leaf, rowtest.Delta(op.Schema, rows)))
	return true
}

// scan returns the partition's rows of a relation. Each is placed by its first column, and none is late.
func (s *stage) scan(op *plan.Op, in input) (rows []rowtest.Row) {
	relation := s.db.catalog[s.db.nameOf(op.Scan.Object)]
	all := rowtest.Delta(relation.Columns, in[relation.Name])
	for i, r := range in[relation.Name] {
		if s.partitionOf(all, []int{0}, i) != s.partition {
			continue
		}
		row := rowtest.Row{Weight: r.Weight}
		for _, name := range op.Scan.Columns {
			value := record.Value{Type: record.TimestampTZ, Null: true}
			if name != plan.ColWatermark {
				value = r.Values[relation.Columns.Index(name)]
			}
			row.Values = append(row.Values, value)
		}
		rows = append(rows, row)
	}
	return rows
}

func (v *view) partitionOf(rows *record.Delta, key []int, i int) *partition {
	if len(key) == 0 {
		return v.parts[0]
	}
	return v.parts[ring.Partition(record.AppendPartitionKey(nil, rows, key, i), len(v.parts))]
}

func (s *stage) end(phase operator.Phase, marks operator.Marks) error {
	f, err := s.Fragment()
	if err != nil {
		return err
	}
	f.SetPhase(phase)
	rows, err := f.EndTick(s.db.tick, marks)
	if err != nil {
		return err
	}
	defer f.Release()
	if s.discards {
		return nil
	}
	return s.AddOutput(rows)
}

func (s *stage) State() opstate.State { return s.env.State }

func (s *stage) Fragment() (_ *dataflow.Fragment, err error) {
	if s.fragment == nil {
		s.fragment, err = dataflow.New(s.ops(), s.env)
	}
	return s.fragment, err
}

func (s *stage) EndPiece() error { return s.end(operator.PhasePiece, operator.NoMarks) }

func (s *stage) HasMatches(int, *record.Delta) (bool, error) { return true, nil }

// AddOutput sends rows through the stage's exchange, or adds them to the view.
func (s *stage) AddOutput(rows *record.Delta) error {
	x := s.plan.Stages[s.index].Exchange
	for i := range rows.N {
		row := rowtest.Row{Weight: rows.Weight(i)}
		for c := range rows.Cols {
			value := rows.Cols[c].Value(i)
			value.Bytes = slices.Clone(value.Bytes)
			row.Values = append(row.Values, value)
		}
		var to []*partition
		switch {
		case x == nil:
			s.rows.add(rowtest.Row{Values: row.Values[:len(s.plan.Output)], Weight: row.Weight})
		case x.Local:
			to = []*partition{s.partition}
		case x.Broadcast:
			to = s.parts
		default:
			to = []*partition{s.partitionOf(rows, x.Key, i)}
		}
		for _, part := range to {
			for _, reader := range part.stages[s.index+1:] {
				reader.inbox[s.index] = append(reader.inbox[s.index], row)
			}
		}
	}
	return nil
}

// replace compares a view with a new definition, and returns the replacement. That reads only the relations that the result lists.
func (v *view) replace(definition string, options inherit.Options) (*view, *inherit.Result) {
	db := v.db
	same := func(uint64) inherit.Input { return inherit.Input{} }
	options.Incomplete = func(object uint64) bool { return db.truncated && db.nameOf(object) == "events" }
	options.Irreplaceable = options.Incomplete
	p := db.plan(definition)
	r := inherit.Compare(&inherit.View{Plan: v.plan, Inputs: same}, &inherit.View{Plan: p, Inputs: same}, options)
	all, retained := db.contents(), input{}
	for _, object := range r.Backfilled {
		if name := db.nameOf(object); !options.Incomplete(object) {
			retained[name] = all[name]
		}
	}
	next := db.newView(p, len(v.parts))
	if len(r.Steps) == 0 {
		next.endTick(retained)
	} else {
		next.takeOver(v, r.Steps, nil, retained)
	}
	return next, r
}

// widen returns a copy of a view with twice as many partitions, which has read no input, or nil if the state cannot be divided.
func (v *view) widen() (*view, inherit.Steps) {
	steps := inherit.Widen(v.plan, v.db.planOf, false)
	if steps == nil {
		return nil, nil
	}
	next := v.db.newView(v.plan, 2*len(v.parts))
	next.takeOver(v, steps, nil, nil)
	return next, steps
}
