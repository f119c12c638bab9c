package spill

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// run is a sequence of encoded chunks of narrow rows; see layout. The zero value is empty and has no storage.
type run struct {
	blocks operator.SpillRun
	bytes  int64
}

func (r *run) append(to operator.Spill, block []byte) error {
	if r.blocks == nil {
		var err error
		if r.blocks, err = to.NewRun(); err != nil {
			return err
		}
	}
	r.bytes += int64(len(block))
	return r.blocks.Append(block)
}

// eachBlock reads the run from its start.
func (r *run) eachBlock(fn func(block []byte) error) error {
	if r.blocks == nil {
		return nil
	}
	r.blocks.SeekTo(0)
	for {
		block, err := r.blocks.Next()
		if err != nil || block == nil {
			return err
		}
		if err := fn(block); err != nil {
			return err
		}
	}
}

// eachChunk decodes the run. The rows have all columns of the input, and are valid only during the call.
func (r *run) eachChunk(l *layout, fn func(*record.Delta) error) error {
	return r.eachBlock(func(block []byte) error {
		rows, err := record.UnmarshalDelta(block, l.narrow)
		if err != nil {
			return err
		}
		return fn(l.widen(rows))
	})
}

// closeRuns frees the storage of runs, and leaves them empty.
func closeRuns(runs []run) error {
	for i := range runs {
		if blocks := runs[i].blocks; blocks != nil {
			runs[i] = run{}
			if err := blocks.Close(); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeRows appends narrow rows to a run.
func (w *wrapper) writeRows(to *run, rows *record.Delta) error {
	return inChunks(rows, w.chunkBytes(), func(d *record.Delta) error {
		w.block = record.MarshalDelta(w.block[:0], d)
		return to.append(w.base.Env.Spill, w.block)
	})
}

// split moves the blocks of a run to runs of about size bytes. It returns at least one, which is empty only if r is.
func (w *wrapper) split(r *run, size int64) ([]run, error) {
	whole := []run{*r}
	if *r = (run{}); whole[0].bytes <= size {
		return whole, nil
	}
	pieces := []run{{}}
	err := whole[0].eachBlock(func(block []byte) error {
		if pieces[len(pieces)-1].bytes >= size {
			pieces = append(pieces, run{})
		}
		if err := pieces[len(pieces)-1].append(w.base.Env.Spill, block); err != nil {
			return err
		}
		return w.base.Out.Reserve(0)
	})
	if err != nil {
		return nil, err
	}
	return pieces, closeRuns(whole)
}
