package partition

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sort"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// A segment is an object in the archive that holds consecutive batches of one stream in one partition:
//
//	magic, block*, footer, length of the footer:4, CRC-32C of the footer:4
//
// The footer lists the blocks, so that the object can be interpreted without its cluster. Readers do not fetch it, because the segment log has a copy.
// The object is a function of its batches, so a replica that still has them can recreate it.
const (
	segmentMagic = "millrace segment 1\n"
	blockBytes   = 1 << 20 // before compression; a larger batch is a block by itself
)

// SegmentDirectory returns the directory of a cluster's segments in an archive.
func SegmentDirectory(cluster string) string { return "segments/" + cluster }

// PartitionDirectory returns the directory of one partition's segments. It has a subdirectory for each stream.
func PartitionDirectory(cluster string, p ids.PartitionID) string {
	return fmt.Sprintf("%s/%04d", SegmentDirectory(cluster), p)
}

// segmentName is the parsed name of a segment.
type segmentName struct {
	cluster   string
	partition ids.PartitionID
	stream    ids.StreamID
	base, end ids.Offset
	term      term   // of the primary that uploaded it, the only term in which it can enter the segment log
	nonce     string // differs between attempts, so that deleting an abandoned upload cannot hit its successor
}

const nonceLen = 8

func newNonce() string { return rand.Text()[:nonceLen] }

func (n segmentName) String() string {
	return fmt.Sprintf("%s/%d/%020d-%020d-%v-%s.segment", PartitionDirectory(n.cluster, n.partition), n.stream, n.base, n.end, n.term, n.nonce)
}

func parseSegmentName(name string) (n segmentName, ok bool) {
	parts := strings.SplitN(name, "/", 3)
	if len(parts) != 3 || strings.Trim(parts[1], ".") == "" {
		return n, false
	}
	n.cluster = parts[1]
	_, err := fmt.Sscanf(parts[2], "%d/%d/%d-%d-%d.%d-%8s.segment", &n.partition, &n.stream, &n.base, &n.end, &n.term.epoch, &n.term.boot, &n.nonce)
	return n, err == nil && n.base < n.end && !strings.Contains(n.nonce, "/") && n.String() == name
}

// segment is a decoded entry of a segment log.
type segment struct {
	*internalv1.Segment
	base, end ids.Offset // of the entry; the first block begins earlier if retention had removed a part of it
	at        place      // of the entry in the segment log
	last      []header   // of each block
}

// decodeSegment decodes an entry of a segment log. Errors: Corrupted.
func decodeSegment(h *header, payload []byte) (*segment, error) {
	g := &segment{Segment: &internalv1.Segment{}, base: h.base, end: h.end(), at: place{h.base, h.streamBytes, h.lsn}}
	bad := func() error {
		return fault.New(fault.Corrupted, "partition %d, stream %d: the description of the segment at offset %d is invalid", h.partition, ownerOf(h.stream), h.base)
	}
	if proto.Unmarshal(payload, g.Segment) != nil || len(g.Blocks) == 0 || ids.Offset(g.Blocks[0].Base) > g.base {
		return nil, bad()
	}
	g.last = make([]header, len(g.Blocks))
	for i, b := range g.Blocks {
		if g.last[i].decode(b.LastHeader) != nil || ids.Offset(b.Base) > g.last[i].base || i > 0 && ids.Offset(b.Base) != g.last[i-1].end() {
			return nil, bad()
		}
		if g.Name != "" && (b.Size == 0 || b.Size > b.RawSize || b.RawSize > formats.MaxUncompressedBytes) {
			return nil, bad()
		}
	}
	if g.newest().end() != g.end {
		return nil, bad()
	}
	return g, nil
}

// newest returns the header of the segment's last batch.
func (g *segment) newest() *header { return &g.last[len(g.last)-1] }

// blockOf returns the index of the block that holds an offset, or the number of blocks if the offset is beyond them.
func (g *segment) blockOf(o ids.Offset) int {
	return sort.Search(len(g.last), func(i int) bool { return g.last[i].end() > o })
}

// bytesAfter is the number of payload bytes in the stream up to the end of the batch.
func (h *header) bytesAfter() uint64 { return h.streamBytes + uint64(h.payloadLen) }

// segmentWriter builds a segment in memory.
type segmentWriter struct {
	object []byte
	blocks []*internalv1.SegmentBlock
	raw    []byte // of the last block, until it is sealed
	bytes  int    // of all batches, before compression
	end    ids.Offset
}

