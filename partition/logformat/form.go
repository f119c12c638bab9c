package logformat

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// Form is how a batch's payload is stored. Forms other than Original need cluster version 18.
type Form uint8

const (
	// Original is the payload as it was appended.
	Original Form = iota
	// Recompressed has the same records and codec, but other bytes. A sealed batch takes this form when it is restored.
	// An erasure also gives it to the batches and segment entries that it rewrites.
	//
	//	length:4, CRC-32C:4, payload
	Recompressed
	// Sealed has its records in the column file of its range, and only a stub in their place:
	//
	//	CRC-32C of the uncompressed payload:4, codec of a Kafka batch:1
	Sealed

	formShift       = 6
	recompressedLen = 8
	// StubLen is the length of a sealed batch's stored payload.
	StubLen = 5
)

// Seal returns the header and the stub that replace a batch. checksum is that of its uncompressed payload.
func (h Header) Seal(checksum uint32, codec recordbatch.Codec) []byte {
	h.Form = Sealed
	stub := binary.LittleEndian.AppendUint32(h.Bytes(StubLen), checksum)
	return append(stub, byte(codec))
}

// Bytes returns the encoded header, with capacity for a payload of some bytes.
func (h *Header) Bytes(payload int) []byte {
	dst := make([]byte, HeaderLen, HeaderLen+payload)
	h.Encode(dst)
	return dst
}

// StubChecksum returns the checksum that the rebuilt payload of a sealed batch must have.
func StubChecksum(stub []byte) uint32 { return binary.LittleEndian.Uint32(stub) }

// StubCodec returns the codec with which a sealed Kafka batch arrived.
func StubCodec(stub []byte) recordbatch.Codec { return recordbatch.Codec(stub[StubLen-1]) }

// Unseal compresses the rebuilt payload of a sealed batch as it arrived, and returns it in the form that it sets in the header.
func (h *Header) Unseal(stub, raw []byte) (payload []byte, err error) {
	payload = make([]byte, recompressedLen, recompressedLen+h.PayloadLen)
	if h.Kafka {
		payload, err = recordbatch.AppendCompressed(payload, raw, StubCodec(stub))
	} else {
		payload, err = formats.Compress(payload, raw, h.Compression)
	}
	if err != nil {
		return nil, err
	}
	body := payload[recompressedLen:]
	sum := crc32.Checksum(body, castagnoli)
	if h.Form = Original; len(body) == int(h.PayloadLen) && sum == h.PayloadCRC {
		return body, nil
	}
	h.Form = Recompressed
	binary.LittleEndian.PutUint32(payload, uint32(len(body)))
	binary.LittleEndian.PutUint32(payload[4:], sum)
	return payload, nil
}

// storedLen returns the length of the stored payload at the beginning of rest. It may exceed that of rest.
func (h *Header) storedLen(rest []byte) int {
	switch {
	case h.Form == Original:
		return int(h.PayloadLen)
	case h.Form == Sealed:
		return StubLen
	case len(rest) < recompressedLen:
		return recompressedLen
	}
	return recompressedLen + int(binary.LittleEndian.Uint32(rest))
}

func (h *Header) checkForm(payload []byte) error {
	if len(payload) != h.storedLen(payload) ||
		h.Form == Recompressed && crc32.Checksum(payload[recompressedLen:], castagnoli) != binary.LittleEndian.Uint32(payload[4:]) {
		return fault.New(fault.Corrupted, "batch %d of partition %d fails its checksum", h.LSN, h.Partition)
	}
	return nil
}

// describeForm adjusts a batch whose Payload is the stored one.
func (h *Header) describeForm(b *Batch) {
	stored := b.Payload
	if h.Form == Recompressed {
		b.Payload, b.CRC = stored[recompressedLen:], binary.LittleEndian.Uint32(stored[4:])
		return
	}
	b.Payload, b.CRC, b.Codec, b.Compression = nil, StubChecksum(stored), StubCodec(stored), millracev1.Compression_COMPRESSION_NONE
}
