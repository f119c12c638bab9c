package multijoin

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/dense"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// input stores the rows of one input of the join, and finds them by each of its keys.
type input struct {
	schema  record.Schema
	columns []int // all
	indexes []index
	heap    *heap // nil if there is one index, which then has the rows themselves

	out      *operator.Link
	reserved int64 // for buffers, in this tick

	pending *batch.Consolidator
	key     []byte
}

// index has a list for each value of a key.
type index struct {
	lists
	columns []int
	table   *batch.GroupTable
	slots   batch.SlotOrder
	warmer  warmer
}

func newInput(b *operator.Builder, number int) *input {
	schema, keys := b.Inputs[number].Schema, b.Op.MultiJoin.KeysOf(number)
	in := &input{schema: schema, columns: batch.AllColumns(len(schema)), out: b.Out, pending: batch.NewConsolidator(schema, true)}
	prefix := []byte{b.Index, byte(1 + number)}
	if len(keys) > 1 {
		in.heap = &heap{state: b.Env.State, prefix: prefix, sizeKey: []byte{b.Index, 0, byte(number)}, reserve: in.reserve}
	}
	for k, columns := range keys {
		if in.heap != nil {
			prefix = []byte{b.Index, byte(128 + number), byte(k)}
		}
		var key record.Schema
		for _, c := range columns {
			key = append(key, schema[c])
		}
		in.indexes = append(in.indexes, index{lists: lists{state: b.Env.State, prefix: prefix, reserve: in.reserve}, columns: columns, table: batch.NewGroupTable(key, false)})
	}
	return in
}

// reserve accounts for the largest buffer of the tick, and lets the tick be canceled.
func (in *input) reserve(size int64) error {
	more := max(size-in.reserved, 0)
	in.reserved += more
	return in.out.Reserve(more)
}

func (in *input) indexOn(columns []int) *index {
	return &in.indexes[slices.IndexFunc(in.indexes, func(x index) bool { return slices.Equal(x.columns, columns) })]
}

// eachKey selects the list of each distinct value of some columns, and calls fn with the rows that have it.
func (x *index) eachKey(rows *record.Delta, columns []int, fn func(rows []int32, null bool) error) error {
	defer x.table.Reset()
	defer x.slots.Reset()
	if err := x.slots.Assign(x.table, rows, columns); err != nil {
		return err
	}
	x.slots.Sort(x.table.Len())
	for slot := range x.table.Len() {
		if slot%warmKeys == 0 {
			x.warmer.warm(x.state, x.table.Len()-slot, func(dst []byte, i int) []byte {
				if dst = append(dst, x.prefix...); len(x.slots.Rows(slot+i)) == 0 {
					return dst
				}
				return appendKey(dst, rows, columns, int(x.slots.Rows(slot + i)[0]))
			})
		}
		same := x.slots.Rows(slot)
		if len(same) == 0 {
			continue
		}
		x.selectKey(rows, columns, int(same[0]))
		if err := fn(same, slices.ContainsFunc(columns, func(c int) bool { return rows.Cols[c].Null(int(same[0])) })); err != nil {
			return err
		}
	}
	return nil
}

// takeChanges returns the net change of the tick.
func (in *input) takeChanges() *record.Delta {
	changes := record.NewDelta(in.schema, in.pending.Len())
	changes.Weights = make([]int64, 0, in.pending.Len())
	for slot := 0; slot < in.pending.Len(); {
		slot = in.pending.AppendRows(changes, slot, in.pending.Len())
	}
	in.pending.Reset()
	return changes
}

// store applies changes. It calls emptied for each key of the first index that has lost its last row (1) or gained its first one (-1), with a
// change that has the key.
func (in *input) store(changes *record.Delta, emptied func(row int32, weight int64)) error {
	size := changes.Bytes()
	if err := in.out.Reserve(size + itemBytes*int64(changes.N)); err != nil {
		return err
	}
	items, encoded := make([]item, changes.N), make([]byte, 0, size)
	for i := range items {
		at := len(encoded)
		encoded = dense.AppendRow(encoded, changes, in.columns, i)
		items[i] = item{encoded[at:], changes.Weight(i)}
	}
	var err error
	if in.heap != nil {
		err = in.heap.apply(items)
	}
	for k := 0; k < len(in.indexes) && err == nil; k++ {
		x := &in.indexes[k]
		err = x.eachKey(changes, x.columns, func(rows []int32, null bool) error {
			if null && in.heap != nil {
				return nil
			}
			before, after, err := x.add(items, rows)
			switch {
			case k > 0 || null:
			case before > 0 && after <= 0:
				emptied(rows[0], 1)
			case before <= 0 && after > 0:
				emptied(rows[0], -1)
			}
			return err
		})
	}
	return err
}

// find appends each row of the selected key of an index to rows, and then calls fn with its weight. It reports whether the key has rows.
func (in *input) find(x *index, rows *record.Delta, fn func(weight int64) error) (found bool, err error) {
	decode := func(it item) error {
		if err := dense.DecodeRow(it.data, rows, in.columns); err != nil {
			return err
		}
		if in.heap != nil { // a row with another key may have the same address
			if in.key = appendKey(in.key[:0], rows, x.columns, rows.N); !bytes.Equal(in.key, x.key[len(x.prefix):]) {
				for c := range rows.Cols {
					rows.Cols[c].Truncate(rows.N)
				}
				return nil
			}
		}
		rows.N++
		return fn(it.weight)
	}
	var total int64
	if in.heap != nil {
		total, err = in.heap.each(&x.lists, decode)
	} else {
		total, err = x.each(true, decode)
	}
	return total > 0, err
}

// endTick frees large buffers.
func (in *input) endTick() {
	if in.reserved = 0; in.heap != nil {
		in.heap.trim()
	}
	for k := range in.indexes {
		in.indexes[k].trim()
	}
}
