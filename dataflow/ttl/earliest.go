package ttl

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/record"
)

// takeEarliest is takeKey for a plan.Deduplicate with Replaces. The rows are in order of arrival. After the arrival time, the
// key's entry has the emitted row: the length of the encoding of its order, that encoding, and the encoding that breaks ties.
func (e *expiringKeys) takeEarliest(in *record.Delta, slot int, rows []int32, now int64) error {
	e.setKey(e.keyCols, slot)
	value, had, err := e.state.Get(e.key)
	if err != nil {
		return err
	}
	entry := opstate.NewReader(value)
	last, tie := entry.Int(), entry.Below(len(value))
	if e.best = append(e.best[:0], entry.Rest()...); had && (entry.Failed() || tie > len(e.best)) {
		return opstate.Corrupted("an entry of operator %d cannot be decoded", e.index)
	}
	times, emitted := in.Cols[e.stamp.Time].Ints, had
	for k, i := range rows {
		e.buf = e.order.AppendOrder(e.buf[:0], in, int(i))
		sorted := len(e.buf)
		e.buf = e.order.AppendTie(e.buf, in, int(i))
		afresh := k == 0 && !had || times[i] >= e.expiry(last)
		switch last = max(last, times[i]); {
		case afresh:
		case bytes.Compare(e.buf, e.best) >= 0:
			continue
		case emitted:
			if err := e.retract(e.best[tie:]); err != nil {
				return err
			}
		default:
			e.picked = e.picked[:len(e.picked)-1]
		}
		e.picked, emitted = append(e.picked, i), false
		e.best, e.buf, tie = e.buf, e.best, sorted
	}
	if e.expiry(last) <= now { // if the key is stored, its timer fires in this step
		return nil
	}
	if !had {
		e.schedule(last, record.AppendRow(e.buf[:0], e.keyCols, e.keyAt, slot))
	}
	e.buf = append(binary.AppendVarint(binary.AppendVarint(e.buf[:0], last), int64(tie)), e.best...)
	return e.state.Set(e.key, e.buf)
}

// retract retracts the row with a given encoding for breaking ties.
func (e *expiringKeys) retract(tie []byte) error {
	var scratch record.Column
	if err := e.order.Decode(tie, e.replaced, &scratch); err != nil {
		return err
	}
	if e.replaced.N, e.replaced.Weights = e.replaced.N+1, append(e.replaced.Weights, -1); e.replaced.N < batch.ChunkRows {
		return nil
	}
	return e.flushReplaced()
}

func (e *expiringKeys) flushReplaced() error {
	if e.replaced == nil || e.replaced.N == 0 {
		return nil
	}
	err := e.out.Emit(e.replaced)
	e.replaced.Reset()
	e.replaced.Weights = e.replaced.Weights[:0]
	return err
}
