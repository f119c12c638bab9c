package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/dataflow/ttl"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// converter implements entryCopier for an operator of another plan.
type converter struct {
	to     opstate.State
	op     *plan.Op
	index  byte
	longer int64                 // the change of the operator's lifetime
	groups *aggregate.Conversion // nil if it is no grouping
	wanted *mapper               // for Kept.Groups
	key    []byte

	// for an operator that holds rows
	mapper  *mapper
	pending *record.Delta // old rows
	times   []int64
	held    timeindex.Rows
}

func (t *Transfer) newConverter(k *Kept, to opstate.State) (c *converter, err error) {
	stage := t.old.Stages[k.FromStage].Ops
	was, is := &stage[k.FromOp], &t.ops[k.Op]
	c = &converter{to: to, op: is, index: byte(k.Op), longer: lifetime(is) - lifetime(was)}
	switch {
	case grouping(is) != nil:
		c.groups, err = aggregate.NewConversion(grouping(was), grouping(is), k.Aggs)
		if k.Groups != nil && err == nil {
			c.wanted, err = newMapper(was.Schema[:len(grouping(was).Aggregate.Keys)], *k.Groups)
		}
	case k.Held != nil:
		schema := stage[was.Inputs[0]].Schema
		c.pending = record.NewDelta(schema, 0)
		c.held = timeindex.NewRows(&operator.Builder{Env: operator.Env{State: to}, Index: c.index, In: &operator.Link{Schema: t.ops[is.Inputs[0]].Schema}}, timeindex.SpaceHeld)
		c.mapper, err = newMapper(schema, Mapping{k.Held.Filter, append(slices.Clone(k.Held.Exprs), columnExpr(len(schema), record.BigInt))})
	}
	return c, err
}

// copy writes the new form of an old entry.
func (c *converter) copy(key, value []byte) error {
	if c.mapper != nil && len(key) > 1 && key[1] == timeindex.SpaceHeld {
		if err := timeindex.DecodeRow(key, value, c.pending, batch.AllColumns(len(c.pending.Cols))); err != nil {
			return err
		}
		c.times = append(c.times, timeindex.KeyTime(key))
		return nil
	}
	if key = key[1:]; c.wanted != nil {
		group, err := c.groups.Group(key)
		if err == nil {
			group, err = c.wanted.apply(group, nil)
		}
		if err != nil || group.N == 0 {
			return err
		}
	}
	if c.groups != nil {
		var keep bool
		var err error
		if key, value, keep, err = c.groups.Convert(key, value); err != nil || !keep {
			return err
		}
	}
	c.key = append(append(c.key[:0], c.index), key...)
	if c.longer != 0 {
		ttl.Reschedule(c.op, c.key[1:], c.longer)
	}
	return c.to.Set(c.key, value)
}

// flush converts and stores the held rows that copy has collected.
func (c *converter) flush() error {
	if len(c.times) == 0 {
		return nil
	}
	rows, err := c.mapper.apply(c.pending, c.times)
	for i := 0; err == nil && i < rows.N; i++ {
		err = c.held.Add(rows, i, rows.Cols[len(rows.Cols)-1].Ints[i])
	}
	return err
}

// mapper runs a Mapping.
type mapper struct {
	fragment *dataflow.Fragment
	in       record.Delta
}

func newMapper(from record.Schema, m Mapping) (*mapper, error) {
	from = append(slices.Clone(from), record.Field{Type: record.BigInt})
	ops := []plan.Op{{Kind: plan.OpInput, Input: &plan.Input{}, Schema: from}}
	if m.Filter != nil {
		ops = append(ops, plan.Op{Kind: plan.OpFilter, Inputs: []int{0}, Schema: from, Filter: &plan.Filter{Pred: *m.Filter}})
	}
	f, err := dataflow.New(append(ops, projection(len(ops)-1, m.Exprs)), operator.Env{Mode: dataflow.Live, AppendOnly: true})
	return &mapper{fragment: f}, err
}

// apply returns the new rows, which are valid until the next call. extra has the values of the additional column, or is empty.
func (m *mapper) apply(rows *record.Delta, extra []int64) (*record.Delta, error) {
	if len(extra) == 0 {
		extra = make([]int64, rows.N)
	}
	m.in.N, m.in.Weights = rows.N, rows.Weights
	m.in.Cols = append(append(m.in.Cols[:0], rows.Cols...), record.Column{Type: record.BigInt, N: rows.N, Ints: extra})
	if err := m.fragment.Push(0, &m.in); err != nil {
		return nil, err
	}
	return m.fragment.EndTick(0, operator.NoMarks)
}
