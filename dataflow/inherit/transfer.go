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

// stepBytes is about how much of the old state one step of a transfer reads.
const stepBytes = 128 << 10

// Predecessor is the old view in one partition, at the tick of the transfer.
type Predecessor interface {
	// ScanState is opstate.State.Scan for a stage of the old plan.
	ScanState(stage int, lo, hi []byte, fn func(key, value []byte) (bool, error)) error
	// OpenRows starts a scan of the rows.
	OpenRows() (Rows, error)
}

// Rows is a scan of the old view's rows.
type Rows interface {
	// Next returns some rows, or nil at the end. For an append-only view it also returns the tick at which each row appeared.
	Next() (rows *record.Delta, ticks []int64, err error)
	Close() error
}

// Transfer gives one stage in one partition its state. The caller calls CopyState until it is done, builds the stage's fragment with Configure,
// and calls Emit until it is done. After the input of the backfill, it calls Emit until it is done again. A Transfer is not safe for
// concurrent use, and must be closed.
type Transfer struct {
	Selection *Selection // must be set with Stage.Recomputes
	At        Position   // must be set for a wider copy
	Expected  Expected   // is complete when the state has been copied
	// LookedUp must be set with Feed.LooksUp. It reports whether the join has the matches of some rows. If not, the next Emit offers them again.
	LookedUp func(leaf int, rows *record.Delta) (bool, error)

	steps Stage
	ops   []plan.Op
	old   *plan.Plan
	from  Predecessor

	copied int    // operators of steps.Kept
	next   []byte // the key of the old state at which the copy continues; nil before an operator's first step

	emitted int  // of the operators that Emit visits
	late    bool // Emit has been done once
	replay  *aggregate.Replay
	rows    Rows
	mapper  *mapper
	wanted  picker        // of the old rows; nil: all
	waiting *record.Delta // for LookedUp
}

// NewTransfer returns the transfer for the operators of a stage.
func NewTransfer(steps Stage, ops []plan.Op, old *plan.Plan, from Predecessor) *Transfer {
	return &Transfer{Expected: Expected{}, steps: steps, ops: ops, old: old, from: from}
}

// Configure makes a fragment leave the operators alone that have their state already. It applies until the end of the backfill.
func (s *Stage) Configure(env *operator.Env) {
	if s.Recomputes {
		return
	}
	env.Filling = map[int][]int{}
	for _, k := range s.Kept {
		if env.Filling[k.Op] = k.Fill; k.Fill == nil {
			env.Suspended = append(env.Suspended, k.Op)
		}
	}
	for _, f := range s.Feeds {
		if len(f.NullKeys) > 0 {
			env.Filters = append(env.Filters, operator.InputFilter{Op: f.Op, Pick: withNullKey(f.NullKeys)})
		} else {
			env.Suspended = append(env.Suspended, f.Op)
		}
	}
}

// CopyState copies a bounded part of the old state, and reports whether all of it has been copied.
func (t *Transfer) CopyState(to opstate.State) (done bool, err error) {
	if t.copied == len(t.steps.Kept) {
		return true, nil
	}
	k := &t.steps.Kept[t.copied]
	c, err := t.newCopier(k, to)
	if err != nil {
		return false, err
	}
	prefix := []byte{byte(k.FromOp)}
	if t.next == nil {
		t.next = prefix
	}
	scan := func(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
		return t.from.ScanState(k.FromStage, lo, hi, fn)
	}
	if c == nil {
		t.next = nil
	} else if t.next, err = scanStep(scan, t.next, opstate.PrefixEnd(prefix), c.copy); err == nil {
		err = c.flush()
	}
	if t.next == nil {
		t.copied++
	}
	return false, err
}

// newCopier returns nil if nothing of an operator's state is needed.
func (t *Transfer) newCopier(k *Kept, to opstate.State) (entryCopier, error) {
	switch {
	case t.steps.Recomputes:
		return t.newOthersCopier(k, to)
	case k.Share != nil:
		return t.newShareCopier(k, to)
	}
	return t.newConverter(k, to)
}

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

