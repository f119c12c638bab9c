package operator

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/record"
)

// Emitter collects rows that an operator writes one at a time, and emits them in chunks.
type Emitter struct {
	rows *record.Delta // Weights is always set
	own  *record.Delta
	from int // rows before it were passed on
	out  *Link
	size batch.ChunkSize
}

// Rows returns the delta to whose columns the operator appends a row before it calls EndRow. Begin and Finish may replace
// it.
func (e *Emitter) Rows() *record.Delta { return e.rows }

// Link returns the link that receives the rows.
func (e *Emitter) Link() *Link { return e.out }

// NewEmitter returns an emitter to out.
func NewEmitter(out *Link) *Emitter {
	own := record.NewDelta(out.Schema, 0)
	own.Weights = []int64{}
	return &Emitter{rows: own, own: own, out: out, size: batch.NewChunkSize(out.Schema)}
}

// Begin makes the emitter write directly to the sink if possible. It is optional, and must precede the tick's first row.
func (e *Emitter) Begin() {
	if e.out.sink != nil {
		e.rows = e.out.sink.Output()
		e.from = e.rows.N
		e.size.Begin(e.rows)
	}
}

// EndRow completes the row that was appended to Rows, and emits the chunk if it is full.
func (e *Emitter) EndRow(weight int64) error {
	e.rows.Weights = append(e.rows.Weights, weight)
	if e.rows.N++; e.rows.N-e.from < batch.ChunkRows && !e.size.Full(e.rows) {
		return nil
	}
	return e.Flush()
}

// Flush emits the buffered rows.
func (e *Emitter) Flush() error {
	if e.rows != e.own {
		e.out.rows += uint64(e.rows.N - e.from)
		e.from = e.rows.N
		e.size.Begin(e.rows)
		return e.out.sink.Wrote()
	}
	err := e.out.Emit(e.rows)
	e.rows.Reset()
	e.size.Begin(e.rows)
	return err
}

// Finish flushes at the end of a tick, and frees large buffers.
func (e *Emitter) Finish() error {
	err := e.Flush()
	e.rows = e.own
	e.size.Begin(e.rows)
	for c := range e.own.Cols {
		e.own.Cols[c].Trim()
	}
	return err
}
