package logformat

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Header is what is stored before a payload. The primary fills it in, and every replica keeps it unchanged, apart from the Form.
//
// Version 2 adds the log's highest timestamp, which in version 1 is the arrival time. It is written for Kafka batches, and for native batches while
// that timestamp is ahead of the clock. Its 48 bits occupy two unused bytes and the upper 16 bits of the LSN and of the sequence.
//
// Version 3 is for cluster transactions. It stores their flags in the upper half of the compression byte. The bound replaces the sequence, or, in a
// marker, the schema.
//
// Version 4 is for a batch of such a transaction whose payload is a Kafka record batch, as sources write them. It stores the flags as version 2
// does and the bound as version 3 does.
//
// The two highest bits of the version byte store the Form.
//
// A Kafka producer's sequence has 31 bits. Since cluster version 18, bits 32 to 47 of that field store Renames.
type Header struct {
	Partition    ids.PartitionID
	Stream       ids.StreamID
	Base         ids.Offset // the first offset
	Count        uint32     // offsets; a compacted batch has fewer records
	Tick         ids.Tick
	TimeMicros   int64
	Term         Term
	LSN          LSN
	Producer     uint64 // includes KafkaProducerBit for Kafka clients; a cluster transaction's ID; 0: none
	Sequence     uint64 // of a Kafka batch, that of its first record; of a marker, the distance to the transaction's first batch
	StreamBytes  uint64 // payload bytes of the stream's batches before this one, since the beginning
	TotalBytes   uint64 // of all streams' batches in the partition before this one
	Compression  millracev1.Compression
	Uncompressed uint32
	PayloadLen   uint32
	PayloadCRC   uint32
	Schema       uint32 // the stream's schema that decodes the records; of a Kafka marker, its coordinator's epoch

	HighestTimestamp int64  // in the log so far, in Unix milliseconds up to MaxTimestamp
	Kafka            bool   // the payload is the body of a record batch
	ProducerEpoch    int16  // of a Kafka producer
	Renames          uint16 // of the log when a Kafka producer's batch arrived, modulo 65,536. The producer has one sequence for each name
	Flags            Flags

	// Bound is set once a cluster transaction is prepared, and in its marker. No tick at or above it closes in the partition before the marker is
	// committed.
	Bound ids.Tick

	// Form is how this replica stores the payload. All other fields describe the batch as it was appended, whatever its form.
	Form Form
}

// InClusterTxn reports whether the batch belongs to a cluster transaction, whose ID is then Producer.
func (h *Header) InClusterTxn() bool {
	return h.Flags != 0 && (!h.Kafka || h.Producer != 0 && IsClusterTxn(h.Producer))
}

// Idempotent reports whether the log records the batch's producer in order to detect duplicates.
func (h *Header) Idempotent() bool { return h.Producer != 0 && !h.InClusterTxn() }

// HasKafkaSequence reports whether the batch has the records of an idempotent Kafka producer.
func (h *Header) HasKafkaSequence() bool {
	return h.Kafka && h.Idempotent() && !h.Flags.Has(FlagControl)
}

// Flags describe a batch's part in a transaction, and whether it was compacted.
type Flags uint16

const (
	FlagTransactional Flags = 1 << iota // the batch belongs to a transaction
	FlagBegins                          // the first batch of its transaction in the log
	FlagControl                         // a marker
	FlagCommits                         // the marker commits its transaction
	FlagCompacted                       // compaction has removed records
	knownFlags        = 1<<iota - 1
)

const (
	MaxTimestamp     = 1<<48 - 1 // Unix milliseconds in the year 10889; later timestamps are stored as this
	low48            = 1<<48 - 1
	KafkaProducerBit = 1 << 63 // set in the stored IDs of Kafka producers
	compressionOf2   = 0xff    // in the place of the compression: a batch of Kafka's
)

// Has reports whether a flag is set.
func (f Flags) Has(flag Flags) bool { return f&flag != 0 }

// End is the offset after the batch.
func (h *Header) End() ids.Offset { return h.Base + ids.Offset(h.Count) }

// TransactionStart returns the first offset of the transaction that a marker ends.
func (h *Header) TransactionStart() ids.Offset { return h.Base - min(h.Base, ids.Offset(h.Sequence)) }

