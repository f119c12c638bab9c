package arrays

import (
	"encoding/binary"

	"github.com/klauspost/compress/s2"
)

const (
	// sampled is how many bytes in the middle of an array tell how it is packed best.
	sampled = 8 << 10
	// short is up to how many bytes an array isn't worth packing.
	short = 64
	// leastSaved is the part of an array, as 1/leastSaved, that compression has to save: else whoever reads it would do that work for nothing.
	leastSaved = 16
)

// packBytes appends the piece of an array that may be anything. The letters of a sample, and how well it compresses, choose the method.
func packBytes(dst, array []byte) []byte {
	if len(array) <= short {
		return append(begin(dst, plain, len(array)), array...)
	}
	at := max(0, len(array)-sampled) / 2
	sample := array[at:min(len(array), at+sampled)]
	size := compressed(dst, sample)
	if l := lettersOf(sample); l.bits > 0 && len(sample)*l.bits <= 8*size {
		if out, ok := l.pack(dst, array); ok {
			return out
		}
	}
	if size <= len(sample)-len(sample)/leastSaved {
		if out, ok := packRepeated(dst, array); ok {
			return out
		}
	}
	return append(begin(dst, plain, len(array)), array...)
}

// compressed returns how many bytes S2 makes of a text. It uses what is behind buf.
func compressed(buf, text []byte) int {
	most := s2.MaxEncodedLen(len(text))
	return len(s2.Encode(room(buf, most)[len(buf):], text)) //lint:ignore SA1019 the stored format is S2
}

func packRepeated(dst, array []byte) ([]byte, bool) {
	most := s2.MaxEncodedLen(len(array))
	if most < 0 {
		return nil, false
	}
	out := append(begin(dst, repeated, len(array)), 0, 0, 0, 0)
	at := len(out)
	out = room(out, most)
	n := len(s2.Encode(out[at:], array)) //lint:ignore SA1019 the stored format is S2
	binary.LittleEndian.PutUint32(out[at-4:], uint32(n))
	return out[:at+n], n <= len(array)-len(array)/leastSaved
}

func unpackRepeated(array, packed []byte) (rest []byte, ok bool) {
	if len(packed) < 4 {
		return nil, false
	}
	n := binary.LittleEndian.Uint32(packed)
	if packed = packed[4:]; uint64(n) > uint64(len(packed)) {
		return nil, false
	}
	if size, err := s2.DecodedLen(packed[:n]); err != nil || size != len(array) {
		return nil, false // it would allocate
	}
	_, err := s2.Decode(array, packed[:n])
	return packed[n:], err == nil
}