// Emit passes a bounded part of the rows that come from the old view to the fragment, whose tick the caller then ends. Rows of the new view itself
// are returned instead, and are valid until the next call.
func (t *Transfer) Emit(f *dataflow.Fragment, state opstate.State) (output *record.Delta, done bool, err error) {
	var rows *record.Delta
	to := -1
	switch kept, feeds := t.steps.Kept, t.steps.Feeds; {
	case t.emitted < len(kept):
		if to = kept[t.emitted].Op; kept[t.emitted].Replay {
			rows, err = t.nextGroups(to, state)
		}
	case t.emitted < len(kept)+len(feeds):
		feed := &feeds[t.emitted-len(kept)]
		if to, rows, t.waiting = feed.Op, t.waiting, nil; rows == nil && feed.Late == t.late {
			rows, err = t.nextRows(feed.Rows, feed.Stored, state)
		}
		if err == nil && rows != nil && len(feed.NullKeys) > 0 {
			rows = withoutNullKey(rows, feed.NullKeys)
		}
		if err == nil && rows != nil && feed.LooksUp {
			if ok, err := t.LookedUp(to, rows); !ok {
				t.waiting = rows
				return nil, false, err
			}
		}
	case t.emitted == len(kept)+len(feeds) && t.steps.Output != nil && !t.late:
		rows, err = t.nextRows(*t.steps.Output, nil, state)
	default:
		t.emitted, t.late = len(kept), true
		return nil, true, nil
	}
	switch {
	case err != nil:
		return nil, false, err
	case rows == nil:
		t.emitted++
		return nil, false, t.Close()
	case to < 0:
		return rows, false, nil
	}
	return nil, false, f.Inject(to, rows)
}

func (t *Transfer) nextGroups(op int, state opstate.State) (_ *record.Delta, err error) {
	if t.replay == nil {
		if t.replay, err = aggregate.NewReplay(op, grouping(&t.ops[op])); err != nil {
			return nil, err
		}
	}
	return t.replay.Next(state)
}

// openRows starts a scan of the old view's rows, or of a stored input if that is not nil.
func (t *Transfer) openRows(m Mapping, stored *StoredInput, state opstate.State) (err error) {
	schema := t.old.Output
	if stored != nil {
		if t.rows, schema, err = t.openStored(stored); stored.Share != nil {
			t.wanted = t.At.picker(stored.Share)
		}
	} else if t.wanted, err = t.pickRows(state); err == nil {
		t.rows, err = t.from.OpenRows()
	}
	if err == nil {
		t.mapper, err = newMapper(schema, m)
	}
	return err
}

func (t *Transfer) nextRows(m Mapping, stored *StoredInput, state opstate.State) (*record.Delta, error) {
	if t.rows == nil {
		if err := t.openRows(m, stored, state); err != nil {
			return nil, err
		}
	}
	rows, ticks, err := t.rows.Next()
	if rows == nil || err != nil {
		return nil, err
	}
	if t.wanted == nil || rows.N == 0 {
		return t.mapper.apply(rows, ticks)
	}
	picked, err := t.wanted(rows)
	if err != nil {
		return nil, err
	}
	indexes, kept := indexesOf(picked), []int64(nil)
	for i := 0; i < len(indexes) && len(ticks) > 0; i++ {
		kept = append(kept, ticks[indexes[i]])
	}
	return t.mapper.apply(rows.Gathered(indexes), kept)
}

// pickRows returns the picker for the old rows, or nil if all are wanted.
func (t *Transfer) pickRows(state opstate.State) (picker, error) {
	switch {
	case t.steps.Open != nil:
		return t.steps.Open.pickForgotten(t.ops, state)
	case t.steps.Recomputes:
		c, err := t.Selection.newChooser(t.Selection.Rows)
		return c.others, err
	case t.steps.Share != nil:
		return t.At.picker(t.steps.Share), nil
	}
	return nil, nil
}

// Close ends the scan that is in progress, if any.
func (t *Transfer) Close() (err error) {
	if t.rows != nil {
		err = t.rows.Close()
	}
	t.replay, t.rows, t.mapper, t.wanted = nil, nil, nil, nil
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
