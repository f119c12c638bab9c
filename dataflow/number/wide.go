package number

import (
	"cmp"
	"math/big"
	"math/bits"
	"strconv"
)

// Int128 is a two's complement number. Sums of bigints can't overflow it: that takes 2^64 rows.
type Int128 struct {
	Hi int64
	Lo uint64
}

// Mul64 returns a*b.
func Mul64(a, b int64) Int128 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	// Unsigned to signed: each negative factor added 2^64 times the other one.
	return Int128{int64(hi) - (a>>63)&b - (b>>63)&a, lo}
}

// Widen returns v with 128 bits.
func Widen(v int64) Int128 { return Int128{v >> 63, uint64(v)} }

// Add returns a+b; it wraps around.
func (a Int128) Add(b Int128) Int128 {
	lo, carry := bits.Add64(a.Lo, b.Lo, 0)
	return Int128{a.Hi + b.Hi + int64(carry), lo}
}

// Neg returns -a.
func (a Int128) Neg() Int128 {
	lo, borrow := bits.Sub64(0, a.Lo, 0)
	return Int128{-a.Hi - int64(borrow), lo}
}

func (a Int128) compare(b Int128) int {
	return cmp.Or(cmp.Compare(a.Hi, b.Hi), cmp.Compare(a.Lo, b.Lo))
}

// IsZero tells whether a is 0.
func (a Int128) IsZero() bool { return a.Hi == 0 && a.Lo == 0 }

// Abs returns the magnitude as an unsigned number, and whether a is negative.
func (a Int128) Abs() (hi, lo uint64, neg bool) {
	if a.Hi < 0 {
		a, neg = a.Neg(), true
	}
	return uint64(a.Hi), a.Lo, neg
}

// Int64 returns a as an int64 if it fits.
func (a Int128) Int64() (int64, bool) {
	return int64(a.Lo), a.Hi == int64(a.Lo)>>63
}

// big sets z to a.
func (a Int128) big(z *big.Int) *big.Int {
	hi, lo, neg := a.Abs()
	z.SetUint64(hi)
	z.Lsh(z, 64)
	var low big.Int
	z.Or(z, low.SetUint64(lo))
	if neg {
		z.Neg(z)
	}
	return z
}

// AppendWide appends a in 7-bit groups, near zero first, as varints do.
func AppendWide(dst []byte, a Int128) []byte {
	// zigzag: the sign goes to the lowest bit
	sign := uint64(a.Hi >> 63)
	hi := (uint64(a.Hi)<<1 | a.Lo>>63) ^ sign
	lo := a.Lo<<1 ^ sign
	for hi != 0 || lo >= 0x80 {
		dst = append(dst, byte(lo)|0x80)
		lo = lo>>7 | hi<<57
		hi >>= 7
	}
	return append(dst, byte(lo))
}

// ReadWide reads what AppendWide wrote.
func ReadWide(src []byte) (Int128, []byte, bool) {
	var hi, lo uint64
	for i, c := range src {
		if i > 18 || i == 18 && c > 3 {
			break
		}
		shift, v := uint(7*i), uint64(c&0x7f)
		if shift < 64 {
			lo |= v << shift
			if shift > 57 {
				hi |= v >> (64 - shift)
			}
		} else {
			hi |= v << (shift - 64)
		}
		if c < 0x80 {
			sign := -(lo & 1)
			return Int128{int64(hi>>1 ^ sign), (lo>>1 | hi<<63) ^ sign}, src[i+1:], true
		}
	}
	return Int128{}, nil, false
}

// Mul128 returns the unsigned hi:lo times m, and whether it fits.
func Mul128(hi, lo, m uint64) (uint64, uint64, bool) {
	over, top := bits.Mul64(hi, m)
	carry, low := bits.Mul64(lo, m)
	sum, c := bits.Add64(top, carry, 0)
	return sum, low, over == 0 && c == 0
}

// div128 returns the unsigned hi:lo divided by d, and the remainder.
func div128(hi, lo, d uint64) (qhi, qlo, rem uint64) {
	qhi, rem = hi/d, hi%d
	qlo, rem = bits.Div64(rem, lo, d)
	return qhi, qlo, rem
}

// appendUint128 appends hi:lo in decimal.
func appendUint128(dst []byte, hi, lo uint64) []byte {
	if hi == 0 {
		return strconv.AppendUint(dst, lo, 10)
	}
	var buf [40]byte
	i := len(buf)
	for hi != 0 || lo != 0 {
		var part uint64
		hi, lo, part = div128(hi, lo, 1e19)
		last := hi == 0 && lo == 0
		for d := 0; d < 19 && (!last || part != 0); d++ {
			i--
			buf[i] = byte('0' + part%10)
			part /= 10
		}
	}
	return append(dst, buf[i:]...)
}

// Times returns a*w; the product must fit.
func (a Int128) Times(w int64) Int128 {
	low := Mul64(int64(a.Lo&(1<<63-1)), w)
	if a.Lo>>63 != 0 {
		// 2^63*w
		low = low.Add(Int128{w >> 1, uint64(w) << 63})
	}
	low.Hi += a.Hi * w
	return low
}
