package timeindex

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// Rows stores each row until its own time is reached. It supports retractions.
//
// State: (op, space, time, row) is the weight of a row.
type Rows struct {
	Queue
	cols   []int
	rows   *record.Delta // room for rows that are read
	weight []byte
}

// SpaceHeld is the key space in which plan.EmitFinal and plan.Retain store their Rows.
const SpaceHeld = 1

// Scratch returns the delta in which Release decodes rows. The caller may use it between releases.
func (h *Rows) Scratch() *record.Delta { return h.rows }

// NewRows returns the Rows for an operator's input in one of its key spaces. Call Load before using it.
func NewRows(b *operator.Builder, space byte) Rows {
	return Rows{Queue: NewQueue(b, space), cols: batch.AllColumns(len(b.In.Schema)), rows: record.NewDelta(b.In.Schema, 0)}
}

// Add adds the weight of row i to that of the stored row with the same values and time.
func (h *Rows) Add(in *record.Delta, i int, at int64) error {
	h.key = record.AppendRow(h.AppendKey(h.key[:0], at), in, h.cols, i)
	weight := in.Weight(i)
	v, ok, err := h.state.Get(h.key)
	if err != nil {
		return err
	}
	if ok {
		old, size := binary.Varint(v)
		if size <= 0 {
			return opstate.Corrupted("a held row of operator %d cannot be decoded", h.index)
		}
		weight += old
	}
	if weight == 0 {
		return h.state.Delete(h.key)
	}
	h.Note(at)
	h.weight = binary.AppendVarint(h.weight[:0], weight)
	return h.state.Set(h.key, h.weight)
}

// Release removes the rows up to now, and passes them to emit in chunks.
func (h *Rows) Release(now int64, emit func(*record.Delta) error) error {
	for h.hasDue && h.due <= now {
		if err := h.ReleaseChunk(now, emit); err != nil {
			return err
		}
	}
	return nil
}

// ReleaseChunk is like Release, but stops after one chunk.
func (h *Rows) ReleaseChunk(now int64, emit func(*record.Delta) error) error {
	h.rows.Reset()
	h.rows.Weights = []int64{}
	err := h.Pop(now, func(key, value []byte) (bool, error) {
		err := DecodeRow(key, value, h.rows, h.cols)
		return err == nil && h.rows.N < batch.ChunkRows, err
	})
	if err != nil {
		return err
	}
	return emit(h.rows)
}

// DecodeRow appends the row of a state entry of Rows to some columns of d, with its weight.
func DecodeRow(key, value []byte, d *record.Delta, cols []int) error {
	weight, size := binary.Varint(value)
	if size <= 0 || len(key) < KeyBytes {
		return opstate.Corrupted("a held row of operator %d cannot be decoded", key[0])
	}
	if err := record.DecodeRow(key[KeyBytes:], d, cols); err != nil {
		return err
	}
	d.Weights = append(d.Weights, weight)
	d.N++
	return nil
}

// Blocks stores chunks of rows that wait for the same time and are never retracted.
//
// State: (op, space, time, tick, number) is rows of a tick, as record.MarshalDelta writes them.
type Blocks struct {
	Queue
	schema record.Schema
	tick   ids.Tick // of the last block
	number uint32
	value  []byte
	blocks [][]byte // that are read
}

// NewBlocks returns the Blocks in one key space of an operator. Call Load before using it.
func NewBlocks(b *operator.Builder, space byte, schema record.Schema) Blocks {
	return Blocks{Queue: NewQueue(b, space), schema: schema}
}

// Add stores a chunk until time at.
func (h *Blocks) Add(tick ids.Tick, rows *record.Delta, at int64) error {
	if h.tick != tick {
		h.tick, h.number = tick, 0
	}
	for { // a view's history is one tick, of many parts
		h.key = binary.BigEndian.AppendUint64(h.AppendKey(h.key[:0], at), uint64(tick))
		h.key = binary.BigEndian.AppendUint32(h.key, h.number)
		h.number++
		_, ok, err := h.state.Get(h.key)
		if err != nil {
			return err
		}
		if !ok {
			break
		}
	}
	h.Note(at)
	h.value = record.MarshalDelta(h.value[:0], rows)
	if cap(h.value) > buffer.KeptBytes {
		defer func() { h.value = nil }()
	}
	return h.state.Set(h.key, h.value)
}

// readAtOnce is how many bytes of blocks are read before what is in them is passed on.
const readAtOnce = 1 << 20

// Release removes the rows up to now, and passes them to emit, which may change their weights.
func (h *Blocks) Release(now int64, emit func(*record.Delta) error) error {
	for h.hasDue && h.due <= now {
		size := 0
		h.blocks = h.blocks[:0]
		err := h.Pop(now, func(_, value []byte) (bool, error) {
			h.blocks = append(h.blocks, bytes.Clone(value))
			size += len(value)
			return size < readAtOnce, nil
		})
		if err != nil {
			return err
		}
		for i, b := range h.blocks {
			rows, err := record.UnmarshalDelta(b, h.schema)
			if err != nil {
				return err
			}
			if err := emit(rows); err != nil {
				return err
			}
			h.blocks[i] = nil
		}
	}
	return nil
}
