package inherit

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/dense"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// rowPredicate reports for each row whether it is wanted. The result is valid until the next call.
type rowPredicate func(*record.Delta) ([]bool, error)

// entryFilter divides the state entries of an operator by their keys. It collects many entries, because conditions are evaluated by column.
type entryFilter struct {
	layout  opstate.Layout
	in      record.Schema
	keys    *record.Delta // of the entries
	row     *record.Delta // scratch for a held row
	entries []entry
}

// entry is an entry of an operator's state. Its keys are the rows from first up to end of entryFilter.keys.
type entry struct {
	opstate.Space
	key, value []byte
	first, end int
	bare       bool          // nothing follows the encoding of its key
	block      *record.Delta // of HeldBlocks
}

func newEntryFilter(ops []plan.Op, at int) (*entryFilter, error) {
	layout, in, ok := layoutOf(ops, at)
	if !ok {
		return nil, operator.Defect("the state of operator %d (%s) is not divided by keys", at, ops[at].Kind)
	}
	var keys record.Schema
	for _, c := range layout.Keys[0] {
		keys = append(keys, in[c])
	}
	return &entryFilter{layout: layout, in: in, keys: record.NewDelta(keys, 0), row: record.NewDelta(in, 1)}, nil
}

// add collects a copy of an entry.
func (s *entryFilter) add(key, value []byte) (err error) {
	e, known := entry{key: bytes.Clone(key), value: bytes.Clone(value), first: s.keys.N}, false
	if len(key) > 1 {
		e.Space, known = s.layout.Spaces[key[1]]
	}
	switch {
	case !known && s.layout.Direct:
		e.Content = opstate.Keyed
		e.bare, err = s.addKey(key[1:], e.Space)
	case !known || len(key) < 2+e.Skip:
		err = opstate.Corrupted("operator %d has an entry of an unknown kind", key[0])
	case e.Content == opstate.Keyed, e.Content == opstate.AsideKey:
		e.bare, err = s.addKey(key[2+e.Skip:], e.Space)
	case e.Content == opstate.KeyLists, e.Content == opstate.RowKeyLists:
		err = s.addList(value, e.Space)
	case e.Content == opstate.HeldRows:
		s.row.Reset()
		if err = timeindex.DecodeRow(key, value, s.row, batch.AllColumns(len(s.in))); err == nil {
			s.addRows(s.row)
		}
	case e.Content == opstate.HeldBlocks:
		if e.block, err = record.UnmarshalDelta(e.value, s.in); err == nil {
			s.addRows(e.block)
		}
	}
	e.end = s.keys.N
	s.entries = append(s.entries, e)
	return err
}

func (s *entryFilter) addKey(encoded []byte, space opstate.Space) (bare bool, err error) {
	decode := record.DecodeOrdered
	if space.Dense {
		decode = dense.DecodeKey
	}
	for c := 0; c < len(s.keys.Cols) && err == nil; c++ {
		encoded, err = decode(encoded, &s.keys.Cols[c])
	}
	s.keys.N++
	return len(encoded) == 0, err
}

func (s *entryFilter) addList(list []byte, space opstate.Space) (err error) {
	for len(list) > 0 && err == nil {
		key, rest, ok := opstate.ReadBytes(list)
		switch list = rest; {
		case !ok:
			return opstate.Corrupted("a list of keys cannot be decoded")
		case space.Content == opstate.KeyLists:
			_, err = s.addKey(key, space)
		default:
			err = record.DecodeRow(key, s.keys, batch.AllColumns(len(s.keys.Cols)))
			s.keys.N++
		}
	}
	return err
}

func (s *entryFilter) addRows(rows *record.Delta) {
	for k, c := range s.layout.Keys[0] {
		s.keys.Cols[k].AppendAll(&rows.Cols[c])
	}
	s.keys.N += rows.N
}

// drain passes each collected entry to fn, and reports whether any of its keys is wanted. If only some are, it has lost the others.
func (s *entryFilter) drain(wanted rowPredicate, fn func(e *entry, wanted bool) error) (err error) {
	var picked []bool
	if s.keys.N > 0 {
		picked, err = wanted(s.keys)
	}
	for i := 0; i < len(s.entries) && err == nil; i++ {
		e := &s.entries[i]
		rows := indexesOf(picked[e.first:e.end])
		if len(rows) > 0 && len(rows) < e.end-e.first {
			e.reduceTo(rows)
		}
		err = fn(e, len(rows) > 0)
	}
	s.keys.Reset()
	s.entries = s.entries[:0]
	return err
}

// reduceTo keeps some elements of a list, or some rows of a block.
func (e *entry) reduceTo(rows []int32) {
	if e.block != nil {
		e.value = record.MarshalDelta(nil, e.block.Gathered(rows))
		return
	}
	list := e.value
	e.value = nil
	for i := int32(0); len(rows) > 0; i++ {
		var key []byte
		if key, list, _ = opstate.ReadBytes(list); i == rows[0] { // addList has checked it
			e.value, rows = opstate.AppendBytes(e.value, key), rows[1:]
		}
	}
}

func indexesOf(picked []bool) (rows []int32) {
	for i, is := range picked {
		if is {
			rows = append(rows, int32(i))
		}
	}
	return rows
}

// scanStep passes about stepBytes of the entries from a key up to hi to fn. It returns the key at which to continue, or nil at the end.
func scanStep(scan func(lo, hi []byte, fn func(key, value []byte) (bool, error)) error, from, hi []byte, fn func(key, value []byte) error) (next []byte, err error) {
	size := 0
	err = scan(from, hi, func(key, value []byte) (bool, error) {
		if size >= stepBytes {
			next = bytes.Clone(key)
			return false, nil
		}
		size += len(key) + len(value) + 16
		return true, fn(key, value)
	})
	return next, err
}
