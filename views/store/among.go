package store

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// Among hands the rows over whose first columns in the index have one of some values, which are their ordered encodings, all of as many columns. It ends
// the read. The rows must be stored by their key.
func (a *AsOf) Among(values [][]byte, columns, atOnce int, fn func(*record.Delta) error) error {
	if a.done != nil {
		defer a.done()
	}
	x, c := a.index.x, a.o.Codec
	wanted := slices.Clone(values)
	slices.SortFunc(wanted, bytes.Compare)
	wanted = slices.CompactFunc(wanted, bytes.Equal)
	var key []byte
	undo, err := c.undo(a.later, func(_ []byte, d *record.Delta, i int) bool {
		key = key[:0]
		for _, col := range x.Columns[:columns] {
			key = record.AppendOrdered(key, &d.Cols[col], i)
		}
		_, found := slices.BinarySearchFunc(wanted, key, bytes.Compare)
		return found
	})
	if err != nil {
		return err
	}
	it, err := a.from.Iter(storage.PrefixRange(x.table.prefix))
	if err != nil {
		return err
	}
	out := c.newRows()
	hand := func() error {
		d := *out
		d.Weights = simpleWeights(&d)
		defer out.Reset()
		return fn(&d)
	}
	err = a.eachAmong(it, wanted, undo, out, atOnce, hand)
	if cerr := it.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	// Those that aren't stored any more, or differently, are as they were.
	for i := range undo.old.N {
		if key = c.appendKey(key[:0], undo.old, i); undo.rows[string(key)] == int64(i) {
			out.AppendRow(undo.old, i, 1)
		}
	}
	if out.N == 0 {
		return nil
	}
	return hand()
}

// eachAmong seeks only if the iterator is before the next value. Most values of a join are in other partitions, and cost no seek then.
func (a *AsOf) eachAmong(it *storage.Iter, wanted [][]byte, undo *undo, out *record.Delta, atOnce int, hand func() error) error {
	inState, err := a.o.Codec.reader()
	if err != nil {
		return err
	}
	by, decode := &entries{rows: a.o.rowsPrefix(), from: a.from, inState: inState}, a.o.Codec.decode
	if inState != nil {
		decode = inState.one
	}
	skip := len(a.index.x.table.prefix)
	from := bytes.Clone(a.index.x.table.prefix)
	for i, v := range wanted {
		from = append(from[:skip], v...)
		ok := i > 0 && it.Valid()
		if i == 0 || ok && bytes.Compare(it.Key(), from) < 0 {
			ok = it.SeekGE(from)
		}
		for ; ok && bytes.HasPrefix(it.Key(), from); ok = it.Next() {
			key, value, err := by.row(it.Key()[skip:], it.Value())
			if err := cmp.Or(it.Error(), err); err != nil {
				return err
			}
			if _, changed := undo.rows[string(key)]; changed {
				continue
			}
			if err := decode(key, value, out); err != nil {
				return err
			}
			if out.N >= atOnce {
				if err := hand(); err != nil {
					return err
				}
			}
		}
		if err := it.Error(); err != nil {
			return err
		}
	}
	return nil
}
