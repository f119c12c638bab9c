package recordbatch

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/millrace/millrace/internal/fault"
)

const (
	// HeadLen is the size of a body's head in bytes: attributes 2, last offset delta 4, base timestamp 8, highest timestamp 8, producer id 8, its
	// epoch 2, base sequence 4, count 4.
	HeadLen = 40
	// FrameLen is the size in bytes of what a batch has before its body: base offset 8, length 4, leader epoch 4, magic 1, CRC 4.
	FrameLen = 21
	// MaxUnpackedBytes bounds a batch's records, whatever they were compressed to.
	MaxUnpackedBytes = 64 << 20

	magic          = 2
	lengthInFrame  = 8
	magicInFrame   = 16
	crcInFrame     = 17
	framedBefore   = FrameLen - lengthInFrame - 4 // counted by the frame's length, beside the body
	maxTimestampAt = 14                           // in the body
	producerAt     = 22                           // likewise: id, epoch and sequence
)

// The attributes' bits.
const (
	codecBits              = 7
	logAppendTimeBit       = 1 << 3
	transactionalBit       = 1 << 4
	controlBit             = 1 << 5
	NoProducer             = -1 // ProducerID, ProducerEpoch and BaseSequence of a batch that isn't idempotent
	noTimestamp      int64 = -1
)

// The reasons of errors about batches, beside those of their kinds.
const (
	ReasonInvalidRecord  = "INVALID_RECORD"  // the batch isn't what Kafka's format says
	ReasonCorruptMessage = "CORRUPT_MESSAGE" // it was damaged on the way: sending it again may help
)

// Head is what a batch says of its records. Timestamps are milliseconds since the Unix epoch.
type Head struct {
	Attributes      int16
	LastOffsetDelta int32 // the batch uses up the offsets from its base to base + LastOffsetDelta
	BaseTimestamp   int64
	MaxTimestamp    int64
	ProducerID      int64
	ProducerEpoch   int16
	BaseSequence    int32
	Count           int32 // records in it, less than offsets after compaction

	Unpacked int // bytes of the records; Check alone knows them
}

// Transactional tells whether the records belong to a transaction.
func (h Head) Transactional() bool { return h.Attributes&transactionalBit != 0 }

// Control tells whether the batch holds a transaction's marker in place of records.
func (h Head) Control() bool { return h.Attributes&controlBit != 0 }

// LogAppendTime tells whether MaxTimestamp, set by the log, is the time of all records.
func (h Head) LogAppendTime() bool { return h.Attributes&logAppendTimeBit != 0 }

// Codec returns the records' compression.
func (h Head) Codec() Codec {
	if h.Attributes&codecBits == rowsCodec {
		return Snappy
	}
	return Codec(h.Attributes & codecBits)
}

// ParseHead reads the head of a body. It looks at no record.
func ParseHead(body []byte) (Head, error) {
	if len(body) < HeadLen {
		return Head{}, fault.New(fault.Corrupted, "a record batch of %d bytes is shorter than its %d-byte header", len(body), HeadLen)
	}
	be := binary.BigEndian
	h := Head{
		Attributes:      int16(be.Uint16(body)),
		LastOffsetDelta: int32(be.Uint32(body[2:])),
		BaseTimestamp:   int64(be.Uint64(body[6:])),
		MaxTimestamp:    int64(be.Uint64(body[maxTimestampAt:])),
		ProducerID:      int64(be.Uint64(body[22:])),
		ProducerEpoch:   int16(be.Uint16(body[30:])),
		BaseSequence:    int32(be.Uint32(body[32:])),
		Count:           int32(be.Uint32(body[36:])),
	}
	if h.Count < 0 || h.LastOffsetDelta < 0 || int64(h.Count) > int64(h.LastOffsetDelta)+1 {
		return Head{}, fault.New(fault.Corrupted, "a record batch claims %d records in %d offsets", h.Count, int64(h.LastOffsetDelta)+1)
	}
	return h, nil
}

