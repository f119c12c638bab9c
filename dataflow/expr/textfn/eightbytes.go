package textfn

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf8"
)

// What follows handles the bytes of texts eight at a time, in a register.

const (
	eachByte = 0x0101010101010101
	highBits = 0x80 * eachByte
)

// appendCased appends a, in which the letters from first on, 'A' or 'a', get the other case. Other than ASCII letters get it by f.
func appendCased(dst, a []byte, first byte, f func(rune) rune) []byte {
	from := len(dst)
	dst = append(dst, a...)
	b := dst[from:]
	i := 0
	for ; i+8 <= len(b); i += 8 {
		x := binary.LittleEndian.Uint64(b[i:])
		if x&highBits != 0 {
			return appendMapped(dst[:from], a, f)
		}
		// In a byte without its highest bit these sums set it, the first one from the first letter on and the second one behind the last.
		letters := (x + (0x80-uint64(first))*eachByte) &^ (x + (0x80-uint64(first)-26)*eachByte) & highBits
		binary.LittleEndian.PutUint64(b[i:], x^letters>>2)
	}
	for ; i < len(b); i++ {
		switch {
		case b[i] >= 0x80:
			return appendMapped(dst[:from], a, f)
		case b[i]-first < 26:
			b[i] ^= 0x20
		}
	}
	return dst
}

// isASCII tells whether each byte of a is a character of its own.
func isASCII(a []byte) bool {
	x := uint64(0)
	if len(a) < 8 {
		for _, c := range a {
			x |= uint64(c)
		}
		return x < 0x80
	}
	for i := 0; i+8 <= len(a); i += 8 {
		x |= binary.LittleEndian.Uint64(a[i:])
	}
	x |= binary.LittleEndian.Uint64(a[len(a)-8:])
	return x&highBits == 0
}

// runeCount is utf8.RuneCount, which takes each byte of ASCII by itself.
func runeCount(a []byte) int64 {
	if isASCII(a) {
		return int64(len(a))
	}
	return int64(utf8.RuneCount(a))
}

// nthByte returns where the n-th c is in a, n being 1 or more; -1: there are fewer.
func nthByte(a []byte, c byte, n int64) int {
	i := 0
	for ; i+8 <= len(a); i += 8 {
		found := bytesLike(binary.LittleEndian.Uint64(a[i:]), c)
		if here := int64(bits.OnesCount64(found)); here < n {
			n -= here
			continue
		}
		for ; n > 1; n-- {
			found &= found - 1
		}
		return i + bits.TrailingZeros64(found)>>3
	}
	for ; i < len(a); i++ {
		if a[i] == c {
			if n--; n == 0 {
				return i
			}
		}
	}
	return -1
}

// partOfText returns where the part of a behind the n-th c begins and ends, which the next c does or the end of a; 0: the part in front of the first.
// from is -1 if there is none.
func partOfText(a []byte, c byte, n int64) (from, to int) {
	if n > 0 {
		from = -1
	}
	i := 0
	for ; i+8 <= len(a); i += 8 {
		found := bytesLike(binary.LittleEndian.Uint64(a[i:]), c)
		if from < 0 {
			if here := int64(bits.OnesCount64(found)); here < n {
				n -= here
				continue
			}
			for ; n > 1; n-- {
				found &= found - 1
			}
			from = i + bits.TrailingZeros64(found)>>3 + 1
			found &= found - 1
		}
		if found != 0 {
			return from, i + bits.TrailingZeros64(found)>>3
		}
	}
	for ; i < len(a); i++ {
		if a[i] != c {
			continue
		}
		if from >= 0 {
			return from, i
		}
		if n--; n == 0 {
			from = i + 1
		}
	}
	return from, len(a)
}

// bytesLike returns the highest bit of each byte of x that is c.
func bytesLike(x uint64, c byte) uint64 {
	x ^= uint64(c) * eachByte
	return ^((x&^highBits + 0x7f*eachByte) | x) & highBits // where a byte of x is 0
}
