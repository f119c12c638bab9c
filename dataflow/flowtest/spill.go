package flowtest

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/operator"
)

// Spill is an operator.Spill that keeps its runs in memory.
type Spill struct {
	// Made counts the runs that were created, and Open those that were not closed.
	Made, Open int
}

// NewRun implements operator.Spill.
func (s *Spill) NewRun() (operator.SpillRun, error) {
	s.Made++
	s.Open++
	return &memoryRun{of: s}, nil
}

type memoryRun struct {
	of     *Spill
	blocks [][]byte
	next   int
	block  []byte // overwritten by each Next, to detect use of the previous block
}

func (r *memoryRun) Append(b []byte) error {
	r.blocks = append(r.blocks, bytes.Clone(b))
	return nil
}

func (r *memoryRun) Next() ([]byte, error) {
	if r.next == len(r.blocks) {
		return nil, nil
	}
	r.block = append(r.block[:0], r.blocks[r.next]...)
	r.next++
	return r.block, nil
}

func (r *memoryRun) End() int64 { return int64(len(r.blocks)) }

func (r *memoryRun) SeekTo(position int64) { r.next = int(position) }

func (r *memoryRun) Close() error {
	r.of.Open--
	r.blocks, r.next = nil, 0
	return nil
}
