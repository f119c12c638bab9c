package txn

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/sql"
)

// changeSet buffers what a transaction has written: the latest version of each changed row, and the records for streams. The transaction's reads
// see it on top of their tick; see overlay.go. It changes only between statements.
type changeSet struct {
	tables  []*tableChanges // in the order of their first change
	streams []*streamChanges
	undo    []func() // reverses the changes since the first savepoint
	undoing bool     // there is a savepoint
	// recheck is set if COMMIT must check constraints again, because some are deferred or were checked at a later tick.
	recheck  bool
	notified map[string]bool         // the values of the notifications among the records
	receipts map[queues.Receipt]bool // of the acknowledged jobs
	advanced *snapshots              // set for the commit of a transaction whose snapshot has advanced
}

// tableChanges holds a transaction's changes of one table.
type tableChanges struct {
	table *sql.Object   // at the first change; ALTER creates another object
	rows  []*changedRow // in the order of their first change
	at    map[string]int
	tick  ids.Tick // that of the transaction at the first change

	rules  *keyRules        // the table's constraints at the first change; nil if it has none
	byFact map[factOf][]int // the positions of rows that have had each fact; entries may be stale
}

// factOf is a fact of a table's rows; see keyRules.
type factOf struct {
	fact  int
	value string
}

// changedRow is the new version of one row. It is immutable.
type changedRow struct {
	key    string // the record's key
	value  []byte // the record's value; nil if the row is deleted
	stored bool   // the table has a row with this key at the transaction's tick
	before uint64 // the fingerprint of the stored row
	shared bool   // the row is unchanged and locked FOR SHARE

	had, has []string // the facts of the stored row and of the new row; nil if there is no such row
}

// changedRowBytes is the approximate memory of a changedRow besides its key and value.
const changedRowBytes = 150

func (r *changedRow) size() int {
	size := len(r.key) + len(r.value) + changedRowBytes
	for _, f := range r.has {
		size += 2*len(f) + 40
	}
	return size
}

// streamChanges holds the records that a transaction appends to one stream.
type streamChanges struct {
	stream  *streamv1.Stream
	records []*millracev1.Record
}

// Empty reports whether there is nothing to write.
func (c *changeSet) Empty() bool {
	return c == nil || len(c.tables) == 0 && len(c.streams) == 0 && len(c.receipts) == 0
}

// replacesRows reports whether the set updates or deletes a stored row.
func (c *changeSet) replacesRows() bool {
	return slices.ContainsFunc(c.tables, func(t *tableChanges) bool {
		return slices.ContainsFunc(t.rows, func(r *changedRow) bool { return r.stored && !r.shared })
	})
}

// of returns the changes of a table by the ID of its rows, or nil.
func (c *changeSet) of(rows uint64) *tableChanges {
	if c == nil {
		return nil
	}
	i := slices.IndexFunc(c.tables, func(t *tableChanges) bool { return t.table.ID == rows })
	if i < 0 {
		return nil
	}
	return c.tables[i]
}

// checkSameRows rejects the rows of a table if the set has changes of its earlier rows, which a read of these would not see.
func (c *changeSet) checkSameRows(rows *internalv1.ViewDef) error {
	if c != nil && slices.ContainsFunc(c.tables, func(t *tableChanges) bool { return t.table.Stream.Id == rows.GetTable() && t.table.ID != rows.Id }) {
		return reading.ReplacedInTransaction(rows.Name)
	}
	return nil
}

// appendedTo returns the records for a stream, or nil.
func (c *changeSet) appendedTo(stream uint64) *streamChanges {
	if c == nil {
		return nil
	}
	i := slices.IndexFunc(c.streams, func(s *streamChanges) bool { return s.stream.Id == stream })
	if i < 0 {
		return nil
	}
	return c.streams[i]
}

// row returns the new version of a row, or nil if it is unchanged.
func (t *tableChanges) row(key string) *changedRow {
	if t == nil {
		return nil
	}
	if i, ok := t.at[key]; ok {
		return t.rows[i]
	}
	return nil
}

// change adds the rows that a statement has changed.
func (c *changeSet) change(table *sql.Object, rules *keyRules, rows []*changedRow) {
	if len(rows) == 0 {
		return
	}
	t := c.of(table.ID)
	if t == nil {
		t = &tableChanges{table: table, at: map[string]int{}, rules: rules}
		c.tables = append(c.tables, t)
		c.undone(func() { c.tables = c.tables[:len(c.tables)-1] })
	}
	for _, r := range rows {
		t.index(r)
		i, known := t.at[r.key]
		if known {
			old := t.rows[i]
			t.rows[i] = r
			c.undone(func() { t.rows[i] = old })
			continue
		}
		t.at[r.key] = len(t.rows)
		t.rows = append(t.rows, r)
		c.undone(func() {
			delete(t.at, r.key)
			t.rows = t.rows[:len(t.rows)-1]
		})
	}
}

// index records the facts of a row that is about to be added.
func (t *tableChanges) index(r *changedRow) {
	if len(r.has) == 0 {
		return
	}
	if t.byFact == nil {
		t.byFact = map[factOf][]int{}
	}
	at, known := t.at[r.key]
	if !known {
		at = len(t.rows)
	}
	for fact, value := range r.has {
		of := factOf{fact, value}
		t.byFact[of] = append(t.byFact[of], at)
	}
}

// append adds records for a stream.
func (c *changeSet) append(stream *streamv1.Stream, records []*millracev1.Record) {
	s := c.appendedTo(stream.Id)
	if s == nil {
		s = &streamChanges{stream: stream}
		c.streams = append(c.streams, s)
		c.undone(func() { c.streams = c.streams[:len(c.streams)-1] })
	}
	n := len(s.records)
	s.records = append(s.records, records...)
	c.undone(func() { s.records = s.records[:n] })
}

// undone records how to reverse a change. Changes before the first savepoint can only be discarded together.
func (c *changeSet) undone(back func()) {
	if c.undoing {
		c.undo = append(c.undo, back)
	}
}

// mark begins a savepoint, and returns the argument for backTo.
func (c *changeSet) mark() int {
	c.undoing = true
	return len(c.undo)
}

// backTo reverses the changes after a savepoint.
func (c *changeSet) backTo(mark int) {
	for i := len(c.undo) - 1; i >= mark; i-- {
		c.undo[i]()
	}
	clear(c.undo[mark:])
	c.undo = c.undo[:mark]
}

// forget discards the undo log when no savepoint remains.
func (c *changeSet) forget() { c.undo, c.undoing = nil, false }

// copied returns a snapshot of the changes, for a cursor that is read while the transaction continues.
func (c *changeSet) copied() *changeSet {
	if c.Empty() {
		return nil
	}
	out := &changeSet{}
	for _, t := range c.tables {
		out.tables = append(out.tables, &tableChanges{table: t.table, rows: slices.Clone(t.rows), at: maps.Clone(t.at), rules: t.rules})
	}
	for _, s := range c.streams {
		out.streams = append(out.streams, &streamChanges{stream: s.stream, records: slices.Clone(s.records)})
	}
	return out
}
