package store

import (
	"bytes"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// A snapshot has only stored rows, so a scan normally begins with a flush. Statements that alternate between changing a table and scanning a
// range of it would then cause a flush each. Such a scan instead copies the unstored rows of its range, and merges them with the snapshot.

// The copying between two flushes may cost about as much as a flush does besides its rows. The unit is the comparison of one key with a range.
const (
	copyBudget  = 1 << 16
	copyRowCost = 32
	copyBytes   = 16 // the bytes of a row that cost one more unit
)

// unstoredRows has the entries of a key range that differ from the store's.
type unstoredRows struct {
	values *record.Delta
	at     map[string]int64 // by key, the index in values; -1 for a deleted row
}

// UnstoredAsOf is AsOf for a scan of some keys of a table, whose rows need not be stored. It returns nil if the caller must flush and use AsOf.
func (p *Partition) UnstoredAsOf(tick ids.Tick, keys Keys) (*AsOf, error) {
	c, s := p.o.Codec, p.state
	if c.upserted == nil || !p.o.Last || s.copyCost > copyBudget {
		return nil, nil
	}
	rows := &unstoredRows{values: c.newRows(), at: map[string]int64{}}
	for key, value := range s.unstoredIn(keys.bounds(c.upserted)) {
		if s.copyCost += copyRowCost + len(value)/copyBytes; s.copyCost > copyBudget {
			return nil, nil
		}
		if err := rows.add(c, key[len(c.upserted):], value); err != nil {
			return nil, err
		}
	}
	a, err := p.AsOf(tick, nil)
	if err == nil {
		a.unstored = rows
	}
	return a, err
}

func (u *unstoredRows) add(c *Codec, key, value []byte) error {
	if value == nil {
		u.at[string(key)] = -1
		return nil
	}
	u.at[string(key)] = int64(u.values.N)
	return (&upsertedReader{codec: c}).one(key, value, u.values)
}

// addTo lets an undo replace the stored rows with these. A row that has changed after the undo's tick is already there, in its earlier form.
func (u *unstoredRows) addTo(to *undo) {
	if u == nil {
		return
	}
	for key, i := range u.at {
		if _, changed := to.rows[key]; changed {
			continue
		}
		if i >= 0 {
			i += int64(to.old.N)
		}
		to.rows[key] = i
	}
	to.old.AppendAll(u.values)
}

// unstoredIn yields the dirty entries with lo <= key < hi, in no order. The value of a deleted entry is nil.
func (s *stateTable) unstoredIn(lo, hi []byte) func(yield func(key, value []byte) bool) {
	return func(yield func(key, value []byte) bool) {
		for from := 0; from < len(s.dirty); from += spanEntries {
			if s.copyCost++; s.outside(from, lo, hi) {
				continue
			}
			s.copyCost += spanEntries
			for _, i := range s.dirty[from:min(from+spanEntries, len(s.dirty))] {
				key, value := s.young.key(i), []byte(nil)
				if bytes.Compare(key, lo) < 0 || bytes.Compare(key, hi) >= 0 {
					continue
				}
				if !s.young.entries[i].absent {
					value = s.young.value(i)
				}
				if !yield(key, value) {
					return
				}
			}
		}
		t := s.tail // its entries are sorted, and are not among the dirty ones
		first := sort.Search(t.count, func(i int) bool {
			key, _ := t.entry(i)
			return bytes.Compare(key, lo) >= 0
		})
		for i := first; i < t.count; i++ {
			if key, value := t.entry(i); bytes.Compare(key, hi) >= 0 || !yield(key, value) {
				return
			}
		}
	}
}

// spanEntries is the number of consecutive dirty entries that a keySpan describes.
const spanEntries = 64

// keySpan has the entries with the lowest and the highest key.
type keySpan struct{ lowest, highest int32 }

// outside reports whether the span of the dirty entries from an index on is known to have no key with lo <= key < hi. It must be called for the
// spans in order.
func (s *stateTable) outside(from int, lo, hi []byte) bool {
	if from+spanEntries > len(s.dirty) {
		return false
	}
	if from == len(s.spans)*spanEntries {
		byKey := func(a, b int32) int { return bytes.Compare(s.young.key(a), s.young.key(b)) }
		entries := s.dirty[from : from+spanEntries]
		s.spans = append(s.spans, keySpan{slices.MinFunc(entries, byKey), slices.MaxFunc(entries, byKey)})
	}
	span := s.spans[from/spanEntries]
	return bytes.Compare(s.young.key(span.highest), lo) < 0 || bytes.Compare(s.young.key(span.lowest), hi) >= 0
}
