package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/dense"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A *patch* is a second view with the same plan that has only the selected keys. At one tick, the running view replaces its state and its rows of
// these keys with those of the patch.

// Patch replaces the selected entries of a stage's state with those of the patch. The operators must be built again afterwards.
func (s *Selection) Patch(p *plan.Plan, stage int, state opstate.State, patch Predecessor) error {
	ops := p.Stages[stage].Ops
	for _, o := range s.Operators {
		if o.Stage != stage {
			continue
		}
		entries, err := newEntryFilter(ops, o.Op)
		if err != nil {
			return err
		}
		if err := s.deleteSelected(o, entries, state); err != nil {
			return err
		}
		prefix := []byte{byte(o.Op)}
		err = patch.ScanState(stage, prefix, opstate.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
			if ops[o.Op].Kind == plan.OpEmitFinal && len(key) == 2 { // its watermark
				return true, nil
			}
			return true, state.Set(key, value)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteSelected also deletes the watermark of an EmitFinal. That then releases the rows which the patch holds only because its own is lower.
func (s *Selection) deleteSelected(o Selected, entries *entryFilter, state opstate.State) error {
	c, err := s.newRowSelector(o.Values)
	if err != nil {
		return err
	}
	var prefixes [][]byte
	var known, knownDense []byte
	for _, v := range s.fixedValues(o.Values, batch.AllColumns(len(entries.keys.Cols))) {
		known, knownDense = record.AppendOrderedValue(known, v), dense.AppendKeyValue(knownDense, v)
	}
	if entries.layout.Direct {
		prefixes = [][]byte{append([]byte{byte(o.Op)}, known...)}
	}
	for first, space := range entries.layout.Spaces {
		switch prefix := []byte{byte(o.Op), first}; {
		case space.Content != opstate.Keyed || space.Skip > 0:
			prefixes = append(prefixes, prefix)
		case space.Dense:
			prefixes = append(prefixes, append(prefix, knownDense...))
		default:
			prefixes = append(prefixes, append(prefix, known...))
		}
	}
	remove := func(e *entry, selected bool) error {
		if selected || e.Content == opstate.Shared {
			return state.Delete(e.key)
		}
		return nil
	}
	for _, prefix := range prefixes {
		for from := prefix; from != nil && err == nil; {
			if from, err = scanStep(state.Scan, from, opstate.PrefixEnd(prefix), entries.add); err == nil {
				err = entries.drain(c.selected, remove)
			}
		}
	}
	return err
}

// fixedValues returns the first columns of a key, as far as they are the same for all selected keys.
func (s *Selection) fixedValues(values []plan.Expr, key []int) (fixed []record.Value) {
	for _, col := range key {
		at := slices.IndexFunc(values, func(e plan.Expr) bool { return e.Kind == plan.ExprCol && e.Col == col })
		if at < 0 || s.Where == nil || len(s.Hashes) > 0 {
			break
		}
		v, ok := onlyValue(s.Where, at)
		if !ok {
			break
		}
		fixed = append(fixed, v)
	}
	return fixed
}

// FixedKey returns the values that all selected rows have in the first of some output columns.
func (s *Selection) FixedKey(columns []int) []record.Value { return s.fixedValues(s.Rows, columns) }

// Difference collects the output of the tick at which a view is patched. It is not safe for concurrent use.
type Difference struct {
	rows  *rowSelector
	sum   *batch.Consolidator
	total *record.Delta
}

// NewDifference returns an empty difference.
func (s *Selection) NewDifference(p *plan.Plan) (*Difference, error) {
	c, err := s.newRowSelector(s.Rows)
	return &Difference{rows: c, sum: batch.NewConsolidator(p.Output, true), total: record.NewDelta(p.Output, 0)}, err
}

// Add adds rows.
func (d *Difference) Add(rows *record.Delta) error { return d.sum.Add(rows) }

// AddOthers adds the rows that are not selected.
func (d *Difference) AddOthers(rows *record.Delta) error { return d.addSome(rows, d.rows.others, 1) }

// Retract subtracts the rows that are selected.
func (d *Difference) Retract(rows *record.Delta) error { return d.addSome(rows, d.rows.selected, -1) }

func (d *Difference) addSome(rows *record.Delta, wanted rowPredicate, sign int64) error {
	if rows.N == 0 {
		return nil
	}
	picked, err := wanted(rows)
	if err != nil {
		return err
	}
	some := rows.Gathered(indexesOf(picked))
	weights := make([]int64, some.N)
	for i := range weights {
		weights[i] = sign * some.Weight(i)
	}
	some.Weights = weights
	return d.sum.Add(some)
}

// Total returns the net change. The Difference must not be used afterwards.
func (d *Difference) Total() *record.Delta {
	d.total.Weights = []int64{}
	for lo := 0; lo < d.sum.Len(); {
		lo = d.sum.AppendRows(d.total, lo, d.sum.Len())
	}
	return d.total
}