// append writes the head as it stands in a body.
func (h Head) append(dst []byte) []byte {
	be := binary.BigEndian
	dst = be.AppendUint16(dst, uint16(h.Attributes))
	dst = be.AppendUint32(dst, uint32(h.LastOffsetDelta))
	dst = be.AppendUint64(dst, uint64(h.BaseTimestamp))
	dst = be.AppendUint64(dst, uint64(h.MaxTimestamp))
	dst = be.AppendUint64(dst, uint64(h.ProducerID))
	dst = be.AppendUint16(dst, uint16(h.ProducerEpoch))
	dst = be.AppendUint32(dst, uint32(h.BaseSequence))
	return be.AppendUint32(dst, uint32(h.Count))
}

// SetMaxTimestamp writes the highest timestamp into a body; logAppendTime: it is the time of all records. The body's checksum is another afterwards.
func SetMaxTimestamp(body []byte, millis int64, logAppendTime bool) {
	if logAppendTime {
		body[1] |= logAppendTimeBit
	} else {
		body[1] &^= logAppendTimeBit
	}
	binary.BigEndian.PutUint64(body[maxTimestampAt:], uint64(millis))
}

// SetProducer writes who produces a body's records, and the number of the first. The body's checksum is another afterwards.
func SetProducer(body []byte, id int64, epoch int16, sequence int32) {
	binary.BigEndian.PutUint64(body[producerAt:], uint64(id))
	binary.BigEndian.PutUint16(body[producerAt+8:], uint16(epoch))
	binary.BigEndian.PutUint32(body[producerAt+10:], uint32(sequence))
}

// SetTransactional makes a body's records those of a producer's transaction. The body's checksum is another afterwards.
func SetTransactional(body []byte, producer int64) {
	body[1] |= transactionalBit
	SetProducer(body, producer, 0, 0)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns a body's CRC-32C.
func Checksum(body []byte) uint32 { return crc32.Checksum(body, castagnoli) }

// Frame appends what a batch has before its body, whose checksum is crc.
func Frame(dst []byte, base int64, leaderEpoch int32, crc uint32, bodyLen int) []byte {
	be := binary.BigEndian
	dst = be.AppendUint64(dst, uint64(base))
	dst = be.AppendUint32(dst, uint32(bodyLen+framedBefore))
	dst = be.AppendUint32(dst, uint32(leaderEpoch))
	dst = append(dst, magic)
	return be.AppendUint32(dst, crc)
}

// Unframe takes the first batch off what a producer sent: its body, which aliases records, with the checksum that it was found to have, and what follows it.
// Errors are fault.Invalid, with a reason of this package where it isn't the kind's.
func Unframe(records []byte) (body []byte, crc uint32, rest []byte, err error) {
	if len(records) < FrameLen {
		return nil, 0, nil, invalid("%d bytes are too few for a record batch, whose frame is %d bytes", len(records), FrameLen)
	}
	if m := records[magicInFrame]; m != magic {
		return nil, 0, nil, invalid("record batch format version %d is not supported; use version %d, which Kafka 0.11 and later clients send", int8(m), magic)
	}
	n := int64(int32(binary.BigEndian.Uint32(records[lengthInFrame:]))) - framedBefore
	if n < HeadLen || n > int64(len(records)-FrameLen) {
		return nil, 0, nil, invalid("a record batch claims a body of %d bytes; %d follow", n, len(records)-FrameLen)
	}
	body, rest = records[FrameLen:FrameLen+n:FrameLen+n], records[FrameLen+n:]
	crc = binary.BigEndian.Uint32(records[crcInFrame:])
	if have := Checksum(body); have != crc {
		return nil, 0, nil, fault.New(fault.Invalid, "the record batch was corrupted in transit: its CRC is %08x, but its header says %08x", have, crc).WithReason(ReasonCorruptMessage)
	}
	return body, crc, rest, nil
}

func invalid(format string, args ...any) error {
	return fault.New(fault.Invalid, format, args...).WithReason(ReasonInvalidRecord)
}
