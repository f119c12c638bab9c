package ttl

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/join"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// expiringJoin is a join whose rows expire by arrival time. The join's own expiry does the work, with now() as the horizon.
type expiringJoin struct {
	join *join.Operator
	next int64 // the lowest bucket with rows to expire, or never
	part record.Delta
}

func newExpiringJoin(b *operator.Builder) (expiring, error) {
	made, err := join.New(b)
	if err != nil {
		return nil, err
	}
	e := &expiringJoin{join: made}
	return e, e.findNext()
}

func (e *expiringJoin) step(tick ids.Tick, rows []*batch.Buffer, now int64) error {
	for side, in := range rows {
		to := e.join.Port(side)
		for lo := 0; lo < in.Rows.N; lo += batch.ChunkRows {
			e.part.Slice(&in.Rows, lo, min(lo+batch.ChunkRows, in.Rows.N))
			if err := to.Push(&e.part); err != nil {
				return err
			}
		}
	}
	if err := e.join.EndTick(tick, operator.Marks{Watermark: now, Horizon: now}); err != nil {
		return err
	}
	return e.findNext()
}

func (e *expiringJoin) findNext() (err error) {
	e.next, err = e.join.NextExpiry()
	return err
}

func (e *expiringJoin) nextExpiry() (int64, bool) {
	return e.next * timeindex.BucketMicros, e.next < timeindex.Never/timeindex.BucketMicros
}
