package pattern

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// matchRefs computes the references of a plan.Match, and evaluates the conditions of its variables over them.
type matchRefs struct {
	plan       *plan.Match
	rows       *matchRows
	conditions []matchCondition // by variable
	folds      []int            // references
	steps      []refExpr        // of folds
	// context is the references through which the earlier rows of a partial match can affect a condition.
	context []int
	// behind is how many rows before a match its references can reach.
	behind int64

	values *record.Delta // one row with a column for each reference
	folded *record.Delta // the same, for the next values of folds
}

// refExpr is an expression over the references.
type refExpr struct {
	kernel.Expression
	reads []int // references other than folds
}

// matchCondition is the condition of a variable.
type matchCondition struct {
	refExpr
	column     int  // of the input, or -1
	contextual bool // its value can differ between the threads that test one row
	known      bool // holds is its value for the current row
	holds      bool
}

func newMatchRefs(b *operator.Builder, rows *matchRows, a automaton) (*matchRefs, error) {
	p := b.Op.Match
	m := &matchRefs{plan: p, rows: rows}
	var schema record.Schema
	for i, r := range p.Refs {
		schema = append(schema, record.Field{Type: r.Type})
		if r.Kind == plan.RefFold {
			m.folds = append(m.folds, i)
		}
		if err := checkMatchRef(b, &p.Refs[i]); err != nil {
			return nil, err
		}
	}
	m.values, m.folded, m.context = record.NewDelta(schema, 1), record.NewDelta(schema, 1), slices.Clone(m.folds)
	m.values.N = 1
	for _, i := range m.folds {
		step, err := m.compile(b, p.Refs[i].Step, schema, p.Refs[i].Type)
		if err != nil {
			return nil, err
		}
		m.steps = append(m.steps, step)
	}
	for _, i := range p.Output {
		m.behind = max(m.behind, int64(p.Refs[i].Prev))
	}
	for v, earliest := range a.earliest(len(p.Variables)) {
		if err := m.addCondition(b, v, schema, earliest); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func checkMatchRef(b *operator.Builder, r *plan.MatchRef) error {
	navigates := r.Kind == plan.RefFirst || r.Kind == plan.RefLast
	switch {
	case r.Offset < 0 || r.Prev < 0:
	case navigates && r.Col >= 0:
		return b.CheckColumn(r.Col, r.Type)
	case navigates && r.Type == record.Boolean, r.Kind == plan.RefClassifier && r.Type == record.Text, r.Kind == plan.RefFold && r.Step != nil:
		return nil
	}
	return operator.Defect("operator %d has a malformed reference of kind %q", b.Index, r.Kind)
}

func (m *matchRefs) compile(b *operator.Builder, e *plan.Expr, schema record.Schema, want record.Type) (out refExpr, err error) {
	if out.Expression, err = expr.Compile(e, schema, b.Env.Statement(), b.Faults); err != nil {
		return out, err
	}
	if out.Typ() != want {
		return out, operator.Defect("operator %d has an expression of type %s instead of %s", b.Index, out.Typ(), want)
	}
	operator.EachColumn(e, func(i int) {
		if m.plan.Refs[i].Kind != plan.RefFold && !slices.Contains(out.reads, i) {
			out.reads = append(out.reads, i)
		}
	})
	return out, nil
}

// addCondition compiles the condition of variable v, which at least earliest rows precede in a match.
func (m *matchRefs) addCondition(b *operator.Builder, v int, schema record.Schema, earliest int) (err error) {
	variable := &m.plan.Variables[v]
	c := matchCondition{column: variable.Column - 1}
	switch {
	case c.column >= 0:
		err = b.CheckColumn(c.column, record.Boolean)
	case variable.Define != nil:
		if c.refExpr, err = m.compile(b, variable.Define, schema, record.Boolean); err != nil {
			return err
		}
		operator.EachColumn(variable.Define, func(i int) {
			r := &m.plan.Refs[i]
			if r.Current(v) {
				m.behind = max(m.behind, int64(r.Prev-earliest))
				return
			}
			m.behind, c.contextual = max(m.behind, int64(r.Prev)), true
			if !slices.Contains(m.context, i) {
				m.context = append(m.context, i)
			}
		})
	}
	m.conditions = append(m.conditions, c)
	return err
}

// nextRow must be called before the first test of a row.
func (m *matchRefs) nextRow() {
	for i := range m.conditions {
		m.conditions[i].known = false
	}
}

// test reports whether row n of the batch can be mapped to a variable after thread t, and returns the thread with it.
func (m *matchRefs) test(t matchThread, variable int, n int64) (_ matchThread, ok bool, err error) {
	c := &m.conditions[variable]
	if c.column >= 0 && !c.known {
		column, i := &m.rows.batch.Cols[c.column], int(m.rows.fresh[n-m.rows.base])
		c.known, c.holds = true, !column.Null(i) && column.Bools[i]
	}
	if c.known && !c.holds {
		return t, false, nil
	}
	if t.run == nil || t.run.variable != variable {
		t.run = &matchRun{before: t.run, from: n, variable: variable}
	}
	if c.contextual { // the condition sees the folds with this row
		if t.folds, err = m.fold(t, n); err != nil {
			return t, false, err
		}
	}
	if c.Expression != nil && !c.known {
		if err := m.load(c.reads, t, n+1); err != nil {
			return t, false, err
		}
		if c.known, c.holds = !c.contextual, c.Eval(m.values).IsTrue(0); !c.holds {
			return t, false, nil
		}
	}
	if !c.contextual {
		t.folds, err = m.fold(t, n)
	}
	return t, true, err
}

// fold returns the thread's folds after row n, which is the last of its runs.
func (m *matchRefs) fold(t matchThread, n int64) ([]byte, error) {
	includes := func(i int) bool { return m.plan.Refs[i].Variables.Has(t.run.variable) }
	if !slices.ContainsFunc(m.folds, includes) {
		return t.folds, nil
	}
	for k, i := range m.folds {
		if err := m.load(m.steps[k].reads, t, n+1); err != nil {
			return nil, err
		}
		from := &m.values.Cols[i]
		if includes(i) {
			from = m.steps[k].Eval(m.values).Col
		}
		m.folded.Cols[i].Reset()
		m.folded.Cols[i].AppendFrom(from, 0)
	}
	return record.AppendRow(nil, m.folded, m.folds, 0), nil
}

// load sets the values of some references and of all folds, for a thread whose rows end before row end.
func (m *matchRefs) load(refs []int, t matchThread, end int64) error {
	for _, i := range refs {
		m.values.Cols[i].Reset()
		if err := m.append(&m.values.Cols[i], &m.plan.Refs[i], t.run, end); err != nil {
			return err
		}
	}
	for _, i := range m.folds {
		if m.values.Cols[i].Reset(); len(t.folds) == 0 {
			m.values.Cols[i].AppendNull()
		}
	}
	if len(t.folds) == 0 {
		return nil
	}
	return record.DecodeRow(t.folds, m.values, m.folds)
}

// append appends the value of a reference other than a fold, for the rows of runs that end before row end.
func (m *matchRefs) append(to *record.Column, r *plan.MatchRef, run *matchRun, end int64) error {
	row := int64(-1)
	switch {
	case r.Kind == plan.RefClassifier && run != nil:
		to.AppendString(m.plan.Variables[run.variable].Name)
		return nil
	case r.Kind == plan.RefFirst:
		row = run.first(end, r.Variables, int64(r.Offset))
	case r.Kind == plan.RefLast:
		row = run.last(end, r.Variables, int64(r.Offset))
	}
	rows, i, err := m.rows.at(row - int64(r.Prev))
	switch {
	case err != nil:
	case rows == nil:
		to.AppendNull()
	case r.Col < 0:
		to.AppendBool(true)
	default:
		to.AppendFrom(&rows.Cols[r.Col], i)
	}
	return err
}

// appendContext appends bytes that are equal for two threads only if all later conditions have equal values for them.
func (m *matchRefs) appendContext(dst []byte, t matchThread, end int64) []byte {
	dst = binary.AppendVarint(dst, int64(t.state))
	for _, i := range m.context {
		switch r := &m.plan.Refs[i]; r.Kind {
		case plan.RefFirst:
			offset := int64(r.Offset)
			dst = appendVarints(dst, min(t.run.count(end, r.Variables), offset), t.run.first(end, r.Variables, offset))
		case plan.RefLast:
			for offset, row := int64(0), int64(0); offset <= int64(r.Offset) && row >= 0; offset++ {
				row = t.run.last(end, r.Variables, offset)
				dst = binary.AppendVarint(dst, row)
			}
		}
	}
	return append(dst, t.folds...)
}

// trim releases unusually large buffers.
func (m *matchRefs) trim() {
	for _, c := range m.conditions {
		if c.Expression != nil {
			c.Trim()
		}
	}
	for _, step := range m.steps {
		step.Trim()
	}
}
