package systable

import (
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// mutation computes a change from the rows that are stored at one tick. Store.change repeats it after a conflict.
type mutation interface {
	// prepare begins an attempt with the table's current definition.
	prepare(table *sql.Object) (readKind, error)
	evaluate(ctx context.Context, s *Store, table *sql.Object, l *reading.Snapshot) (rowWrites, error)
	// withoutTable returns the result if the table does not exist.
	withoutTable(name string) error
}

// readKind is how a mutation finds its rows.
type readKind uint8

const (
	readsKeys  readKind = iota // by the keys of given rows
	readsRow                   // by conditions that fix the primary key
	readsRange                 // by other conditions
)

// rowWrites are the records of a change.
type rowWrites struct {
	keys, values [][]byte // a nil value deletes the row
	coversRead   bool     // every key that was read is written, so a successful commit proves that the read was current
}

// insertion implements Insert and Upsert.
type insertion[R any] struct {
	fields rowFields
	rows   []R
	merge  func(stored *R, given R) // nil skips the keys that exist
}

func (*insertion[R]) prepare(*sql.Object) (readKind, error) { return readsKeys, nil }

func (*insertion[R]) withoutTable(name string) error { return errMissing(name) }

func (m *insertion[R]) evaluate(ctx context.Context, s *Store, table *sql.Object, l *reading.Snapshot) (rowWrites, error) {
	given, err := encodeRows(m.fields, table, m.rows)
	if err != nil {
		return rowWrites{}, err
	}
	key := reading.PrimaryKeyOf(table)
	keys := reading.RecordKeys(given, key)
	stored, err := s.Reader.Gateway.ReadKeys(ctx, l, reading.KeyLookup{Table: table, Key: key, Rows: given, Records: keys, Whole: m.merge != nil})
	if err != nil {
		return rowWrites{}, err
	}
	var written []R
	seen := map[string]bool{}
	for i, row := range m.rows {
		if seen[string(keys[i])] {
			continue
		}
		seen[string(keys[i])] = true
		if at, exists := stored.At[string(keys[i])]; !exists {
			written = append(written, row)
		} else if m.merge != nil {
			var merged R
			if err := m.fields.decode(&merged, table.Columns, stored.Rows, at); err != nil {
				return rowWrites{}, err
			}
			m.merge(&merged, row)
			written = append(written, merged)
		}
	}
	return writesOf(s, m.fields, table, written, len(written) == len(seen))
}

// update implements Update.
type update[R any] struct {
	fields rowFields
	where  []Condition
	set    func(*R)

	selected *selection
}

func (m *update[R]) prepare(table *sql.Object) (_ readKind, err error) {
	if m.selected, err = newSelection(table, m.fields.columns(), m.where); err != nil {
		return 0, err
	}
	return m.selected.reads(), nil
}

func (*update[R]) withoutTable(string) error { return nil }

func (m *update[R]) evaluate(ctx context.Context, s *Store, table *sql.Object, l *reading.Snapshot) (rowWrites, error) {
	var rows []R
	err := s.collect(ctx, m.selected, l, func(d *record.Delta) error {
		for i := range d.N {
			var row R
			if err := m.fields.decode(&row, m.selected.schema, d, i); err != nil {
				return err
			}
			m.set(&row)
			rows = append(rows, row)
		}
		return nil
	})
	if err != nil {
		return rowWrites{}, err
	}
	return writesOf(s, m.fields, table, rows, m.selected.isOneRow() && len(rows) == 1)
}

// maxDeletedRows bounds the rows that Delete removes in one commit, and thereby its memory.
const maxDeletedRows = 50_000

var errEnoughRows = errors.New("the deletion has enough rows for one commit")

// deletion implements one commit of Delete.
type deletion struct {
	where    []Condition
	selected *selection
}

func (m *deletion) prepare(table *sql.Object) (_ readKind, err error) {
	if m.selected, err = newSelection(table, table.Stream.PrimaryKey, m.where); err != nil {
		return 0, err
	}
	return m.selected.reads(), nil
}

func (*deletion) withoutTable(string) error { return nil }

func (m *deletion) evaluate(ctx context.Context, s *Store, table *sql.Object, l *reading.Snapshot) (w rowWrites, err error) {
	key := make([]int, len(table.Stream.PrimaryKey)) // the selection begins with these columns
	for i := range key {
		key[i] = i
	}
	err = s.collect(ctx, m.selected, l, func(d *record.Delta) error {
		if w.keys = append(w.keys, reading.RecordKeys(d, key)...); len(w.keys) >= maxDeletedRows {
			w.keys = w.keys[:maxDeletedRows]
			return errEnoughRows
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnoughRows) {
		return w, err
	}
	// Only sessions enforce foreign keys. Earlier releases accepted one that references an internal table.
	if len(w.keys) > 0 && len(s.Applied.Snapshot().Referrers[ids.StreamID(table.Stream.Id)]) > 0 {
		return w, fault.SQL(fault.Invalid, "42809", "cannot delete rows of internal table %q, because a foreign key references it; drop that constraint", table.Name)
	}
	w.values, w.coversRead = make([][]byte, len(w.keys)), m.selected.isOneRow() && len(w.keys) == 1
	return w, nil
}

func (s *selection) reads() readKind {
	if s.isOneRow() {
		return readsRow
	}
	return readsRange
}

// collect passes the selected rows to a caller that keeps them, and fails if they exceed a statement's memory.
func (s *Store) collect(ctx context.Context, selected *selection, l *reading.Snapshot, keep func(*record.Delta) error) error {
	memory := s.Memory.Begin(ctx)
	defer memory.End()
	return s.Reader.Gateway.Query(ctx, selected.plan(), l, func(d *record.Delta) error {
		if err := memory.Add(d.Bytes()); err != nil {
			return err
		}
		return keep(d)
	})
}

// writesOf returns the records that store rows.
func writesOf[R any](s *Store, fields rowFields, table *sql.Object, rows []R, coversRead bool) (rowWrites, error) {
	d, err := encodeRows(fields, table, rows)
	if err != nil {
		return rowWrites{}, err
	}
	values, err := encodeRecords(table, d, s.MaxRecordBytes)
	return rowWrites{keys: reading.RecordKeys(d, reading.PrimaryKeyOf(table)), values: values, coversRead: coversRead}, err
}
