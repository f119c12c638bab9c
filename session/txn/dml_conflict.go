package txn

import (
	"bytes"
	"context"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// conflicts holds the existing rows that conflict with those of an INSERT, under the constraints that ON CONFLICT names.
type conflicts struct {
	c       *changeStatement
	rows    *record.Delta
	keys    [][]byte
	byKey   *reading.KeyedRows
	others  *record.Delta    // rows found through UNIQUE constraints
	byFact  map[factOf]int   // their positions in others
	written map[string]bool  // keys of rows that the statement has written so far; nil if no key can occur twice
	taken   map[factOf]bool  // the unique values of those rows
	facts   []map[int]string // the unique values of each input row, by fact
}

// findConflicts looks up the conflicting rows.
func (c *changeStatement) findConflicts(ctx context.Context, snap *reading.Snapshot, rows *record.Delta, keys [][]byte) (*conflicts, error) {
	f := &conflicts{c: c, rows: rows, keys: keys}
	if c.ch.Conflict != nil || !ascending(keys) {
		f.written = make(map[string]bool, rows.N)
	}
	var err error
	if f.byKey, err = c.existing(ctx, snap, rows, keys, c.ch.Conflict != nil); err != nil || c.rules == nil || len(c.ch.Arbiters.Uniques) == 0 {
		return f, err
	}
	f.others, f.byFact, f.taken, f.facts = record.NewDelta(c.ch.Table.Columns, 0), map[factOf]int{}, map[factOf]bool{}, make([]map[int]string, rows.N)
	changes := writtenBy(snap)
	if changes == nil {
		changes = &changeSet{}
	}
	k, err := c.wr.newChecker(snap, changes, c.rules)
	if err != nil {
		return nil, err
	}
	for _, at := range c.ch.Arbiters.Uniques {
		u := c.rules.uniques[at]
		values := map[string]bool{}
		for i := range rows.N {
			value := c.rules.valueOf(u.fact, rows, i)
			if !c.rules.counts(u.fact, value, u.NullsEqual) {
				continue
			}
			if f.facts[i] == nil {
				f.facts[i] = map[int]string{}
			}
			f.facts[i][u.fact], values[value] = value, true
		}
		err := k.holders(ctx, c.rules, u.fact, values, func(value string, d *record.Delta, i int) error {
			f.byFact[factOf{u.fact, value}] = f.others.N
			f.others.AppendRow(d, i, 1)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return f, nil
}

// ascending reports whether the keys increase by length and then by bytes, as those of consecutive numbers do. They are then distinct.
func ascending(keys [][]byte) bool {
	for i := 1; i < len(keys); i++ {
		if a, b := keys[i-1], keys[i]; len(a) > len(b) || len(a) == len(b) && bytes.Compare(a, b) >= 0 {
			return false
		}
	}
	return true
}

// of returns the existing row that row i conflicts with, or nil.
func (f *conflicts) of(i int) (*record.Delta, int) {
	if at, there := f.byKey.At[string(f.keys[i])]; there && f.c.ch.Arbiters.Key {
		return f.byKey.Rows, at
	}
	if f.facts != nil {
		for fact, value := range f.facts[i] {
			if at, there := f.byFact[factOf{fact, value}]; there {
				return f.others, at
			}
		}
	}
	return nil, 0
}

// again reports whether row i conflicts with a row that the same statement has written.
func (f *conflicts) again(i int, was *record.Delta, at int) bool {
	if f.c.ch.Arbiters.Key && f.written[string(f.keys[i])] || f.c.ch.OnConflict == syntax.ConflictUpdate && was != nil && f.written[string(f.c.keyOf(was, at))] {
		return true
	}
	if f.facts != nil {
		for fact, value := range f.facts[i] {
			if f.taken[factOf{fact, value}] {
				return true
			}
		}
	}
	return false
}

// exists reports whether row i's key is taken.
func (f *conflicts) exists(i int) bool {
	_, there := f.byKey.At[string(f.keys[i])]
	return there || f.written[string(f.keys[i])]
}

// write records that the statement writes row at of d under key.
func (f *conflicts) write(key []byte, d *record.Delta, at int) {
	if f.written != nil {
		f.written[string(key)] = true
	}
	if f.facts != nil {
		for _, u := range f.c.ch.Arbiters.Uniques {
			fact := f.c.rules.uniques[u].fact
			f.taken[factOf{fact, f.c.rules.valueOf(fact, d, at)}] = true
		}
	}
}
