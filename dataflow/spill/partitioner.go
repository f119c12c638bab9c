package spill

import (
	"bytes"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/record"
)

// An eviction writes about blockBytes to each partition, so the number of partitions depends on the memory, within these bounds.
const (
	blockBytes    = 32 << 10
	minPartitions = 8
	maxPartitions = 128
)

// partition holds the rows of some keys.
type partition struct {
	runs  []run // by input
	used  bool
	key   []byte // of the first row
	mixed bool   // there are other keys too
}

// partitioner distributes evicted rows among partitions by the hash of their key.
type partitioner struct {
	of    *wrapper
	depth int // the number of times that the rows were partitioned before
	parts []partition

	input   int             // of the pending rows
	pending []*record.Delta // by partition: narrow rows that do not fill a block yet, or nil
	picked  [][]int32       // by partition: rows of the current chunk
	key     []byte
}

func (w *wrapper) newPartitioner(depth int) *partitioner {
	n := int(min(max(w.limit/blockBytes, minPartitions), maxPartitions))
	p := &partitioner{of: w, depth: depth, parts: make([]partition, n), pending: make([]*record.Delta, n), picked: make([][]int32, n)}
	for i := range p.parts {
		p.parts[i].runs = make([]run, len(w.evicted))
	}
	return p
}

// add distributes the rows that an operator evicts.
func (p *partitioner) add(input int, rows *record.Delta) error {
	if input != p.input {
		if err := p.flush(); err != nil {
			return err
		}
		p.input = input
	}
	l := &p.of.evicted[input]
	keys := l.positions(p.of.keys[input])
	return inChunks(rows.Only(l.used), batch.ChunkBytes, func(chunk *record.Delta) error {
		p.of.noteWitness(input, chunk, keys)
		p.pick(chunk, keys)
		for i, picked := range p.picked {
			if err := p.buffer(i, chunk, picked); err != nil {
				return err
			}
		}
		return p.of.base.Out.Reserve(0)
	})
}

// pick lists the rows of each partition.
func (p *partitioner) pick(chunk *record.Delta, keys []int) {
	for i := range p.picked {
		p.picked[i] = p.picked[i][:0]
	}
	for row := range chunk.N {
		p.key = p.key[:0]
		for _, c := range keys {
			p.key = record.AppendOrdered(p.key, &chunk.Cols[c], row) // equal values have equal encodings, such as 1.0 and 1.00
		}
		// The depth is hashed too, so that the keys of one partition are spread when it is partitioned again.
		p.key = append(p.key, byte(p.depth))
		i := xxhash.Sum64(p.key) >> 32 * uint64(len(p.parts)) >> 32
		p.picked[i] = append(p.picked[i], int32(row))
		if part := &p.parts[i]; !part.used {
			part.used, part.key = true, bytes.Clone(p.key)
		} else if !part.mixed && !bytes.Equal(part.key, p.key) {
			part.mixed, part.key = true, nil
		}
	}
}

// buffer adds rows of a chunk to partition i, and writes them if they fill a block.
func (p *partitioner) buffer(i int, chunk *record.Delta, rows []int32) error {
	if len(rows) == 0 {
		return nil
	}
	if p.pending[i] == nil {
		p.pending[i] = record.NewDelta(p.of.evicted[p.input].narrow, 0)
	}
	to := p.pending[i]
	for c := range to.Cols {
		to.Cols[c].AppendRows(&chunk.Cols[c], rows)
	}
	for _, row := range rows {
		to.Weights = append(to.Weights, chunk.Weight(int(row)))
	}
	if to.N += len(rows); to.Bytes() < blockBytes {
		return nil
	}
	return p.write(i)
}

func (p *partitioner) write(i int) error {
	rows := p.pending[i]
	if rows == nil {
		return nil
	}
	err := p.of.writeRows(&p.parts[i].runs[p.input], rows)
	rows.Reset()
	return err
}

// flush writes the pending rows, and frees their buffers, which no account includes.
func (p *partitioner) flush() error {
	for i := range p.pending {
		if err := p.write(i); err != nil {
			return err
		}
	}
	clear(p.pending)
	return nil
}
