package logformat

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
//	magic, {block, column file if the block has sealed batches}*, footer, length of the footer:4, CRC-32C of the footer:4
//
// The footer lists the blocks, so that the object can be interpreted without its cluster. Readers do not fetch it, because the segment log has a copy.
// The object is a function of its batches and column files, so a replica that still has them can recreate it.
const (
	segmentMagic = "millrace segment 1\n"
	BlockBytes   = 1 << 20 // the size of a block before compression; a larger batch is a block by itself
	// sealedBlockBytes takes its place for a block with a column file. It has room for the headers of a file of single-record batches.
	sealedBlockBytes = 4 << 20
)

// SegmentDirectory returns the directory of a cluster's segments in an archive.
func SegmentDirectory(cluster string) string { return "segments/" + cluster }

// PartitionDirectory returns the directory of one partition's segments. It has a subdirectory for each stream.
func PartitionDirectory(cluster string, p ids.PartitionID) string {
	return fmt.Sprintf("%s/%04d", SegmentDirectory(cluster), p)
}

// SegmentName is the parsed name of a segment.
type SegmentName struct {
	Cluster   string
	Partition ids.PartitionID
	Stream    ids.StreamID
	Base, End ids.Offset
	Term      Term   // of the primary that uploaded it, the only term in which it can enter the segment log
	Nonce     string // differs between attempts, so that deleting an abandoned upload cannot hit its successor
}

const nonceLen = 8

// NewNonce returns a random SegmentName.Nonce.
func NewNonce() string { return rand.Text()[:nonceLen] }

// ErasedNonce returns the SegmentName.Nonce of a segment that was rewritten for a mask. NewNonce never returns it.
func ErasedNonce(m Mask) string {
	return fmt.Sprintf("e%x", sha256.Sum256(fmt.Append(m.Offsets.Encode(), m.Index, m.Through)))[:nonceLen]
}

// String returns the object's name in the archive.
func (n SegmentName) String() string {
	return fmt.Sprintf("%s/%d/%020d-%020d-%v-%s.segment", PartitionDirectory(n.Cluster, n.Partition), n.Stream, n.Base, n.End, n.Term, n.Nonce)
}

// ParseSegmentName is the inverse of SegmentName.String. It rejects names that could leave the segment directory.
func ParseSegmentName(name string) (n SegmentName, ok bool) {
	parts := strings.SplitN(name, "/", 3)
	if len(parts) != 3 || strings.Trim(parts[1], ".") == "" {
		return n, false
	}
	n.Cluster = parts[1]
	_, err := fmt.Sscanf(parts[2], "%d/%d/%d-%d-%d.%d-%8s.segment", &n.Partition, &n.Stream, &n.Base, &n.End, &n.Term.Epoch, &n.Term.Boot, &n.Nonce)
	return n, err == nil && n.Base < n.End && !strings.Contains(n.Nonce, "/") && n.String() == name
}

// Segment is a decoded entry of a segment log.
type Segment struct {
	*internalv1.Segment
	Base, End ids.Offset // of the entry; the first block begins earlier if retention had removed a part of it
	At        Position   // of the entry in the segment log
	Last      []Header   // the last header of each block
}

// DecodeSegment decodes an entry of a segment log. Errors: Corrupted.
func DecodeSegment(h *Header, payload []byte) (*Segment, error) {
	g := &Segment{Segment: &internalv1.Segment{}, Base: h.Base, End: h.End(), At: Position{h.Base, h.StreamBytes, h.LSN}}
	bad := func() error {
		return fault.New(fault.Corrupted, "partition %d, stream %d: the description of the segment at offset %d is invalid", h.Partition, OwnerOf(h.Stream), h.Base)
	}
	if h.Form == Recompressed {
		payload = payload[recompressedLen:]
	}
	if proto.Unmarshal(payload, g.Segment) != nil || len(g.Blocks) == 0 || ids.Offset(g.Blocks[0].Base) > g.Base {
		return nil, bad()
	}
	g.Last = make([]Header, len(g.Blocks))
	for i, b := range g.Blocks {
		if g.Last[i].Decode(b.LastHeader) != nil || ids.Offset(b.Base) > g.Last[i].Base || i > 0 && ids.Offset(b.Base) != g.Last[i-1].End() {
			return nil, bad()
		}
		if g.Name != "" && (b.Size == 0 || b.Size > b.RawSize || max(b.RawSize, b.FileSize, b.RebuiltSize) > formats.MaxUncompressedBytes) {
			return nil, bad()
		}
	}
	if g.Newest().End() != g.End {
		return nil, bad()
	}
	return g, nil
}

