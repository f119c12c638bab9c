package dataflow

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// expiringJoin is a join whose rows expire by arrival time. The join's own expiry does the work, with now() as the horizon.
type expiringJoin struct {
	join *join
	next int64 // the lowest bucket with rows to expire, or never
	part record.Delta
}

func newExpiringJoin(b *builder) (expiring, error) {
	made, err := newJoin(b)
	if err != nil {
		return nil, err
	}
	e := &expiringJoin{join: made.(*join)}
	return e, e.findNext()
}

func (e *expiringJoin) step(tick ids.Tick, rows []*gathered, now int64) error {
	for side, in := range rows {
		to := e.join.port(side)
		for lo := 0; lo < in.rows.N; lo += chunkRows {
			e.part.Slice(&in.rows, lo, min(lo+chunkRows, in.rows.N))
			if err := to.push(&e.part); err != nil {
				return err
			}
		}
	}
	if err := e.join.endTick(tick, Marks{Watermark: now, Horizon: now}); err != nil {
		return err
	}
	return e.findNext()
}

func (e *expiringJoin) findNext() error {
	e.next = never
	for s := range e.join.sides {
		bucket, err := e.join.sides[s].due.first(e.join.passed)
		if err != nil {
			return err
		}
		e.next = min(e.next, bucket)
	}
	return nil
}

func (e *expiringJoin) nextExpiry() (int64, bool) {
	return e.next * bucketMicros, e.next < never/bucketMicros
}