func newSegmentWriter(capacity int) *segmentWriter {
	return &segmentWriter{object: append(make([]byte, 0, capacity), segmentMagic...)}
}

// add appends a batch. stored is its header and payload.
func (w *segmentWriter) add(h *header, stored []byte) error {
	if len(w.raw)+len(stored) > blockBytes {
		if err := w.seal(); err != nil {
			return err
		}
	}
	if len(w.raw) == 0 {
		w.blocks = append(w.blocks, &internalv1.SegmentBlock{Base: uint64(h.base), StreamBytes: h.streamBytes})
	}
	b := w.blocks[len(w.blocks)-1]
	b.LastHeader = append(b.LastHeader[:0], stored[:headerLen]...)
	w.raw, w.bytes, w.end = append(w.raw, stored...), w.bytes+len(stored), h.end()
	return nil
}

func (w *segmentWriter) seal() (err error) {
	if len(w.raw) == 0 {
		return nil
	}
	at := len(w.object)
	if w.object, err = formats.Compress(w.object, w.raw, millracev1.Compression_COMPRESSION_ZSTD); err != nil {
		return err
	}
	if len(w.object)-at >= len(w.raw)-len(w.raw)/16 { // not worth decompressing
		w.object = append(w.object[:at], w.raw...)
	}
	b := w.blocks[len(w.blocks)-1]
	b.Position, b.Size, b.RawSize = uint64(at), uint32(len(w.object)-at), uint32(len(w.raw))
	b.Crc32C = crc32.Checksum(w.object[at:], castagnoli)
	w.raw = w.raw[:0]
	return nil
}

// finish completes w.object, and returns its size, hash and blocks.
func (w *segmentWriter) finish() (*internalv1.Segment, error) {
	if err := w.seal(); err != nil {
		return nil, err
	}
	d := &internalv1.Segment{Blocks: w.blocks}
	footer, err := proto.MarshalOptions{Deterministic: true}.Marshal(d)
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "encode the footer of a segment")
	}
	w.object = binary.LittleEndian.AppendUint32(append(w.object, footer...), uint32(len(footer)))
	w.object = binary.LittleEndian.AppendUint32(w.object, crc32.Checksum(footer, castagnoli))
	sum := sha256.Sum256(w.object)
	d.Size, d.Sha256 = uint64(len(w.object)), sum[:]
	return d, nil
}

// block is a decoded block. It is immutable.
type block struct {
	raw    []byte
	starts []uint32 // of its batches in raw
}

// decodeBlock verifies the stored bytes of a block against its description. Errors: Corrupted.
func decodeBlock(b *internalv1.SegmentBlock, stored []byte) (*block, error) {
	if crc32.Checksum(stored, castagnoli) != b.Crc32C {
		return nil, fault.New(fault.Corrupted, "the block at byte %d fails its checksum", b.Position)
	}
	out := &block{raw: stored}
	if b.Size != b.RawSize {
		var err error
		if out.raw, err = formats.Decompress(nil, stored, millracev1.Compression_COMPRESSION_ZSTD, int(b.RawSize)); err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "the block at byte %d", b.Position)
		}
	}
	var h header
	next, last := ids.Offset(b.Base), []byte(nil)
	for at := 0; at < len(out.raw); at += headerLen + int(h.payloadLen) {
		rest := out.raw[at:]
		if h.decode(rest) != nil || h.base != next || int(h.payloadLen) > len(rest)-headerLen || h.checkPayload(rest[headerLen:][:h.payloadLen]) != nil {
			return nil, fault.New(fault.Corrupted, "the block at byte %d has no valid batch at offset %d", b.Position, next)
		}
		out.starts, next, last = append(out.starts, uint32(at)), h.end(), rest[:headerLen]
	}
	if len(last) == 0 || string(last) != string(b.LastHeader) {
		return nil, fault.New(fault.Corrupted, "the block at byte %d ends with the wrong batch", b.Position)
	}
	return out, nil
}

// batch returns the i-th batch.
func (b *block) batch(i int) (h header, payload []byte) {
	stored := b.raw[b.starts[i]:]
	_ = h.decode(stored) // decodeBlock has verified it
	return h, stored[headerLen:][:h.payloadLen:h.payloadLen]
}

// search returns the index of the first batch for which the monotonic predicate keep is true, or the number of batches.
func (b *block) search(keep func(*header) bool) int {
	return sort.Search(len(b.starts), func(i int) bool {
		h, _ := b.batch(i)
		return keep(&h)
	})
}