// Newest returns the header of the segment's last batch.
func (g *Segment) Newest() *Header { return &g.Last[len(g.Last)-1] }

// Reach returns the offsets of which the segment has had data since its upload. Its column files may extend beyond its batches.
func (g *Segment) Reach() (from, to ids.Offset) {
	if g.ReachTo > 0 {
		return ids.Offset(g.ReachFrom), ids.Offset(g.ReachTo)
	}
	from, to = ids.Offset(g.Blocks[0].Base), g.End
	for _, b := range g.Blocks {
		if b.FileSize > 0 {
			from, to = min(from, ids.Offset(b.FileFrom)), max(to, ids.Offset(b.FileEnd))
		}
	}
	return from, to
}

// BlockOf returns the index of the block that holds an offset, or the number of blocks if the offset is beyond them.
func (g *Segment) BlockOf(o ids.Offset) int {
	return sort.Search(len(g.Last), func(i int) bool { return g.Last[i].End() > o })
}

// SegmentWriter builds a segment in memory.
type SegmentWriter struct {
	Object []byte // complete after Finish
	Blocks []*internalv1.SegmentBlock
	raw    []byte      // of the last block, until it is complete
	File   SegmentFile // of the last block; zero if it has none
	Bytes  int         // of all batches as they were appended
	End    ids.Offset  // after the last batch
}

// SegmentFile is a column file in a segment.
type SegmentFile struct {
	Content      []byte
	From, End    ids.Offset // of its range
	RebuiltBytes int
}

// NewSegmentWriter returns a writer whose buffer has a capacity in bytes.
func NewSegmentWriter(capacity int) *SegmentWriter {
	return &SegmentWriter{Object: append(make([]byte, 0, capacity), segmentMagic...)}
}

// BeginFile starts a block for the batches that follow, up to the end of their column file.
func (w *SegmentWriter) BeginFile(f SegmentFile) error {
	err := w.endBlock()
	w.File = f
	return err
}

// Add appends a batch with its stored payload. A sealed batch must be in the range of w.File.
func (w *SegmentWriter) Add(h *Header, payload []byte) error {
	limit, err := BlockBytes, error(nil)
	if h.Base < w.File.End {
		limit = sealedBlockBytes
	} else if w.File.End != 0 {
		err = w.BeginFile(SegmentFile{})
	}
	if err == nil && len(w.raw)+HeaderLen+len(payload) > limit {
		err = w.endBlock()
	}
	if err != nil {
		return err
	}
	if len(w.raw) == 0 {
		w.Blocks = append(w.Blocks, &internalv1.SegmentBlock{Base: uint64(h.Base), StreamBytes: h.StreamBytes, LastHeader: make([]byte, HeaderLen)})
	}
	b := w.Blocks[len(w.Blocks)-1]
	h.Encode(b.LastHeader)
	w.raw, w.Bytes, w.End = append(append(w.raw, b.LastHeader...), payload...), w.Bytes+HeaderLen+int(h.PayloadLen), h.End()
	return nil
}

func (w *SegmentWriter) endBlock() (err error) {
	if len(w.raw) == 0 {
		return nil
	}
	at := len(w.Object)
	if w.Object, err = formats.Compress(w.Object, w.raw, millracev1.Compression_COMPRESSION_ZSTD); err != nil {
		return err
	}
	if len(w.Object)-at >= len(w.raw)-len(w.raw)/16 { // not worth decompressing
		w.Object = append(w.Object[:at], w.raw...)
	}
	b := w.Blocks[len(w.Blocks)-1]
	b.Position, b.Size, b.RawSize = uint64(at), uint32(len(w.Object)-at), uint32(len(w.raw))
	b.Crc32C = crc32.Checksum(w.Object[at:], castagnoli)
	b.FileSize, b.FileEnd, b.RebuiltSize = uint32(len(w.File.Content)), uint64(w.File.End), uint32(w.File.RebuiltBytes)
	b.FileFrom = uint64(w.File.From)
	w.raw, w.Object = w.raw[:0], append(w.Object, w.File.Content...)
	return nil
}

