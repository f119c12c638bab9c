package dataflow

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// upsert makes changes of a table's rows out of its log: within a tick the last record of a key counts.
//
// State: (op, ordered encoding of the key) is the key's row, in record's row encoding.
type upsert struct {
	index   byte
	keys    []int
	deleted int
	offset  int
	cols    []int // of the row
	state   opstate.State
	errs    *kernel.Faults
	rows    *batch.Buffer
	table   *batch.GroupTable
	last    []int32 // of each slot, the row with the highest offset
	kept    []int32
	emitter *operator.Emitter
	key     []byte   // holds stored
	stored  [][]byte // the result of stateKeys
	row     []byte
	part    record.Delta // of rows
}

var errNullKey = fault.SQL(fault.Invalid, "23502", "a record of a table has NULL in its primary key")

func newUpsert(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Upsert
	width := len(b.Out.Schema)
	if len(b.In.Schema) < width+2 {
		return nil, operator.Defect("operator %d has %d columns over an input of %d", b.Index, width, len(b.In.Schema))
	}
	for c, f := range b.Out.Schema {
		if err := b.CheckColumn(c, f.Type); err != nil {
			return nil, err
		}
	}
	var keySchema record.Schema
	for _, k := range p.Keys {
		if k < 0 || k >= width {
			return nil, operator.Defect("operator %d has key column %d of %d", b.Index, k, width)
		}
		keySchema = append(keySchema, b.In.Schema[k])
	}
	if len(p.Keys) == 0 {
		return nil, operator.Defect("operator %d is an upsert without a key", b.Index)
	}
	if err := b.CheckColumn(p.Deleted, record.Boolean); err != nil {
		return nil, err
	}
	if err := b.CheckColumn(p.Offset, record.BigInt); err != nil {
		return nil, err
	}
	b.Out.Distinct = batch.AllColumns(width)
	return &upsert{
		index: b.Index, keys: p.Keys, deleted: p.Deleted, offset: p.Offset, cols: batch.AllColumns(width), state: b.Env.State,
		errs: b.Faults, rows: batch.NewBuffer(b.Env.Room, b.In.Schema, batch.AllNeeded(b.In.Schema)), table: batch.NewGroupTable(keySchema, false),
		emitter: operator.NewEmitter(b.Out),
	}, nil
}

func (u *upsert) Push(in *record.Delta) error {
	u.kept = u.kept[:0]
	for i := range in.N {
		if in.Weight(i) <= 0 || in.Cols[u.offset].Null(i) {
			return operator.Defect("operator %d received a log record that is a retraction or has no offset", u.index)
		}
		null := false
		for _, k := range u.keys {
			null = null || in.Cols[k].Null(i)
		}
		if null {
			u.errs.LeaveOut(errNullKey, 1)
		} else {
			u.kept = append(u.kept, int32(i))
		}
	}
	return u.rows.PushRows(in, u.kept)
}

func (u *upsert) EndTick(ids.Tick, operator.Marks) error {
	if err := u.findLast(); err != nil {
		return err
	}
	u.emitter.Begin()
	for lo := 0; lo < len(u.last); lo += batch.ChunkRows {
		if err := u.applyChunk(lo, min(lo+batch.ChunkRows, len(u.last))); err != nil {
			return err
		}
	}
	clear(u.part.Cols[:cap(u.part.Cols)])
	clear(u.stored[:cap(u.stored)])
	u.key = buffer.Shrink(u.key, len(u.key))
	u.last = buffer.Shrink(u.last, len(u.last))
	u.table.Reset()
	u.rows.Reset()
	return u.emitter.Finish()
}

// findLast finds the last record of each key.
func (u *upsert) findLast() error {
	offsets := u.rows.Rows.Cols[u.offset].Ints
	var part record.Delta
	for lo := 0; lo < u.rows.Rows.N; lo += batch.ChunkRows {
		part.Slice(&u.rows.Rows, lo, min(lo+batch.ChunkRows, u.rows.Rows.N))
		slots, err := u.table.Assign(&part, u.keys)
		if err != nil {
			return err
		}
		for i, s := range slots {
			switch row := int32(lo + i); {
			case int(s) >= len(u.last):
				u.last = append(u.last, row)
			case offsets[row] >= offsets[u.last[s]]: // a transaction's records arrive in order, and all have the offset of its marker
				u.last[s] = row
			}
		}
	}
	return nil
}

