package pebblefile

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// Pebble divides a WAL into blocks, and a record into chunks that do not cross blocks. Integers are little-endian.
//
//	checksum:4 length:2 type:1 number of the WAL:4 [synced:8] payload
//
// The checksum covers everything from the type on. synced is a lower bound of the WAL's durable size; a store's first WAL lacks it. The end of a
// block that has no space for a header is padding. A closed WAL ends with a trailer, which is an empty chunk with the next number and no checksum.
const (
	walBlock                      = 32 << 10
	shortHeader, longHeader       = 11, 19
	firstShortType, firstLongType = 5, 9 // each is the first of four types: whole record, first, middle and last part

	checksumDelta, checksumRotation = 0xa282ead8, 17

	digestFrom  = 8         // after the sequence number, which Pebble assigns later
	digestBytes = 1 + 1 + 8 // kind, length and value
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type walChunk struct {
	header      int
	payload     []byte
	first, last bool
	synced      int64
}

func (c walChunk) size() int { return c.header + len(c.payload) }

// pebbleCRC returns the CRC-32C for which Pebble has stored the first four bytes of b.
func pebbleCRC(b []byte) uint32 {
	return bits.RotateLeft32(binary.LittleEndian.Uint32(b)-checksumDelta, -checksumRotation)
}

// parseChunkHeader parses the chunk with which the rest of a block begins, without verifying it.
func parseChunkHeader(b []byte, wal uint32) (c walChunk, ok bool) {
	le := binary.LittleEndian
	if len(b) < shortHeader || le.Uint32(b[7:]) != wal || b[6] < firstShortType || b[6] >= firstLongType+4 {
		return c, false
	}
	if c.header = shortHeader; b[6] >= firstLongType {
		c.header = longHeader
	}
	end := c.header + int(le.Uint16(b[4:]))
	if end > len(b) {
		return c, false
	}
	if c.header == longHeader {
		c.synced = int64(le.Uint64(b[shortHeader:]))
	}
	part := (b[6] - firstShortType) % 4
	c.payload, c.first, c.last = b[c.header:end], part <= 1, part == 0 || part == 3
	return c, true
}

func parseChunk(b []byte, wal uint32) (walChunk, bool) {
	c, ok := parseChunkHeader(b, wal)
	return c, ok && crc32.Checksum(b[6:c.size()], castagnoli) == pebbleCRC(b)
}

// correctChunk flips the one bit that makes a chunk valid, if there is one. Larger damage looks like one wrong bit up to once in 16,000
// cases, so the caller must confirm the result with hasDigest.
func correctChunk(b []byte, wal uint32) (walChunk, bool) {
	for bit := range 8 * min(shortHeader, len(b)) {
		b[bit/8] ^= 1 << (bit % 8)
		if c, ok := parseChunk(b, wal); ok {
			return c, true
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
	c, ok := parseChunkHeader(b, wal)
	if !ok {
		return c, false
	}
	// A CRC is linear, so the effect of a wrong bit depends only on its distance from the end.
	difference, effect := crc32.Checksum(b[6:c.size()], castagnoli)^pebbleCRC(b), uint32(1)
	for bit := 8*c.size() - 1; bit >= 8*shortHeader; bit-- {
		if effect = effect>>1 ^ (effect&1)*crc32.Castagnoli; effect == difference {
			b[bit/8] ^= 1 << (bit % 8)
			return parseChunk(b, wal)
		}
	}
	return c, false
}

// isTrailer reports whether b begins with a WAL's trailer, with at most one wrong bit.
func isTrailer(b []byte, wal uint32) bool {
	if len(b) < shortHeader {
		return false
	}
	wrong := 0
	for i, want := range binary.LittleEndian.AppendUint32([]byte{6: firstShortType}, wal+1) {
		wrong += bits.OnesCount8(b[i] ^ want)
	}
	return wrong <= 1
}

// AppendDigest ends a batch with a checksum that is independent of its chunks' CRCs. Pebble writes it to the WAL and otherwise ignores it.
func AppendDigest(b *pebble.Batch) {
	var sum [8]byte
	binary.LittleEndian.PutUint64(sum[:], xxhash.Sum64(b.Repr()[digestFrom:]))
	_ = b.LogData(sum[:], nil) // it cannot fail
}

// hasDigest reports whether a record of a WAL ends with the checksum of AppendDigest.
func hasDigest(batch []byte) bool {
	end := len(batch) - digestBytes
	return end >= batchrepr.HeaderLen && xxhash.Sum64(batch[digestFrom:end]) == binary.LittleEndian.Uint64(batch[len(batch)-8:])
}
