package amqp

import (
	"encoding/binary"
	"fmt"
	"math/big"
	"strings"

	"github.com/Azure/go-amqp"
)

// Format codes of AMQP 1.0. The upper four bits determine the size of a value.
const (
	codeDescribed                                = 0x00
	codeSmallUlong                               = 0x53
	codeChar                                     = 0x73
	codeDecimal32, codeDecimal64, codeDecimal128 = 0x74, 0x84, 0x94
	codeBinary32, codeString32                   = 0xb0, 0xb1
	codeList8, codeMap8, codeList32, codeMap32   = 0xc0, 0xc1, 0xd0, 0xd1
	codeArray8, codeArray32                      = 0xe0, 0xf0
)

// These bound the nesting and the size of a message that is rewritten.
const (
	maxDepth          = 100
	maxRewrittenBytes = 64 << 20
)

// decode decodes an AMQP 1.0 message. Characters and decimals, which the library lacks, become strings.
func decode(encoded []byte) (*amqp.Message, error) {
	m := new(amqp.Message)
	err := m.UnmarshalBinary(encoded)
	if err == nil {
		return m, nil
	}
	r := &valueReader{rest: encoded}
	var rewritten []byte
	for len(r.rest) > 0 {
		rewritten = r.rewrite(rewritten, r.code(), 0)
	}
	if m = new(amqp.Message); !r.failed {
		err = m.UnmarshalBinary(rewritten)
	}
	if err != nil {
		return nil, fmt.Errorf("the AMQP message cannot be decoded: %w", err)
	}
	return m, nil
}

// valueReader reads encoded values. After a failure, it has no bytes left.
type valueReader struct {
	rest   []byte
	failed bool
}

func (r *valueReader) fail() { r.rest, r.failed = nil, true }

func (r *valueReader) take(n int) (taken []byte) {
	if n > len(r.rest) {
		r.fail()
		return nil
	}
	taken, r.rest = r.rest[:n], r.rest[n:]
	return taken
}

func (r *valueReader) number(width int) (n int) {
	for _, b := range r.take(width) {
		n = n<<8 | int(b)
	}
	return n
}

func (r *valueReader) code() byte { return byte(r.number(1)) }

// length reads a size or count, whose width depends on the format code.
func (r *valueReader) length(code byte) int { return r.number(1 + 3*int(code>>4&1)) }

// content returns the bytes of a value that follow its format code and its size.
func (r *valueReader) content(code byte) []byte {
	switch category := code >> 4; {
	case category < 0x4:
		r.fail()
		return nil
	case category < 0xa:
		return r.take([]int{0, 1, 2, 4, 8, 16}[category-0x4])
	}
	return r.take(r.length(code))
}

// rewrite appends the next value in a form that the library decodes.
func (r *valueReader) rewrite(dst []byte, code byte, depth int) []byte {
	if r.failed || depth > maxDepth || len(dst) > maxRewrittenBytes {
		r.fail()
		return dst
	}
	switch code {
	case codeDescribed:
		dst = r.rewrite(append(dst, code), r.code(), depth+1)
		return r.rewrite(dst, r.code(), depth+1)
	case codeChar:
		return appendString(dst, string(rune(r.number(4))))
	case codeDecimal32, codeDecimal64, codeDecimal128:
		if content := r.content(code); !r.failed {
			dst = appendString(dst, decimalText(content))
		}
		return dst
	case codeList8, codeList32, codeMap8, codeMap32, codeArray8, codeArray32:
		return r.rewriteElements(dst, code, depth+1)
	}
	before := r.rest
	r.content(code)
	return append(append(dst, code), before[:len(before)-len(r.rest)]...)
}

// rewriteElements appends a list or map. An array becomes a list, because the library decodes arrays of only some types.
func (r *valueReader) rewriteElements(dst []byte, code byte, depth int) []byte {
	elements := &valueReader{rest: r.content(code)}
	count, next := elements.length(code), elements.code
	if code >= codeArray8 && count > 0 {
		shared := elements.code()
		for ; shared == codeDescribed && !elements.failed; shared = elements.code() {
			elements.content(elements.code())
		}
		next = func() byte { return shared }
	}
	dst = append(dst, codeList32|code&1, 0, 0, 0, 0) // the lowest bit marks a map
	start := len(dst)
	dst = binary.BigEndian.AppendUint32(dst, uint32(count))
	for i := 0; i < count && !elements.failed; i++ {
		dst = elements.rewrite(dst, next(), depth)
	}
	if binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start)); elements.failed {
		r.fail()
	}
	return dst
}

func appendString(dst []byte, text string) []byte {
	return append(binary.BigEndian.AppendUint32(append(dst, codeString32), uint32(len(text))), text...)
}

// decimalText returns an IEEE 754 decimal of 4, 8 or 16 bytes, whose significand is a binary integer.
func decimalText(b []byte) string {
	sign := strings.Repeat("-", int(b[0]>>7))
	switch b[0] & 0x7c {
	case 0x7c:
		return "NaN"
	case 0x78:
		return sign + "Infinity"
	}
	exponentBits, bias := 6+len(b)/2, map[int]int{4: 101, 8: 398, 16: 6176}[len(b)]
	bits, large := 8*len(b)-1-exponentBits, b[0]&0x60 == 0x60
	if large { // the exponent starts two bits later, and the significand has the implicit prefix 100
		bits -= 2
	}
	upper, significand := new(big.Int).DivMod(new(big.Int).SetBytes(b), new(big.Int).Lsh(big.NewInt(1), uint(bits)), new(big.Int))
	if large {
		significand.SetBit(significand, bits+2, 1)
	}
	exponent := int(upper.Int64()&(1<<exponentBits-1)) - bias
	value, _ := new(big.Rat).SetString(fmt.Sprintf("%ve%d", significand, exponent)) // it is a valid number
	return sign + value.FloatString(max(-exponent, 0))
}