// Encode writes the header into dst, which has HeaderLen bytes.
func (h *Header) Encode(dst []byte) {
	_ = dst[HeaderLen-1]
	le := binary.LittleEndian
	dst[0], dst[1], dst[2], dst[3] = Version, byte(h.Compression), 0, 0
	lsn, sequence, uncompressed := uint64(h.LSN), h.Sequence|uint64(h.Renames)<<32, h.Uncompressed
	// Version 2 has the length of version 1, so that an older binary sees that it is newer, not damaged. The 48 bits of the highest timestamp are in the
	// two unused bytes, and above LSN and sequence, which need 48 bits at most.
	if h.Kafka || h.InClusterTxn() || h.HighestTimestamp > h.TimeMicros/1000 {
		dst[0] = kafkaVersion
		le.PutUint16(dst[2:], uint16(h.HighestTimestamp>>32))
		lsn = lsn&low48 | uint64(h.HighestTimestamp)<<48
		sequence = sequence&low48 | uint64(h.HighestTimestamp)>>16<<48
	}
	schema := h.Schema
	switch {
	case h.Kafka:
		dst[1], uncompressed = compressionOf2, uint32(h.Flags)|uint32(uint16(h.ProducerEpoch))<<16
		if h.InClusterTxn() {
			dst[0] = sourceVersion
		}
	case h.InClusterTxn():
		dst[0], dst[1] = ClusterTxnVersion, byte(h.Compression)|byte(h.Flags)<<4
	}
	switch {
	case h.InClusterTxn() && h.Flags.Has(FlagControl):
		schema = h.boundOfMarker()
	case h.InClusterTxn() && h.Bound != 0:
		sequence = sequence&^low48 | uint64(h.Bound-h.Tick+1)&low48
	}
	dst[0] |= byte(h.Form) << formShift
	le.PutUint32(dst[4:], uint32(h.Partition))
	le.PutUint64(dst[8:], uint64(h.Stream))
	le.PutUint64(dst[16:], uint64(h.Base))
	le.PutUint32(dst[24:], h.Count)
	le.PutUint32(dst[28:], uncompressed)
	le.PutUint64(dst[32:], uint64(h.Tick))
	le.PutUint64(dst[40:], uint64(h.TimeMicros))
	le.PutUint64(dst[48:], uint64(h.Term.Epoch))
	le.PutUint64(dst[56:], h.Term.Boot)
	le.PutUint64(dst[64:], lsn)
	le.PutUint64(dst[72:], h.Producer)
	le.PutUint64(dst[80:], sequence)
	le.PutUint64(dst[88:], h.StreamBytes)
	le.PutUint64(dst[96:], h.TotalBytes)
	le.PutUint32(dst[104:], h.PayloadLen)
	le.PutUint32(dst[108:], h.PayloadCRC)
	le.PutUint32(dst[112:], schema)
	le.PutUint32(dst[116:], crc32.Checksum(dst[:116], castagnoli))
}

// boundOfMarker is how far a marker's bound is from its tick, either way, in the place of a schema; 0: it has none.
func (h *Header) boundOfMarker() uint32 {
	if h.Bound == 0 {
		return 0
	}
	const most = 1<<31 - 1 // half an hour; it is seconds at most
	return uint32(int32(min(max(int64(h.Bound)-int64(h.Tick), -most), most))) ^ 1<<31
}

