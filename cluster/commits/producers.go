package commits

import (
	"context"
	"iter"
	"maps"
	"math/rand/v2"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/storage"
)

// Sender sends the only batch of a write to its partition's primary, and calls done once; see ingest.Appender.
type Sender interface {
	Send(ctx context.Context, stream *streamv1.Stream, w Write, seen ids.Tick, done func(*millracev1.Appended, error))
}

// Producers appends the transactions that consist of a single batch, which is atomic without the commit protocol. It is safe for concurrent use.
type Producers struct {
	sender Sender

	mu   sync.Mutex
	idle map[logPlace][]*producer // by the stream and its own partition
}

// producer is an idempotent producer for one partition, so that an append with a lost response can be resent.
type producer struct {
	id   uint64
	next uint64
}

// NewProducers returns an empty pool of producers.
func NewProducers(sender Sender) *Producers {
	return &Producers{sender: sender, idle: map[logPlace][]*producer{}}
}

// IsSingleBatch reports whether Producers.Append can commit the writes.
func IsSingleBatch(writes []Write) bool {
	return len(writes) == 1 && len(writes[0].Batches) == 1 && writes[0].Batches[0].Claims == nil
}

// IsStaleWidth reports whether nothing was written because this node placed the records by an outdated width.
func IsStaleWidth(err error) bool { return fault.HasReason(err, catalog.ReasonStaleWidth) }

// IsConflict reports whether nothing was written because a key has changed since it was read, or because of IsStaleWidth. The caller may read again
// and retry.
func IsConflict(err error) bool {
	return fault.HasReason(err, replica.ReasonChanged) || IsStaleWidth(err)
}

// Append appends the only batch of w, and resends it until its outcome is known or ctx ends. It returns the batch's tick.
func (ps *Producers) Append(ctx context.Context, stream *streamv1.Stream, w Write, seen ids.Tick) (ids.Tick, error) {
	batch := w.Batches[0].Batch
	at := logPlace{ids.PartitionID(batch.Partition), ids.StreamID(stream.Id)}
	p := ps.borrow(at)
	batch.ProducerId, batch.Sequence = p.id, p.next
	return retry.Call(ctx, retry.Promptly, func(attempt int) (ids.Tick, bool, error) {
		appended, err := ps.sendOnce(ctx, stream, w, seen)
		switch {
		case err == nil:
			p.next++
			ps.release(at, p)
			return ids.Tick(appended.Tick), false, nil
		case IsConflict(err), attempt == 1 && fault.HasReason(err, storage.ReasonDiskFull): // it was rejected, and a disk may stay full for hours
			ps.release(at, p)
			return 0, false, err
		case !fault.Retryable(err): // the producer is discarded, because its sequence number may have been used
			return 0, false, err
		}
		return 0, true, fault.Wrap(fault.Unavailable, err, "%q: it is unknown whether partition %d committed the change", stream.Name, at.partition).WithReason("OUTCOME_UNKNOWN")
	})
}

func (ps *Producers) sendOnce(ctx context.Context, stream *streamv1.Stream, w Write, seen ids.Tick) (*millracev1.Appended, error) {
	type answer struct {
		appended *millracev1.Appended
		err      error
	}
	got := make(chan answer, 1)
	ps.sender.Send(ctx, stream, w, seen, func(a *millracev1.Appended, err error) { got <- answer{a, err} })
	select {
	case a := <-got:
		return a.appended, a.err
	case <-ctx.Done():
		return nil, fault.Wrap(fault.Unavailable, ctx.Err(), "append to partition %d", w.Batches[0].Partition)
	}
}

// borrow returns a producer that is not in use. The caller releases it once the outcome of its last batch is known.
func (ps *Producers) borrow(at logPlace) *producer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	free := ps.idle[at]
	if len(free) == 0 {
		return &producer{id: rand.Uint64()>>1 + 1, next: 1}
	}
	ps.idle[at] = free[:len(free)-1]
	return free[len(free)-1]
}

func (ps *Producers) release(at logPlace, p *producer) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.idle[at] = append(ps.idle[at], p)
}

// Configure discards the producers of dropped streams. It does not block.
func (ps *Producers) Configure(c *catalogcache.Snapshot) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	maps.DeleteFunc(ps.idle, func(at logPlace, _ []*producer) bool { return c.Streams[at.log] == nil })
}

// chunkRecords and chunkBytes bound one request of a writer that appends many records.
const (
	chunkRecords = 4096
	chunkBytes   = 1 << 20
)

// Chunks divides records that need not commit together into requests of bounded size. It yields each with the bytes of its keys and values.
func Chunks(records []*millracev1.Record) iter.Seq2[[]*millracev1.Record, int] {
	return func(yield func([]*millracev1.Record, int) bool) {
		for rest := records; len(rest) > 0; {
			n, size := 0, 0
			for n < len(rest) && n < chunkRecords && size < chunkBytes {
				size += len(rest[n].Key) + len(rest[n].Value)
				n++
			}
			if !yield(rest[:n], size) {
				return
			}
			rest = rest[n:]
		}
	}
}
