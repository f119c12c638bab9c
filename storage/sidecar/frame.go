package sidecar

import (
	"bufio"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"io"
	"iter"
	"slices"
	"strings"
)

// A frame is the unit of a sidecar (see fs.go). Integers are little-endian.
//
//	magic:4 CRC-32C:4 offset:8 length:4 data
//
// The checksum is seeded with the identity of the protected file, so that a misplaced frame is invalid. The data is stored inverted, so that a
// deduplicating disk cannot merge it with the original.
type frame struct {
	offset int64
	data   []byte
}

const (
	frameMagic  = "MRF1"
	frameHeader = 4 + 4 + 8 + 4
	// maxStreamedFrame bounds the data of the frames that readFrames returns.
	maxStreamedFrame = 32 << 10
)

var allOnes = []byte(strings.Repeat("\xff", pageBytes))

func invert(b []byte) {
	for piece := range slices.Chunk(b, len(allOnes)) {
		subtle.XORBytes(piece, piece, allOnes)
	}
}

func (f frame) end() int64 { return f.offset + int64(len(f.data)) }

func (f frame) appendTo(dst []byte, seed uint32) []byte {
	le, start := binary.LittleEndian, len(dst)
	dst = le.AppendUint32(append(dst, frameMagic...), 0)
	dst = append(le.AppendUint32(le.AppendUint64(dst, uint64(f.offset)), uint32(len(f.data))), f.data...)
	invert(dst[start+frameHeader:])
	le.PutUint32(dst[start+4:], crc32.Update(seed, castagnoli, dst[start+8:]))
	return dst
}

// parseFrame decodes b, which must be exactly one frame, in place.
func parseFrame(b []byte, seed uint32) (frame, bool) {
	le := binary.LittleEndian
	if len(b) < frameHeader || string(b[:4]) != frameMagic || le.Uint32(b[4:]) != crc32.Update(seed, castagnoli, b[8:]) {
		return frame{}, false
	}
	invert(b[frameHeader:])
	return frame{int64(le.Uint64(b[8:])), b[frameHeader:]}, true
}

// readFrame reads a frame whose position and length of data are known.
func readFrame(r io.ReaderAt, at, length int64, seed uint32) (frame, bool) {
	b := make([]byte, frameHeader+length)
	if n, _ := r.ReadAt(b, at); n < len(b) {
		return frame{}, false
	}
	return parseFrame(b, seed)
}

// readFrames returns the valid frames of r up to its end or its first error, and skips everything else. A frame is valid until the next one.
func readFrames(r io.Reader, seed uint32) iter.Seq[frame] {
	return func(yield func(frame) bool) {
		in := bufio.NewReaderSize(r, 4*maxStreamedFrame)
		for {
			header, err := in.Peek(frameHeader)
			if err != nil {
				return
			}
			skip := 1
			if length := binary.LittleEndian.Uint32(header[16:]); string(header[:4]) == frameMagic && length <= maxStreamedFrame {
				b, _ := in.Peek(frameHeader + int(length)) // a short frame fails its checksum
				if f, ok := parseFrame(b, seed); ok {
					if skip = len(b); !yield(f) {
						return
					}
				}
			}
			_, _ = in.Discard(skip) // these bytes are buffered
		}
	}
}