// Decode is the inverse of Encode. It fails if the header is corrupt or from a later release.
func (h *Header) Decode(src []byte) error {
	if len(src) < HeaderLen {
		return fault.New(fault.Corrupted, "batch header has %d bytes, expected %d", len(src), HeaderLen)
	}
	le := binary.LittleEndian
	if crc32.Checksum(src[:116], castagnoli) != le.Uint32(src[116:]) {
		return fault.New(fault.Corrupted, "a batch header fails its checksum")
	}
	v, form := src[0]&(1<<formShift-1), Form(src[0]>>formShift)
	if v < Version || v > sourceVersion || form > Sealed {
		return version.Newer("a batch header", int(src[0]), sourceVersion)
	}
	*h = Header{
		Compression:  millracev1.Compression(src[1]),
		Partition:    ids.PartitionID(le.Uint32(src[4:])),
		Stream:       ids.StreamID(le.Uint64(src[8:])),
		Base:         ids.Offset(le.Uint64(src[16:])),
		Count:        le.Uint32(src[24:]),
		Uncompressed: le.Uint32(src[28:]),
		Tick:         ids.Tick(le.Uint64(src[32:])),
		TimeMicros:   int64(le.Uint64(src[40:])),
		Term:         Term{ids.Epoch(le.Uint64(src[48:])), le.Uint64(src[56:])},
		LSN:          LSN(le.Uint64(src[64:])),
		Producer:     le.Uint64(src[72:]),
		Sequence:     le.Uint64(src[80:]),
		StreamBytes:  le.Uint64(src[88:]),
		TotalBytes:   le.Uint64(src[96:]),
		PayloadLen:   le.Uint32(src[104:]),
		PayloadCRC:   le.Uint32(src[108:]),
		Schema:       le.Uint32(src[112:]),
		Form:         form,
	}
	if h.HighestTimestamp = h.TimeMicros / 1000; v >= kafkaVersion {
		h.HighestTimestamp = int64(le.Uint16(src[2:]))<<32 | int64(h.Sequence>>48<<16) | int64(h.LSN>>48)
		h.LSN, h.Sequence = h.LSN&low48, h.Sequence&low48
		if v != ClusterTxnVersion && src[1] == compressionOf2 {
			h.Compression, h.Kafka = 0, true
			h.Flags, h.ProducerEpoch, h.Uncompressed = Flags(h.Uncompressed), int16(h.Uncompressed>>16), 0
			if h.HasKafkaSequence() {
				h.Renames, h.Sequence = uint16(h.Sequence>>32), uint64(uint32(h.Sequence))
			}
		}
	}
	if v == ClusterTxnVersion {
		h.Flags, h.Compression = Flags(h.Compression>>4), h.Compression&15
	}
	if v >= ClusterTxnVersion {
		h.decodeBound()
	}
	if h.LSN == 0 || h.Count == 0 || h.End() < h.Base {
		return fault.New(fault.Corrupted, "invalid batch header with LSN %d, offset %d and %d records", h.LSN, h.Base, h.Count)
	}
	switch {
	case h.Flags > knownFlags:
		return version.Newer("a batch header", sourceVersion+1, sourceVersion)
	case v >= ClusterTxnVersion && h.Flags&FlagTransactional == 0:
		return fault.New(fault.Corrupted, "batch header version %d is not valid outside a transaction", v)
	case v != ClusterTxnVersion && h.InClusterTxn() != (v == sourceVersion):
		return fault.New(fault.Corrupted, "a batch header of version %d has the wrong kind of producer", v)
	case v == kafkaVersion && !h.Kafka && h.HighestTimestamp <= h.TimeMicros/1000:
		return fault.New(fault.Corrupted, "batch header has version %d, expected version %d", kafkaVersion, Version)
	}
	return nil
}

// decodeBound moves the bound of a transaction out of the field that it is stored in.
func (h *Header) decodeBound() {
	switch {
	case !h.Flags.Has(FlagControl):
		if h.Sequence != 0 {
			h.Bound = h.Tick + ids.Tick(h.Sequence) - 1
		}
		h.Sequence = 0
	case h.Schema != 0:
		h.Bound, h.Schema = ids.Tick(int64(h.Tick)+int64(int32(h.Schema^1<<31))), 0
	}
}

// CheckPayload verifies a payload's length and checksum. Errors: Corrupted.
func (h *Header) CheckPayload(payload []byte) error {
	if h.Form != Original {
		return h.checkForm(payload)
	}
	if len(payload) != int(h.PayloadLen) {
		return fault.New(fault.Corrupted, "batch %d of partition %d has %d bytes, its header says %d", h.LSN, h.Partition, len(payload), h.PayloadLen)
	}
	if crc32.Checksum(payload, castagnoli) != h.PayloadCRC {
		return fault.New(fault.Corrupted, "batch %d of partition %d fails its checksum", h.LSN, h.Partition)
	}
	return nil
}

// BytesAfter is the number of payload bytes in the stream up to the end of the batch.
func (h *Header) BytesAfter() uint64 { return h.StreamBytes + uint64(h.PayloadLen) }
