package sources

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	// One query fetches the stored rows for up to prefetchKeys records within the next prefetchSpan bytes of the spool, and keeps up to prefetchBytes of them.
	prefetchKeys  = 1000
	prefetchSpan  = 4 << 20
	prefetchBytes = 16 << 20
)

// recentRows holds the rows from which unchanged values are taken, as JSON by key. A nil row does not exist.
type recentRows struct {
	written map[string][]byte // since the last commit, so Deps.MaxTransaction bounds it; nil if no record needs it
	fetched map[string][]byte // as of the last commit
}

func (r *recentRows) note(key, row []byte) {
	if r.written != nil {
		r.written[string(key)] = bytes.Clone(row)
	}
}

func (r *recentRows) forget() {
	clear(r.written)
	r.fetched = nil
}

// lookahead locates the current entry in its spool.
type lookahead struct {
	entries *spool
	offset  int64
}

// fill adds the values of the unchanged columns to a record. It returns invalid if the record has to become a dead letter.
func (e *encoder) fill(ctx context.Context, r *entry, ahead lookahead) (invalid, err error) {
	var previous []byte
	// After a crash or during a snapshot, the row may have moved to its new key already.
	for _, key := range e.previousKeys(r) {
		if e.state.Dead.index(key) >= 0 {
			return fmt.Errorf("the update does not include column %q, and the previous version of the row is a dead letter", r.unchanged[0]), nil
		}
		if previous, err = e.previousRow(ctx, key, r.target, ahead); previous != nil || err != nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	var values map[string]json.RawMessage
	if previous == nil || json.Unmarshal(previous, &values) != nil {
		return fmt.Errorf("the update does not include column %q, and the table has no previous version of the row", r.unchanged[0]), nil
	}
	row, ok := bytes.CutSuffix(bytes.TrimSpace(r.value), []byte("}"))
	if !ok {
		return errors.New("the record is not a JSON object"), nil
	}
	row = bytes.Clone(row) // it is part of the entry's buffer
	for _, name := range r.unchanged {
		if value, ok := values[name]; ok { // a column that is absent is NULL
			row = append(append(connect.AppendJSONText(append(row, ','), name), ':'), value...)
		}
	}
	if r.value = append(row, '}'); len(r.value) > e.w.runner.MaxRecord {
		return fmt.Errorf("a record of %d bytes is over the limit of %d", len(r.value), e.w.runner.MaxRecord), nil
	}
	return nil, nil
}

// previousKeys returns the canonical keys under which the previous version of a row may be stored, the most likely one first.
func (e *encoder) previousKeys(r *entry) (keys [][]byte) {
	if r.oldKey != nil && e.decoder.decode(r.oldKey, nil, r.millis) == nil {
		keys = append(keys, bytes.Clone(e.decoded.of(e.decoder.row, 0)))
	}
	if key := e.keyIn(r.value); key != nil {
		keys = append(keys, key)
	}
	return keys
}

func (e *encoder) previousRow(ctx context.Context, key []byte, target int, ahead lookahead) ([]byte, error) {
	if row, ok := e.recent.written[string(key)]; ok {
		return row, nil
	}
	if row, ok := e.recent.fetched[string(key)]; ok {
		return row, nil
	}
	wanted := map[string]bool{string(key): true}
	entries := readEntries(ahead.entries, ahead.offset)
	for len(wanted) < prefetchKeys && entries.end < ahead.offset+prefetchSpan && entries.next() {
		if entries.target == target && len(entries.unchanged) > 0 {
			for _, k := range e.previousKeys(&entries.entry) {
				wanted[string(k)] = true
			}
		}
	}
	if entries.err != nil {
		return nil, entries.err
	}
	err := e.fetch(ctx, wanted, string(key))
	return e.recent.fetched[string(key)], err
}

// fetch replaces the fetched rows with the wanted ones, as far as they fit. The row with the key first is always among them.
func (e *encoder) fetch(ctx context.Context, wanted map[string]bool, first string) error {
	var reads []plan.KeyRead
	var placed [][]byte // the partition key of each read
	e.recent.fetched = make(map[string][]byte, len(wanted))
	for key := range wanted {
		e.recent.fetched[key] = nil
		if e.decoder.decode([]byte(key), nil, 0) != nil {
			continue
		}
		row := e.decoder.row
		var read plan.KeyRead
		placed = append(placed, record.AppendPartitionKey(nil, row, e.decoded.columns, 0))
		for i := range row.Cols {
			value := row.Cols[i].Value(0)
			value.Bytes = bytes.Clone(value.Bytes)
			read.Key = append(read.Key, value)
		}
		reads = append(reads, read)
	}
	size := 0
	byKeys := func(scan *plan.Scan) {
		c := e.w.runner.Applied.Snapshot()
		for i := range reads {
			reads[i].Partition = uint32(c.RowPartition(scan.Object, placed[i]))
		}
		scan.Keys = reads
	}
	_, err := e.w.runner.scanTable(ctx, e.stream.Id, e.w.store.tick, byKeys, func(rows *record.Delta) error {
		if len(rows.Cols) != len(e.columns) {
			return connect.ErrRestart // the table was altered
		}
		for i := range rows.N {
			switch key := string(e.stored.of(rows, i)); {
			case !wanted[key]:
			case size > prefetchBytes && key != first:
				delete(e.recent.fetched, key)
			default:
				e.recent.fetched[key] = e.rowJSON(rows, i)
				size += len(e.recent.fetched[key])
			}
		}
		return nil
	})
	return err
}

func (e *encoder) rowJSON(rows *record.Delta, i int) []byte {
	row := []byte{'{'}
	for column, f := range e.columns {
		if column > 0 {
			row = append(row, ',')
		}
		row = f.AppendJSON(append(connect.AppendJSONText(row, f.Name), ':'), rows.Cols[column].Value(i))
	}
	return append(row, '}')
}
