package partition

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// compactionCluster implements compaction.Cluster.
type compactionCluster struct {
	*clusterView
	*WideningClient
}

// compactionReader implements compaction.Reader.
type compactionReader struct {
	*Reader
	links *Links
}

func (r compactionReader) TableRows(p ids.PartitionID, s ids.StreamID) int64 {
	if r.links.Tables == nil {
		return 0
	}
	return r.links.Tables.TableRows(p, s)
}

func (r compactionReader) ReadTransaction(p ids.PartitionID, s ids.StreamID, marker *logformat.Batch, fn func(*logformat.Batch) (bool, error)) (bool, error) {
	return r.readTransaction(p, s, marker, false, fn)
}

func (r compactionReader) EndedTransactions(p ids.PartitionID, s ids.StreamID, from ids.Offset, fn func(ids.Offset, *logformat.EndedTransaction) bool) error {
	return r.endedFrom(p, s, from, fn)
}

// compactionWriter implements compaction.Writer. Copies share the in-flight budget with the appends of clients.
type compactionWriter struct {
	flight     budget
	appendWait time.Duration
	pending    *atomic.Int64 // the host's count of uncommitted appends, which Host.finish decrements
	clock      *hostClock
	links      *Links
	files      *Files
	retainer   *retainer
}

func (w *compactionWriter) Reserve(ctx context.Context, hd replica.Handle, bytes int64) error {
	return w.flight.acquire(ctx, hd.(*hosted), bytes, patience{most: w.appendWait})
}

func (w *compactionWriter) Release(hd replica.Handle, bytes int64) {
	w.flight.release(hd.(*hosted), bytes)
}

func (w *compactionWriter) AppendCopies(hd replica.Handle, q *replica.Request) {
	q.ArrivalMicros = w.clock.arrival()
	w.pending.Add(1)
	hd.Update(func(r *replica.Replica) { r.Sequencer().AppendCopies(w.clock.uptime(), q) })
}

func (w *compactionWriter) LowWater(p ids.PartitionID, s ids.StreamID) ids.Offset {
	low, _ := w.links.lowWater(p, s)
	return min(low, w.links.queuedFrom(p, s))
}

func (w *compactionWriter) Unseal(ctx context.Context, hd replica.Handle, s ids.StreamID) (found bool, err error) {
	return w.files.unsealLog(ctx, hd.(*hosted), s)
}

func (w *compactionWriter) Trim(r *replica.Replica, s ids.StreamID, to replica.TrimPoint) bool {
	return w.retainer.trim(r, s, to)
}