// Finish completes w.Object, and returns its size, hash and blocks.
func (w *SegmentWriter) Finish() (*internalv1.Segment, error) {
	if err := w.endBlock(); err != nil {
		return nil, err
	}
	d := &internalv1.Segment{Blocks: w.Blocks}
	footer, err := proto.MarshalOptions{Deterministic: true}.Marshal(d)
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "encode the footer of a segment")
	}
	w.Object = binary.LittleEndian.AppendUint32(append(w.Object, footer...), uint32(len(footer)))
	w.Object = binary.LittleEndian.AppendUint32(w.Object, crc32.Checksum(footer, castagnoli))
	sum := sha256.Sum256(w.Object)
	d.Size, d.Sha256 = uint64(len(w.Object)), sum[:]
	return d, nil
}

// DescribeObject returns what Finish has returned for an object. Errors: Corrupted.
func DescribeObject(object []byte) (*internalv1.Segment, error) {
	d, end := &internalv1.Segment{}, len(object)-8
	if end >= 0 {
		footer := object[max(0, end-int(binary.LittleEndian.Uint32(object[end:]))):end]
		if crc32.Checksum(footer, castagnoli) == binary.LittleEndian.Uint32(object[end+4:]) && proto.Unmarshal(footer, d) == nil && len(d.Blocks) > 0 {
			sum := sha256.Sum256(object)
			d.Size, d.Sha256 = uint64(len(object)), sum[:]
			return d, nil
		}
	}
	return nil, fault.New(fault.Corrupted, "the segment has no valid footer")
}

// Block is a decoded block. It is immutable.
type Block struct {
	raw    []byte
	starts []uint32 // of its batches in raw
}

// DecodeBlock verifies the stored bytes of a block against its description. Errors: Corrupted.
func DecodeBlock(b *internalv1.SegmentBlock, stored []byte) (*Block, error) {
	if crc32.Checksum(stored, castagnoli) != b.Crc32C {
		return nil, fault.New(fault.Corrupted, "the block at byte %d fails its checksum", b.Position)
	}
	out := &Block{raw: stored}
	if b.Size != b.RawSize {
		var err error
		if out.raw, err = formats.Decompress(nil, stored, millracev1.Compression_COMPRESSION_ZSTD, int(b.RawSize)); err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "the block at byte %d", b.Position)
		}
	}
	var h Header
	next, last := ids.Offset(b.Base), []byte(nil)
	for at, size := 0, 0; at < len(out.raw); at += HeaderLen + size {
		rest := out.raw[at:]
		err := h.Decode(rest)
		if err == nil {
			size = h.storedLen(rest[HeaderLen:])
		}
		if err != nil || h.Base != next || size > len(rest)-HeaderLen || h.CheckPayload(rest[HeaderLen:][:size]) != nil {
			return nil, fault.New(fault.Corrupted, "the block at byte %d has no valid batch at offset %d", b.Position, next)
		}
		out.starts, next, last = append(out.starts, uint32(at)), h.End(), rest[:HeaderLen]
	}
	if len(last) == 0 || string(last) != string(b.LastHeader) {
		return nil, fault.New(fault.Corrupted, "the block at byte %d ends with the wrong batch", b.Position)
	}
	return out, nil
}

// Batch returns the i-th batch, with its stored payload.
func (b *Block) Batch(i int) (h Header, payload []byte) {
	stored := b.raw[b.starts[i]:]
	_ = h.Decode(stored) // DecodeBlock has verified it
	size := h.storedLen(stored[HeaderLen:])
	return h, stored[HeaderLen:][:size:size]
}

// Search returns the index of the first batch for which the monotonic predicate keep is true, or the number of batches.
func (b *Block) Search(keep func(*Header) bool) int {
	return sort.Search(len(b.starts), func(i int) bool {
		h, _ := b.Batch(i)
		return keep(&h)
	})
}

// Len returns the number of batches.
func (b *Block) Len() int { return len(b.starts) }
