package recordbatch

import (
	"bytes"
	"encoding/binary"
	"io"
	"runtime"
	"strconv"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/internal/fault"
)

// Codec is how a batch's records are compressed.
type Codec uint8

// Kafka's codecs, by their numbers in a batch's attributes.
const (
	None Codec = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

// String returns the codec's name in Kafka's configuration.
func (c Codec) String() string {
	names := [...]string{"none", "gzip", "snappy", "lz4", "zstd"}
	if int(c) < len(names) {
		return names[c]
	}
	return strconv.Itoa(int(c))
}

// zstdMostPerByte bounds how far zstd can expand: a block of 4 bytes stands for at most 128 KiB. A frame that claims more lies.
const zstdMostPerByte = 128 << 10 / 4

// A zstd frame's window size is in its byte zstdWindowAt: the lowest three bits are eighths, the others the exponent, from 1 KiB on. zstdWindow is MaxUnpackedBytes.
const (
	zstdWindowAt = 5
	zstdWindow   = (26 - 10) << 3
)

// snappyMostPerByte does so for snappy: a copy in 2 bytes stands for at most 11, one in 3 for at most 64.
const snappyMostPerByte = 22

// processors is read at the start, because a node has only one under a light load.
var processors = runtime.GOMAXPROCS(0)

// The zstd coders keep only scratch memory and may be used by several goroutines at once.
var (
	zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(processors), zstd.WithEncoderLevel(zstd.SpeedFastest))
	})
	zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(processors), zstd.WithDecoderMaxMemory(MaxUnpackedBytes))
	})
)

// Readers of the codecs that work on streams; they keep their memory.
var (
	gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
	lz4Readers  = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
)

// unpack returns src, decompressed to the memory of *buf, at most limit bytes.
func (c Codec) unpack(src []byte, buf *[]byte, limit int) ([]byte, error) {
	var out []byte
	var err error
	switch c {
	case Gzip:
		r := gzipReaders.Get().(*gzip.Reader)
		defer gzipReaders.Put(r)
		if err = r.Reset(bytes.NewReader(src)); err == nil {
			out, err = readAll(r, *buf, len(src), limit)
		}
	case Snappy:
		out, err = unpackSnappy(src, (*buf)[:0], limit)
	case LZ4:
		r := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(r)
		r.Reset(bytes.NewReader(src))
		out, err = readAll(r, *buf, len(src), limit)
		r.Reset(nil)
	case Zstd:
		out, err = unpackZstd(src, (*buf)[:0], limit)
	default:
		return nil, unknownCodec(c)
	}
	if cap(out) > cap(*buf) {
		*buf = out
	}
	if err != nil {
		if fault.KindOf(err) == fault.TooLarge {
			return nil, err
		}
		return nil, fault.Wrap(fault.Corrupted, err, "the record batch cannot be decompressed (%s)", c)
	}
	return out, nil
}

// readAll reads r into buf's memory. Most batches of records shrink to a quarter at best, so that memory grows once or twice.
func readAll(r io.Reader, buf []byte, packed, limit int) ([]byte, error) {
	buf = buf[:0]
	if first := min(4*packed, limit) + 1; cap(buf) < first {
		buf = make([]byte, 0, first)
	}
	for {
		if len(buf) == cap(buf) {
			buf = grown(buf, 2*cap(buf))
		}
		n, err := r.Read(buf[len(buf):min(cap(buf), limit+1)])
		buf = buf[:len(buf)+n]
		switch {
		case len(buf) > limit:
			return buf, tooLarge(limit)
		case err == io.EOF:
			return buf, nil
		case err != nil:
			return buf, err
		}
	}
}

func grown(buf []byte, size int) []byte {
	out := make([]byte, len(buf), size)
	copy(out, buf)
	return out
}

