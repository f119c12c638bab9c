package logformat

import (
	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// Batch is a batch as readers receive it.
type Batch struct {
	BaseOffset        ids.Offset
	Visible           ids.Offset // BaseOffset, or with InCommitOrder the offset of the transaction's marker
	Count             uint32
	Tick              ids.Tick
	Epoch             ids.Epoch
	TimeMicros        int64 // arrival at the primary, in Unix microseconds; never decreases in a partition
	ProducerID        uint64
	Sequence          uint64
	Compression       millracev1.Compression
	UncompressedBytes uint32
	Payload           []byte
	CRC               uint32        // of the payload, CRC-32C
	Kept              bool          // the payload is cached in memory, and stays valid after the read for a holder of Lease
	Lease             *buffer.Lease // may be nil
	Schema            uint32        // the index of the stream's schema that decodes the records
	Trimmed           ids.Offset    // the number of leading records that HideBelow has hidden; a column file still has them

	// Redundant reports that the batch has compaction's copies of rows, and that the log still has their originals. It changes no row for a reader
	// that has read the log without a gap. Other replicas, and later reads, can return the same batch without this flag.
	Redundant bool

	// Kafka reports that the payload is the body of a Kafka record batch. Compression and UncompressedBytes are then unset, and ProducerID is the
	// client's.
	Kafka bool
	// Transactional reports that the batch belongs to a Kafka transaction, or to the cluster transaction whose ID is ProducerID.
	Transactional bool
	Control       bool // a marker, one offset, which ends a transaction of ProducerID; it holds no records
	// Committed reports that a marker commits the producer's batches from First on. First is the marker's own offset if the transaction has no batch
	// in this log.
	Committed    bool
	First        ids.Offset
	MaxTimestamp int64 // the highest of all records' timestamps up to the batch's end, milliseconds since the Unix epoch

	// Codec is the compression with which a Kafka batch arrived, if it has been rebuilt from a column file. Its payload is then uncompressed.
	Codec recordbatch.Codec
	// Rebuild, if not nil, returns the payload, which is unset. See Cursor.Lazy.
	Rebuild func() ([]byte, error)
}

// Raw returns the decompressed records as clients read them, with JSON in the place of binary rows. It may use dst's memory, and may return an
// uncompressed payload itself. Errors: those of formats.RestoreJSON.
func (b *Batch) Raw(dst []byte) ([]byte, error) {
	raw, err := b.Decompressed(dst)
	if err != nil || b.Kafka {
		return raw, err
	}
	return formats.RestoreJSON(raw)
}

// Decompressed is Raw without the conversion of binary rows, for a formats.Decoder. A formats.Iter fails on such rows. Errors: Corrupted.
func (b *Batch) Decompressed(dst []byte) ([]byte, error) {
	if b.Rebuild != nil {
		return b.Rebuild()
	}
	if b.Compression == millracev1.Compression_COMPRESSION_NONE {
		return b.Payload, nil
	}
	return formats.Decompress(dst[:0], b.Payload, b.Compression, int(b.UncompressedBytes))
}

// Meta returns what a decoder needs to know about the batch, which is in partition p.
func (b *Batch) Meta(p ids.PartitionID) formats.Meta {
	return formats.Meta{Partition: p, BaseOffset: b.BaseOffset, Tick: b.Tick, TimeMicros: b.TimeMicros, Schema: b.Schema, Kafka: b.Kafka}
}

// Bulk reports whether the batch, or marker, belongs to a bulk transaction.
func (b *Batch) Bulk() bool { return b.Transactional && !b.Kafka && IsBulk(b.ProducerID) }

// FillBatch overwrites b with the batch that has this header and this verified payload. The caller must set the payload of a sealed batch.
func (h *Header) FillBatch(b *Batch, payload []byte) {
	*b = Batch{
		BaseOffset: h.Base, Count: h.Count, Tick: h.Tick, Epoch: h.Term.Epoch, TimeMicros: h.TimeMicros,
		ProducerID: h.Producer, Sequence: h.Sequence, Compression: h.Compression, UncompressedBytes: h.Uncompressed,
		Payload: payload, CRC: h.PayloadCRC, Schema: h.Schema, MaxTimestamp: h.HighestTimestamp,
	}
	switch {
	case h.Kafka:
		h.describe(b)
	case h.InClusterTxn():
		h.describeOwn(b)
	}
	if h.Form != Original {
		h.describeForm(b)
	}
}

// bulkBits are set in the ID of a bulk transaction, whose lowest bit is clear. Other cluster transactions have odd IDs, or, if they end a Kafka
// transaction, the number of a partition in these bits.
const bulkBits = 1<<21 - 2

// BulkID makes the ID of a bulk transaction from a random number.
func BulkID(random uint64) uint64 { return random&^KafkaProducerBit&^1 | bulkBits }

// IsBulk reports whether the ID of a cluster transaction is that of a bulk transaction.
func IsBulk(id uint64) bool { return id&(KafkaProducerBit|bulkBits|1) == bulkBits }

// describeOwn fills in what only transactions' batches say.
func (h *Header) describeOwn(b *Batch) {
	b.Transactional, b.Control, b.Committed = true, h.Flags.Has(FlagControl), h.Flags.Has(FlagCommits)
	if b.Sequence = 0; b.Control {
		b.First, b.Schema = h.TransactionStart(), 0
	}
}

// KeyHash returns the hash by which write conflicts on a record's key are detected. It is never 0.
func KeyHash(key []byte) uint64 { return max(xxhash.Sum64(key), 1) }

// describe fills in what only Kafka's batches say.
func (h *Header) describe(b *Batch) {
	b.Kafka, b.ProducerID = true, uint64(KafkaID(h.Producer))
	b.Transactional, b.Control, b.Committed = h.Flags.Has(FlagTransactional), h.Flags.Has(FlagControl), h.Flags.Has(FlagCommits)
	if b.Control {
		b.First, b.Sequence, b.Schema = h.TransactionStart(), 0, 0
	}
}
