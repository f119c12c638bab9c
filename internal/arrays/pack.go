package arrays

import (
	"encoding/binary"
	"slices"
)

// Pack appends the packed value to dst. The value's arrays, or their sizes, needn't be right: it only takes more bytes then.
func Pack(dst, value []byte, of []Array) []byte {
	for _, a := range of {
		n := min(max(a.Size, 0), len(value))
		if n == 0 {
			continue
		}
		dst = packArray(dst, value[:n], a.Kind)
		value = value[n:]
	}
	if len(value) > 0 {
		dst = packBytes(dst, value)
	}
	return dst
}

func packArray(dst, array []byte, kind Kind) []byte {
	var packed []byte
	switch {
	case kind == Words && len(array)%8 == 0:
		packed = packWords(begin(dst, words, len(array)), array)
	case kind == Offsets && len(array)%4 == 0:
		packed = packOffsets(begin(dst, offsets, len(array)), array)
	}
	if packed != nil && len(packed)-len(dst) <= len(array)-len(array)/4 {
		return packed
	}
	return packBytes(dst, array) // numbers that differ in most of their bits may be the same ones again and again
}

func begin(dst []byte, method byte, size int) []byte {
	return binary.AppendUvarint(append(dst, method), uint64(size))
}

// Unpack makes the value, which is as large as dst. It writes nowhere else, and allocates nothing.
func Unpack(dst, packed []byte) error {
	for len(dst) > 0 {
		if len(packed) == 0 {
			return ErrDamaged
		}
		method := packed[0]
		size, n := binary.Uvarint(packed[1:])
		if n <= 0 || size == 0 || size > uint64(len(dst)) {
			return ErrDamaged
		}
		packed = packed[1+n:]
		array, ok := dst[:size], false
		switch method {
		case plain:
			if ok = len(packed) >= len(array); ok {
				packed = packed[copy(array, packed):]
			}
		case repeated:
			packed, ok = unpackRepeated(array, packed)
		case few:
			packed, ok = unpackLetters(array, packed)
		case words:
			packed, ok = unpackWords(array, packed)
		case offsets:
			packed, ok = unpackOffsets(array, packed)
		}
		if !ok {
			return ErrDamaged
		}
		dst = dst[size:]
	}
	if len(packed) > 0 {
		return ErrDamaged
	}
	return nil
}

// room returns dst with n bytes more, which hold anything.
func room(dst []byte, n int) []byte { return slices.Grow(dst, n)[:len(dst)+n] }

func get(b []byte) uint64    { return binary.LittleEndian.Uint64(b) }
func put(b []byte, w uint64) { binary.LittleEndian.PutUint64(b, w) }
