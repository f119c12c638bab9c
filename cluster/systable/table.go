package systable

import (
	"context"
	"encoding/json"
	"reflect"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// Table is an internal table or stream whose rows are structs of type R.
//
// The json tag of each field of R names its column. An integer holds a BIGINT, a time.Time a TIMESTAMPTZ, and a string the text of any type. NULL is
// read as the zero value, and written by a nil *time.Time. Scan and Put also accept float64, and any other type for a JSONB document. R needs all
// columns for a write, but for Scan only those that the caller uses.
type Table[R any] struct {
	store   *Store
	name    string
	fields  rowFields
	current bool
}

// Of returns a relation of package internaltable, which need not exist yet.
func Of[R any](s *Store, name string) Table[R] {
	return Table[R]{store: s, name: name, fields: fieldsOf(reflect.TypeFor[R]())}
}

// Current returns a table whose Scan sees every write that was acknowledged before the call. A task needs it to read state that it then overwrites
// unconditionally.
func (t Table[R]) Current() Table[R] {
	t.current = true
	return t
}

// Scan reads the rows that satisfy all conditions at one tick, and passes them to each. Only a small result is in the order of the key.
func (t Table[R]) Scan(ctx context.Context, each func(R), where ...Condition) error {
	_, err := t.scan(ctx, each, where)
	return err
}

// Row returns the current row whose key the conditions fix, or the zero value, and a tick for AddTo.
func (t Table[R]) Row(ctx context.Context, where ...Condition) (row R, tick ids.Tick, err error) {
	if tick, err = t.Current().scan(ctx, func(found R) { row = found }, where); err == nil && tick > 0 {
		_, err = t.store.Applied.Covering(ctx, tick) // the row must be placed by a catalog that is as new as the read
	}
	return row, tick, err
}

// AddTo adds a row to the commit of a set, which then conflicts if the row has changed since a tick.
func (t Table[R]) AddTo(ctx context.Context, set *commits.Set, since ids.Tick, row R) error {
	table, err := t.store.require(ctx, t.name)
	if err != nil {
		return err
	}
	w, err := writesOf(t.store, t.fields, table, []R{row}, true)
	if err != nil {
		return err
	}
	return set.AddRow(table.Stream, since, w.keys[0], w.values[0])
}

func (t Table[R]) scan(ctx context.Context, each func(R), where []Condition) (ids.Tick, error) {
	return t.store.scan(ctx, t.name, t.current, t.fields.columns(), where, func(schema record.Schema, d *record.Delta) error {
		for i := range d.N {
			var row R
			if err := t.fields.decode(&row, schema, d, i); err != nil {
				return err
			}
			each(row)
		}
		return nil
	})
}

// Insert atomically inserts the rows whose keys do not exist, and returns their number. Of several rows with one key, only the first counts.
func (t Table[R]) Insert(ctx context.Context, rows ...R) (int, error) {
	return t.store.change(ctx, t.name, &insertion[R]{fields: t.fields, rows: rows})
}

// Upsert is Insert, but if a key exists, it stores what merge makes of the stored row. merge may be called several times, and must not change the key.
func (t Table[R]) Upsert(ctx context.Context, merge func(stored *R, given R), rows ...R) error {
	_, err := t.store.change(ctx, t.name, &insertion[R]{fields: t.fields, rows: rows, merge: merge})
	return err
}

// Update atomically changes the rows that satisfy all conditions, and returns their number. set may be called several times for a row, and must not
// change its key.
func (t Table[R]) Update(ctx context.Context, set func(*R), where ...Condition) (int, error) {
	return t.store.change(ctx, t.name, &update[R]{fields: t.fields, where: where, set: set})
}

// Delete deletes the rows that satisfy all conditions, and returns their number. It commits up to maxDeletedRows of them atomically.
func (t Table[R]) Delete(ctx context.Context, where ...Condition) (deleted int, err error) {
	for {
		n, err := t.store.change(ctx, t.name, &deletion{where: where})
		if deleted += n; err != nil || n < maxDeletedRows {
			return deleted, err
		}
	}
}

// Put inserts or replaces rows without reading the table. It stores their JSON encoding, so a row with the member "_deleted" deletes its key.
func (t Table[R]) Put(ctx context.Context, rows ...R) (err error) {
	if len(rows) == 0 {
		return nil
	}
	if _, err := t.store.require(ctx, t.name); err != nil {
		return err
	}
	records := make([]*millracev1.Record, len(rows))
	for i, row := range rows {
		records[i] = &millracev1.Record{}
		if records[i].Value, err = json.Marshal(row); err != nil {
			return err
		}
	}
	return t.store.appendRecords(ctx, t.name, records)
}

// Append appends rows to an internal stream.
func (t Table[R]) Append(ctx context.Context, rows ...R) error {
	stream, err := t.store.require(ctx, t.name)
	if err != nil {
		return err
	}
	d, err := encodeRows(t.fields, stream, rows)
	if err != nil {
		return err
	}
	values, err := encodeRecords(stream, d, t.store.MaxRecordBytes)
	if err != nil {
		return err
	}
	records := make([]*millracev1.Record, len(values))
	for i, value := range values {
		records[i] = &millracev1.Record{Value: value}
	}
	return t.store.appendRecords(ctx, t.name, records)
}

// encodeRows converts structs to rows with the relation's columns.
func encodeRows[R any](fields rowFields, relation *sql.Object, rows []R) (*record.Delta, error) {
	d := record.NewDelta(relation.Columns, len(rows))
	for i := range rows {
		if err := fields.encode(d, relation, &rows[i]); err != nil {
			return nil, err
		}
	}
	return d, nil
}
