package partition

import (
	"cmp"
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// RecordBatch is a record batch of a Kafka client, for one partition. The log keeps the body, which must never change, except as its Lease allows.
type RecordBatch struct {
	Partition ids.PartitionID
	Stream    ids.StreamID
	Body      []byte        // from its attributes on; recordbatch.Check has passed it
	Lease     *buffer.Lease // from Host.Buffers, which the caller holds until done is called; may be nil
	CRC       uint32        // of Body, CRC-32C, compared by whoever took it
	Unpacked  int           // bytes of its records, if they are compressed
	Width     uint32        // by which the keys were placed, as in millracev1.Batch
	Renames   uint32        // of the stream, in the state in which the topic's name was resolved
	// UnchangedSince and Keys are as in AppendRequest. In a transaction, the condition holds until the commit; see replica/reserve.go.
	UnchangedSince ids.Tick
	Keys           []uint64
	// Wait is how long AppendRecords may block for room; 0: Config.AppendWait.
	Wait time.Duration
	Gone <-chan struct{} // ends that wait when it is closed; nil: nothing does
}

func (b *RecordBatch) header() (logformat.Header, error) {
	head, err := logformat.KafkaHeader(b.Body)
	if head.HasKafkaSequence() {
		head.Renames = uint16(b.Renames)
	}
	return head, err
}

// minLeased is the size from which a buffer is reused. Tests reuse all, which exposes readers that keep a payload.
func minLeased() int {
	if invariants.Enabled {
		return 1
	}
	return 8 << 10
}

// Buffers returns the memory for payloads, which is reused once the log has dropped them from its cache. They would otherwise be nearly all
// of a busy node's garbage.
func (h *Host) Buffers() *buffer.Pool { return h.buffers }

// AppendRecords takes a batch as Append does, and calls done once, from any goroutine. A batch of an idempotent producer is there once,
// however often it is sent: a repeat gets the first one's answer. A marker ends the producer's open transaction.
//
// Errors: as Append, but for the producer one of the Reasons above.
func (h *Host) AppendRecords(b RecordBatch, done func(replica.AppendResult, error)) {
	h.take(b.Partition, patience{cmp.Or(b.Wait, h.cfg.AppendWait), b.Gone}, done, func() (*replica.Request, error) {
		if len(b.Body) > h.cfg.MaxBatchBytes {
			return nil, fault.New(fault.TooLarge, "a record batch of %d bytes exceeds the limit of %d bytes; send smaller batches", len(b.Body), h.cfg.MaxBatchBytes)
		}
		head, err := b.header()
		if err != nil {
			return nil, err
		}
		head.Stream, head.PayloadLen, head.PayloadCRC = b.Stream, uint32(len(b.Body)), b.CRC
		if !head.Flags.Has(logformat.FlagControl) {
			done = h.counts.counted(Log{b.Partition, b.Stream}, len(b.Body), done)
		}
		return &replica.Request{Header: head, Payload: b.Body, Lease: b.Lease, RecordBytes: int64(max(b.Unpacked, len(b.Body))), UnchangedSince: b.UnchangedSince, Keys: b.Keys, Width: b.Width, Done: done}, nil
	})
}

// Missed tells the log that a batch was refused before it came here, though its client will send it again: what the producer has sent behind it has to wait.
func (h *Host) Missed(b RecordBatch) {
	head, err := b.header()
	hd := h.replicas.slot(b.Partition)
	if err != nil || hd == nil {
		return
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	hd.r.Sequencer().NoteRejected(b.Stream, &head, h.clock.arrival())
}
