package store

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A view whose last stage ends with an aggregate mostly shows what the groups are, with their keys. Such rows are read from the entries of groups in the
// operator's state: plan.GroupRows tells where that can be. A row's key is that of its group.

// groupedPlan says where the rows of such a view are. It is immutable.
type groupedPlan struct {
	*plan.GroupRows
	op *plan.Op
}

// groupedRows returns nil for a view that isn't such a one.
func groupedRows(p *plan.Plan) *groupedPlan {
	g := p.GroupRows()
	if g == nil {
		return nil
	}
	return &groupedPlan{g, &p.Stages[len(p.Stages)-1].Ops[g.Op]}
}

// prefix is what the keys of groups begin with in the operators' state.
func (g *groupedPlan) prefix() []byte { return []byte{byte(g.Op)} }

// contradicts reports whether no row can have the values in the first of the columns. The stored key omits a column that derives from another one, such
// as window_end, so a read by key has to check it here.
func (g *groupedPlan) contradicts(columns []int, values []record.Value) bool {
	for i, given := range values {
		derived := g.Cols[columns[i]]
		if derived.Col >= len(g.Key) {
			continue
		}
		from := slices.Index(columns[:len(values)], g.Key[derived.Col])
		if from < 0 || from == i {
			continue
		}
		want := values[from]
		if derived.Shift != 0 && !want.Null {
			at, err := number.AddInterval(want.Int, record.Interval{Micros: derived.Shift}, 1)
			want.Int, want.Null = at, err != nil
		}
		var a, b [16]byte
		if !bytes.Equal(record.AppendOrderedValue(a[:0], want), record.AppendOrderedValue(b[:0], given)) {
			return true
		}
	}
	return false
}

// groupedReader reads rows from the entries of groups. Not safe for concurrent use.
type groupedReader struct {
	plan   *groupedPlan
	groups *aggregate.GroupRows
	view   record.Delta
}

func (g *groupedPlan) reader(schema record.Schema) (*groupedReader, error) {
	groups, err := aggregate.NewGroupRows(g.Op, g.op)
	if err != nil {
		return nil, err
	}
	r := &groupedReader{plan: g, groups: groups}
	for _, f := range schema {
		r.view.Cols = append(r.view.Cols, record.NewColumn(f.Type, 1))
	}
	return r, nil
}

// group implements stateRows.
func (r *groupedReader) group(key []byte) ([]byte, error) { return key, nil }

// each implements stateRows.
func (r *groupedReader) each(group, stored []byte, fn func(key []byte, d *record.Delta, i int) error) error {
	r.groups.Reset()
	if err := r.groups.Add(group, stored); err != nil {
		return err
	}
	d := r.rows()
	if d.N == 0 {
		return nil
	}
	return fn(group, d, 0)
}

// rows returns the view's rows of the groups that were added.
func (r *groupedReader) rows() *record.Delta {
	d := r.groups.Rows()
	r.view.N = d.N
	for i, c := range r.plan.Cols {
		if c.Shift == 0 {
			r.view.Cols[i] = d.Cols[c.Col]
		} else {
			shift(&r.view.Cols[i], &d.Cols[c.Col], c.Shift)
		}
	}
	return &r.view
}

// shift sets out to the times of another column, later by so many microseconds.
func shift(out, from *record.Column, micros int64) {
	out.Reset()
	for i := range from.N {
		at, err := int64(0), error(nil)
		if !from.Null(i) {
			at, err = number.AddInterval(from.Ints[i], record.Interval{Micros: micros}, 1)
		}
		if from.Null(i) || err != nil { // as the view's own expression gives it
			out.AppendNull()
		} else {
			out.AppendInt(at)
		}
	}
}

// one implements stateRows.
func (r *groupedReader) one(key, stored []byte, d *record.Delta) error {
	return r.each(key, stored, func(_ []byte, row *record.Delta, i int) error {
		d.AppendRow(row, i, 1)
		return nil
	})
}
