package partition

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/compaction"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// compactionHost implements compaction.Reader, compaction.Writer and compaction.Cluster.
type compactionHost struct{ *Host }

func (h *Host) newCompactor() *compaction.Compactor {
	cfg := compaction.Config{Interval: h.cfg.RetentionInterval, MinBytes: h.cfg.CompactBytes, MemoryBytes: h.cfg.CompactMemory, Delay: h.cfg.CompactDelay}
	host := compactionHost{h}
	return compaction.New(cfg, driver{h}, host, host, host, h.store, h.log)
}

func (h compactionHost) ReadTransaction(p ids.PartitionID, s ids.StreamID, marker *logformat.Batch, fn func(*logformat.Batch) (bool, error)) (bool, error) {
	return h.readTransaction(p, s, marker, false, fn)
}

func (h compactionHost) EndedTransactions(p ids.PartitionID, s ids.StreamID, from ids.Offset, fn func(ids.Offset, *logformat.EndedTransaction) bool) error {
	return h.endedFrom(p, s, from, fn)
}

func (h compactionHost) Reserve(ctx context.Context, hd replica.Handle, bytes int64) error {
	return h.flight.acquire(ctx, hd.(*hosted), bytes, patience{most: h.cfg.AppendWait})
}

func (h compactionHost) Release(hd replica.Handle, bytes int64) {
	h.flight.release(hd.(*hosted), bytes)
}

func (h compactionHost) AppendCopies(hd replica.Handle, q *replica.Request) {
	q.ArrivalMicros = h.cfg.Now().UnixMicro()
	h.counts.pending.Add(1)
	hd.Update(func(r *replica.Replica) { r.Sequencer().AppendCopies(h.now(), q) })
}

func (h compactionHost) LowWater(p ids.PartitionID, s ids.StreamID) ids.Offset {
	low, _ := h.lowWater(p, s)
	return min(low, h.queuedFrom(p, s))
}

func (h compactionHost) Unseal(ctx context.Context, hd replica.Handle, s ids.StreamID) (found bool, err error) {
	l, err := hd.Log(s)
	files := &ColumnFiles{h: h.Host, hd: hd.(*hosted), stream: s, log: s, version: l.Version}
	for end := ids.Offset(0); err == nil; found = true {
		if end, err = logformat.LastColumnFile(h.store, hd.ID(), s, l.Next); end == 0 {
			break
		}
		err = files.Discard(ctx, end)
	}
	return found, err
}

func (h compactionHost) Trim(r *replica.Replica, s ids.StreamID, to replica.TrimPoint) bool {
	return h.trim(r, s, to)
}

func (h compactionHost) Streams() []*internalv1.StreamDef {
	h.confMu.Lock()
	defer h.confMu.Unlock()
	return h.state.GetStreams()
}

func (h compactionHost) Stream(id ids.StreamID) *internalv1.StreamDef {
	h.confMu.Lock()
	defer h.confMu.Unlock()
	return h.cat.Streams[id]
}
