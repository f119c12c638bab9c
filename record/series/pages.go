package series

import (
	"encoding/binary"
	"runtime"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/record/formats"
)

// A file is read in pages, each of which ends with its CRC-32C. All but the groups of entries are compressed.

// extent locates a page, relative to the end of the file's header.
type extent struct{ from, to int64 }

const (
	checksumLen = 4
	// pageBytes is the size at which a page of keys or batches ends, before compression.
	pageBytes = 64 << 10
	// maxPageBytes exceeds the memory of a full head.
	maxPageBytes = 512 << 20
	// minCompressBytes is the size below which zstd's framing outweighs what it saves.
	minCompressBytes = 32
)

// The first byte of compressed data.
const (
	methodRaw = iota
	methodZstd
)

// processors is read at the start, because a node has only one under a light load.
var processors = runtime.GOMAXPROCS(0)

// The zstd coders may be used concurrently. Their options are constant and valid, so they cannot fail.
var (
	zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(2*pageBytes), zstd.WithLowerEncoderMem(true))
		return e
	})
	zstdDecoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(processors), zstd.WithDecoderMaxMemory(maxPageBytes))
		return d
	})
)

func appendCompressed(dst, data []byte) []byte {
	if len(data) >= minCompressBytes {
		if out := zstdEncoder().EncodeAll(data, append(dst, methodZstd)); len(out) < len(dst)+len(data) {
			return out
		}
	}
	return append(append(dst, methodRaw), data...)
}

// decompress may return a part of its argument.
func decompress(stored []byte) ([]byte, error) {
	if len(stored) == 0 {
		return nil, errDamaged
	}
	if stored[0] == methodRaw {
		return stored[1:], nil
	}
	data, err := zstdDecoder().DecodeAll(stored[1:], nil)
	if err != nil {
		return nil, errDamaged
	}
	return data, nil
}

// appendChecksum ends the page that begins at a position of dst.
func appendChecksum(dst []byte, from int) []byte {
	return binary.LittleEndian.AppendUint32(dst, formats.Checksum(dst[from:]))
}

// checked returns a page without its checksum.
func checked(page []byte) ([]byte, error) {
	n := len(page) - checksumLen
	if n < 0 || formats.Checksum(page[:n]) != binary.LittleEndian.Uint32(page[n:]) {
		return nil, errDamaged
	}
	return page[:n], nil
}

// read returns bytes of the file, in buf if they fit.
func (f *File) read(e extent, buf []byte) ([]byte, error) {
	if e.from < 0 || e.to < e.from || e.to > f.end-f.body {
		return nil, errDamaged
	}
	buf = slices.Grow(buf[:0], int(e.to-e.from))[:e.to-e.from]
	f.BytesRead += int64(len(buf))
	_, err := f.file.ReadAt(buf, f.body+e.from)
	return buf, err
}

func (f *File) readPage(e extent) ([]byte, error) {
	page, err := f.read(e, nil)
	if err == nil {
		page, err = checked(page)
	}
	if err != nil {
		return nil, err
	}
	return decompress(page)
}