// upsertKeys is the number of keys that are looked up together, so that their cache misses overlap.
const upsertKeys = 32

// stateKeys returns the keys that some records have in the state. They are valid until the next call.
func (u *upsert) stateKeys(records []int32) [][]byte {
	u.key, u.stored = u.key[:0], u.stored[:0]
	for _, i := range records {
		from := len(u.key)
		u.key = append(u.key, u.index)
		for _, k := range u.keys {
			u.key = record.AppendOrdered(u.key, &u.rows.Rows.Cols[k], int(i))
		}
		u.stored = append(u.stored, slices.Clip(u.key[from:]))
	}
	if w, ok := u.state.(opstate.Warmer); ok {
		w.Warm(u.stored)
	}
	return u.stored
}

// applyChunk applies the last records of the keys in slots lo to hi. As long as these are consecutive and insert rows, as in a load, it emits
// them in whole columns.
func (u *upsert) applyChunk(lo, hi int) error {
	in := &u.rows.Rows
	deleted := &in.Cols[u.deleted]
	inserted, inserting := lo, true // the records from lo to inserted are stored, and have yet to be emitted
	for some := range slices.Chunk(u.last[lo:hi], upsertKeys) {
		for k, key := range u.stateKeys(some) {
			i := int(some[k])
			old, had, err := u.state.Get(key)
			if err != nil {
				return err
			}
			gone := deleted.Bools[i] && !deleted.Null(i)
			if inserting && i == inserted && !had && !gone {
				u.row = record.AppendRow(u.row[:0], in, u.cols, i)
				if err := u.state.Set(key, u.row); err != nil {
					return err
				}
				inserted++
				continue
			}
			if inserting {
				if inserting = false; inserted > lo {
					old = bytes.Clone(old) // the readers of the output may use the state
				}
				if err := u.emitInserted(lo, inserted); err != nil {
					return err
				}
			}
			if err := u.apply(i, key, old, had, gone); err != nil {
				return err
			}
		}
	}
	if inserting {
		return u.emitInserted(lo, inserted)
	}
	return nil
}

// emitInserted emits the records from lo to hi as new rows. lo is a multiple of 8, so that bitmaps can be cut there.
func (u *upsert) emitInserted(lo, hi int) error {
	if lo == hi {
		return nil
	}
	if err := u.emitter.Finish(); err != nil {
		return err
	}
	defer u.emitter.Begin()
	u.part.Slice(&u.rows.Rows, lo, hi)
	u.part.Cols, u.part.Weights = u.part.Cols[:len(u.cols)], nil
	return u.emitter.Link().Emit(&u.part)
}

// apply makes record i the row of its key, or deletes that row if gone is set. had says whether the key has a row, and old is that row.
func (u *upsert) apply(i int, key, old []byte, had, gone bool) error {
	in := &u.rows.Rows
	if !gone {
		u.row = record.AppendRow(u.row[:0], in, u.cols, i)
		// A record that says what is there already changes nothing downstream. Compaction writes many of them.
		if had && bytes.Equal(old, u.row) {
			return nil
		}
	}
	if had {
		if err := record.DecodeRow(old, u.emitter.Rows(), u.cols); err != nil {
			return err
		}
		if err := u.emitter.EndRow(-1); err != nil {
			return err
		}
	}
	if gone {
		if had {
			return u.state.Delete(key)
		}
		return nil
	}
	if err := u.state.Set(key, u.row); err != nil {
		return err
	}
	for _, c := range u.cols {
		u.emitter.Rows().Cols[c].AppendFrom(&in.Cols[c], i)
	}
	return u.emitter.EndRow(1)
}