func unpackZstd(src, dst []byte, limit int) ([]byte, error) {
	var h zstd.Header
	if err := h.Decode(src); err != nil {
		return dst, err
	}
	if h.HasFCS && h.FrameContentSize > uint64(len(src))*zstdMostPerByte {
		return dst, fault.New(fault.Corrupted, "%d compressed bytes declare a size of %d bytes", len(src), h.FrameContentSize)
	}
	if h.HasFCS && h.FrameContentSize > uint64(limit) {
		return dst, tooLarge(limit)
	}
	if h.WindowSize > MaxUnpackedBytes && !h.SingleSegment && !h.Skippable {
		// Level 22 looks back by up to 128 MiB, which the decoder refuses. In what may be unpacked nothing is so far away.
		src = bytes.Clone(src)
		src[zstdWindowAt] = zstdWindow
	}
	dec, err := zstdDecoder()
	if err != nil {
		return dst, err
	}
	out, err := dec.DecodeAll(src, dst)
	if err == zstd.ErrDecoderSizeExceeded || len(out) > limit {
		return out, tooLarge(limit)
	}
	return out, err
}

// javaSnappy begins the form of Java's snappy library: blocks with their sizes (big-endian, 32 bits) behind a header of 16 bytes.
var javaSnappy = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const javaSnappyHeader = 16

func unpackSnappy(src, dst []byte, limit int) ([]byte, error) {
	if len(src) < javaSnappyHeader || !bytes.HasPrefix(src, javaSnappy) {
		return unpackBlock(src, dst, limit)
	}
	var err error
	for rest := src[javaSnappyHeader:]; len(rest) > 0; {
		if len(rest) < 4 {
			return dst, fault.New(fault.Corrupted, "a block has no size")
		}
		n := binary.BigEndian.Uint32(rest)
		if rest = rest[4:]; uint64(n) > uint64(len(rest)) {
			return dst, fault.New(fault.Corrupted, "a block claims %d bytes; %d follow", n, len(rest))
		}
		if dst, err = unpackBlock(rest[:n], dst, limit); err != nil {
			return dst, err
		}
		rest = rest[n:]
	}
	return dst, nil
}

// unpackBlock appends a block of snappy to dst.
func unpackBlock(src, dst []byte, limit int) ([]byte, error) {
	n, err := s2.DecodedLen(src)
	switch {
	case err != nil:
		return dst, err
	case n > len(src)*snappyMostPerByte:
		return dst, fault.New(fault.Corrupted, "%d compressed bytes declare a size of %d bytes", len(src), n)
	case n > limit-len(dst):
		return dst, tooLarge(limit)
	}
	if cap(dst)-len(dst) < n {
		dst = grown(dst, max(len(dst)+n, 2*cap(dst)))
	}
	if _, err = s2.Decode(dst[len(dst):len(dst)+n], src); err != nil {
		return dst, err
	}
	return dst[:len(dst)+n], nil
}

// pack appends src, compressed, to dst.
func (c Codec) pack(dst, src []byte) ([]byte, error) {
	switch c {
	case Gzip:
		return packStream(dst, src, func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) })
	case Snappy:
		n := s2.MaxEncodedLen(len(src))
		if cap(dst)-len(dst) < n {
			dst = grown(dst, len(dst)+n)
		}
		return dst[:len(dst)+len(s2.EncodeSnappy(dst[len(dst):len(dst)+n], src))], nil
	case LZ4:
		return packStream(dst, src, func(w io.Writer) io.WriteCloser {
			z := lz4.NewWriter(w)
			// Java's consumers read blocks that don't depend on each other, which is what the library writes; they are 64 KiB as Java's.
			_ = z.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false))
			return z
		})
	case Zstd:
		enc, err := zstdEncoder()
		if err != nil {
			return dst, err
		}
		return enc.EncodeAll(src, dst), nil
	}
	return dst, unknownCodec(c)
}

func packStream(dst, src []byte, open func(io.Writer) io.WriteCloser) ([]byte, error) {
	out := bytes.NewBuffer(dst)
	w := open(out)
	if _, err := w.Write(src); err != nil {
		return dst, err
	}
	err := w.Close()
	return out.Bytes(), err
}

func unknownCodec(c Codec) error {
	return fault.New(fault.Unsupported, "unknown compression %d; this version supports gzip, snappy, lz4 and zstd", uint8(c))
}

func tooLarge(limit int) error {
	return fault.New(fault.TooLarge, "a record batch exceeds the limit of %d bytes when decompressed", limit)
}
