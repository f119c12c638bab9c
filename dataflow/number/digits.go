package number

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/millrace/millrace/record"
)

const (
	// MaxSmallScale is the largest scale of numbers whose coefficients have 64 bits.
	MaxSmallScale = 18
	// MaxSmallBytes is how long the text of such a number is at most.
	MaxSmallBytes = 21

	quickDigits = 16 // of the numbers that AppendSmalls writes as two words
	quickBelow  = 1e16
)

// AppendSmalls appends coefs[i] / 10^scale for each i that is valid, as AppendSmall does, and sets ends[i] to where it ends in what is
// returned. The scale is at most MaxSmallScale.
func AppendSmalls(dst []byte, ends []int32, coefs []int64, scale int, valid record.Bitmap) []byte {
	// A number is stored as whole words, which reach beyond its end.
	dst = slices.Grow(dst, len(coefs)*MaxSmallBytes+2*quickDigits)
	at, b := len(dst), dst[:cap(dst)]
	for i, v := range coefs {
		if !valid.Valid(i) {
			ends[i] = int32(at)
			continue
		}
		mag := uint64(v)
		if v < 0 {
			mag = -mag
		}
		if mag >= quickBelow || scale >= quickDigits {
			at = len(AppendSmall(b[:at], v, scale))
			ends[i] = int32(at)
			continue
		}
		if v < 0 {
			b[at] = '-'
			at++
		}
		// Nothing here branches on a number's length, which is another from one row to the next.
		first, second := eightDigits(uint32(mag/1e8)), eightDigits(uint32(mag%1e8))
		// Zeros in front are left out, but for the one before the point.
		zeros := bits.TrailingZeros64(first) >> 3
		zeros += bits.TrailingZeros64(second) >> 3 & -(zeros >> 3) // where first has nothing else
		zeros = min(zeros, quickDigits-1-scale)
		first, second = first|asciiZeros, second|asciiZeros
		putWithout(b[at:], first, second, zeros)
		at += quickDigits - scale - zeros
		if scale > 0 {
			b[at] = '.'
			putWithout(b[at+1:], first, second, quickDigits-scale)
			at += 1 + scale
		}
		ends[i] = int32(at)
	}
	return b[:at]
}

const asciiZeros = 0x3030303030303030

// fourDigits has the digits of each number below 10,000 as bytes from 0 to 9, the first one lowest.
var fourDigits = func() (t [10000]uint32) {
	for i := range uint32(len(t)) {
		t[i] = i/1000 | i/100%10<<8 | i/10%10<<16 | i%10<<24
	}
	return t
}()

// eightDigits is fourDigits for a number below 10^8.
func eightDigits(v uint32) uint64 {
	return uint64(fourDigits[v/10000]) | uint64(fourDigits[v%10000])<<32
}

// putWithout stores the sixteen bytes of two words without the first n, 15 at most, behind which anything follows.
func putWithout(b []byte, first, second uint64, n int) {
	skip := -uint64(n >> 3) // all ones where nothing of first is left
	first, second, shift := first&^skip|second&skip, second&^skip, uint(n&7)*8
	binary.LittleEndian.PutUint64(b[8:], second>>shift)
	binary.LittleEndian.PutUint64(b, first>>shift|second<<1<<(63-shift))
}
