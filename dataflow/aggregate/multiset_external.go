package aggregate

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// maxExternalBlock bounds a block of externalValues.run, in bytes, unless one value is larger.
const maxExternalBlock = 64 << 10

// externalValues replaces the changes and the index of a multiset for one large group of an ad hoc query.
type externalValues struct {
	sorter     *sorting.KeySorter // a key is a value and the number of a filter
	run        operator.SpillRun  // lists of the sorted values
	link       *operator.Link
	blockBytes int
}

// NewExternal builds the final phase of an aggregate that receives a single group, and sorts that group's values on disk. It requires Env.Spill.
func NewExternal(b *operator.Builder) (operator.Operator, error) {
	a, err := New(b)
	if err != nil || a.whole {
		return a, err
	}
	for _, m := range a.sets {
		if a.listsValues(m) { // the result is as large as the values, so they must count against the memory limit
			continue
		}
		limit := b.Env.SpillAfter / int64(len(a.sets))
		m.external = &externalValues{sorter: sorting.NewKeySorter(b, limit), link: b.Out, blockBytes: int(min(limit/16, maxExternalBlock))}
		if m.external.run, err = b.Env.Spill.NewRun(); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// listsValues reports whether the result of an aggregate contains all values of a set.
func (a *Operator) listsValues(m *multiset) bool {
	return slices.ContainsFunc(a.accs, func(acc accumulator) bool {
		v, ok := acc.(*valueAgg)
		return ok && v.set == m && isOrdered(v.agg.Func) && v.agg.Func != plan.AggFirst && v.agg.Func != plan.AggLast
	})
}

func (a *Operator) closeExternal() error {
	for _, m := range a.sets {
		if m.external != nil {
			if err := m.external.run.Close(); err != nil {
				return err
			}
		}
	}
	return nil
}

// mergeExternal adds the list of a partial aggregate.
func (m *multiset) mergeExternal(list []byte, weight int64) error {
	return m.eachListed(list, func(value []byte, counts []int64) error {
		for f, n := range counts {
			if n == 0 {
				continue
			}
			m.key = binary.AppendUvarint(m.key[:0], uint64(f))
			if err := m.external.sorter.Add(rowtree.Key{Order: value, Row: m.key}, n*weight); err != nil {
				return err
			}
		}
		return nil
	})
}

// applyExternal is apply for the only group. It collects the sorted values in lists of one block each.
func (m *multiset) applyExternal(s int) error {
	var list, value []byte
	counts := make([]int64, len(m.filters))
	err := m.external.sorter.Drain(func(k rowtree.Key, n int64) (err error) {
		if !bytes.Equal(k.Order, value) && !allZero(counts) {
			if list = appendListed(list, value, counts); len(list) >= m.external.blockBytes {
				err, list = m.applyBlock(s, list), list[:0]
			}
			clear(counts)
		}
		f, _ := binary.Uvarint(k.Row)
		value, counts[f] = append(value[:0], k.Order...), n
		return err
	})
	if err != nil || allZero(counts) {
		return err
	}
	return m.applyBlock(s, appendListed(list, value, counts))
}

// applyBlock counts the values of a list, passes them to the aggregates of distinct values, and stores them for the others.
func (m *multiset) applyBlock(s int, list []byte) error {
	for f := range m.filters {
		_, err := m.eachInList(list, f, func(_ []byte, n int64) (bool, error) {
			m.totalsOf(s)[f] += n
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	for _, c := range m.consumers {
		c.begin()
		if _, err := m.eachInList(list, c.filter, func(value []byte, _ int64) (bool, error) { return true, c.flip(value, true) }); err != nil {
			return err
		}
		if err := c.end(s); err != nil {
			return err
		}
	}
	if m.counted {
		return nil
	}
	return m.external.run.Append(list)
}

// eachExternal is each for the only group.
func (m *multiset) eachExternal(f int, fn func(value []byte, n int64) (bool, error)) error {
	for m.external.run.SeekTo(0); ; {
		list, err := m.external.run.Next()
		if err != nil || list == nil {
			return err
		}
		if more, err := m.eachInList(list, f, fn); err != nil || !more {
			return err
		}
		if err := m.external.link.Reserve(0); err != nil {
			return err
		}
	}
}

// splitRowBytes is about the size of the lists in one row of a partial aggregate. An ad hoc query can spill only between rows.
const splitRowBytes = 2 << 10

// sizePieces sets the size of the lists in the row of a.buf whose keys have been appended. Each row repeats the keys, so long keys get long lists.
func (a *Operator) sizePieces() {
	size := max(splitRowBytes, batch.VarlenBytes(&record.Delta{Cols: a.buf.Cols[:len(a.keys)]}, a.buf.N, nil))
	for _, m := range a.sets {
		m.pieceBytes = size/len(a.sets) + 1
	}
}
