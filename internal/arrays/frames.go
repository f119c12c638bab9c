package arrays

import (
	"encoding/binary"
	"math/bits"
)

// frameLen is how many numbers are packed in equally many bits.
const frameLen = 128

// frame is as many numbers: a full one, or the last of an array, with zeros behind.
type frame [frameLen]uint64

// mostBits is up to how many bits a number is packed: they and what is left of the byte before have to fit into a word.
const mostBits = 56

// spare is how many bytes behind a frame are written, or read, without being part of it.
const spare = 8

func packWords(dst, array []byte) []byte {
	var f frame
	for len(array) > 0 {
		n := min(frameLen, len(array)/8)
		least, most := int64(get(array)), int64(get(array))
		for i := range f[:n] {
			v := int64(get(array[8*i:]))
			least, most = min(least, v), max(most, v)
			f[i] = uint64(v)
		}
		for i := range f[:n] {
			f[i] -= uint64(least)
		}
		clear(f[n:])
		dst = f.pack(dst, uint64(least), uint64(most)-uint64(least))
		array = array[8*n:]
	}
	return dst
}

func unpackWords(array, packed []byte) (rest []byte, ok bool) {
	var f frame
	if len(array)%8 != 0 {
		return nil, false
	}
	for len(array) > 0 {
		least, rest, ok := f.unpack(packed)
		if !ok {
			return nil, false
		}
		n := min(frameLen, len(array)/8)
		for i, v := range f[:n] {
			put(array[8*i:], v+least)
		}
		array, packed = array[8*n:], rest
	}
	return packed, true
}

func packOffsets(dst, array []byte) []byte {
	var f frame
	before := uint32(0)
	for len(array) > 0 {
		n := min(frameLen, len(array)/4)
		least, most := uint64(1<<32), uint64(0)
		for i := range f[:n] {
			v := binary.LittleEndian.Uint32(array[4*i:])
			f[i] = uint64(v - before) // a lower number comes out right too
			before = v
			least, most = min(least, f[i]), max(most, f[i])
		}
		for i := range f[:n] {
			f[i] -= least
		}
		clear(f[n:])
		dst = f.pack(dst, least, most-least)
		array = array[4*n:]
	}
	return dst
}

func unpackOffsets(array, packed []byte) (rest []byte, ok bool) {
	var f frame
	if len(array)%4 != 0 {
		return nil, false
	}
	before := uint32(0)
	for len(array) > 0 {
		least, rest, ok := f.unpack(packed)
		if !ok {
			return nil, false
		}
		n := min(frameLen, len(array)/4)
		for i, v := range f[:n] {
			before += uint32(v + least)
			binary.LittleEndian.PutUint32(array[4*i:], before)
		}
		array, packed = array[4*n:], rest
	}
	return packed, true
}

// pack appends the numbers, none of which is above most.
func (f *frame) pack(dst []byte, least, most uint64) []byte {
	width := uint(bits.Len64(most))
	if width > mostBits {
		width = 64
	}
	dst = binary.AppendUvarint(append(dst, byte(width)), least)
	at := len(dst)
	dst = room(dst, frameLen/8*int(width)+spare)
	switch out := dst[at:]; {
	case width == 64:
		for i, v := range f {
			put(out[8*i:], v)
		}
	case width > mostBits/4:
		f.packed(out, width, 1)
	case width > 0:
		f.packed(out, width, 4)
	}
	return dst[:len(dst)-spare]
}

// packed puts the numbers into out, some of them at once: each step waits for the one before.
func (f *frame) packed(out []byte, width uint, atOnce int) {
	var word uint64
	filled := uint(0) // bits of word
	for i := 0; i < frameLen; i += atOnce {
		v := f[i]
		if atOnce == 4 {
			of := f[i : i+4 : i+4]
			v |= of[1]<<(width&63) | of[2]<<(2*width&63) | of[3]<<(3*width&63)
		}
		word |= v << (filled & 63)
		put(out, word)
		filled += width * uint(atOnce)
		out = out[filled/8:]
		word >>= filled &^ 7 & 63
		filled &= 7
	}
}

// unpack reads the numbers, and returns what they are less by.
func (f *frame) unpack(packed []byte) (least uint64, rest []byte, ok bool) {
	if len(packed) == 0 {
		return 0, nil, false
	}
	width := uint(packed[0])
	least, n := binary.Uvarint(packed[1:])
	if n <= 0 || width > mostBits && width != 64 {
		return 0, nil, false
	}
	packed = packed[1+n:]
	size := frameLen / 8 * int(width)
	if size > len(packed) {
		return 0, nil, false
	}
	in := packed
	if len(in) < size+spare { // the last frame of all
		var own [frameLen*8 + spare]byte
		copy(own[:], packed)
		in = own[:]
	}
	if width == 64 {
		for i := range f {
			f[i] = get(in[8*i:])
		}
		return least, packed[size:], true
	}
	if width == 0 {
		clear(f[:])
		return least, packed, true
	}
	mask, at := uint64(1)<<width-1, uint(0)
	if width <= mostBits/4 {
		for i := 0; i < frameLen; i += 4 {
			v, four := get(in[at/8:])>>(at&7), f[i:i+4:i+4]
			four[0], four[1], four[2], four[3] = v&mask, v>>(width&63)&mask, v>>(2*width&63)&mask, v>>(3*width&63)&mask
			at += 4 * width
		}
		return least, packed[size:], true
	}
	for i := range f {
		f[i] = get(in[at/8:]) >> (at & 7) & mask
		at += width
	}
	return least, packed[size:], true
}
