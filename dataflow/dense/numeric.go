package dense

import (
	"encoding/binary"

	"github.com/millrace/millrace/record"
)

// A numeric begins with a uvarint, whose lowest three bits select one of these forms:
//
//	0 to 6   a number without a sign: these bits are its scale, and the others its digits as an integer
//	7        the other bits are 1 + 2*sign + 4*scale, and a uvarint with the digits follows
//	7        the other bits are twice the length of its text, which follows
const (
	formBits = 3
	longForm = 1<<formBits - 1
	// maxDigits is the most digits that fit beside the form. Longer numbers, NaN and the infinities are stored as text.
	maxDigits = 18
)

func appendNumeric(dst, text []byte) []byte {
	unsigned, sign := text, uint64(0)
	if len(text) > 0 && text[0] == '-' {
		unsigned, sign = text[1:], 1
	}
	switch digits, scale, ok := parseDecimal(unsigned); {
	case !ok:
		return append(binary.AppendUvarint(dst, uint64(2*len(text))<<formBits|longForm), text...)
	case sign == 0 && scale < longForm:
		return binary.AppendUvarint(dst, digits<<formBits|scale)
	default:
		return binary.AppendUvarint(binary.AppendUvarint(dst, (1+2*sign+4*scale)<<formBits|longForm), digits)
	}
}

// parseDecimal accepts only a text that appendDecimal restores exactly.
func parseDecimal(text []byte) (digits, scale uint64, ok bool) {
	whole, count := len(text), len(text)
	for i, b := range text {
		switch {
		case b-'0' <= 9:
			digits = digits*10 + uint64(b-'0')
		case b == '.' && whole == len(text) && i < len(text)-1:
			whole, count = i, count-1
		default:
			return 0, 0, false
		}
	}
	return digits, uint64(count - whole), count <= maxDigits && (whole == 1 || whole > 1 && text[0] != '0')
}

// decodeNumeric appends the number at the beginning of src to c, and returns its size, or -1.
func decodeNumeric(src []byte, c *record.Column) int {
	first, n := binary.Uvarint(src)
	if n <= 0 {
		return -1
	}
	digits, scale, negative := first>>formBits, first&longForm, false
	if scale == longForm {
		form := digits
		if form&1 == 0 {
			return decodeBytes(src, n, form/2, c)
		}
		var more int
		if digits, more = binary.Uvarint(src[n:]); more <= 0 || form/4 >= maxDigits {
			return -1
		}
		n, scale, negative = n+more, form/4, form&2 != 0
	}
	appendDecimal(c, digits, int(scale), negative)
	return n
}

func appendDecimal(c *record.Column, digits uint64, scale int, negative bool) {
	var text [24]byte // a uint64 has up to 20 digits
	at := len(text)
	for place := 0; place <= scale || digits > 0; place++ {
		if place == scale && scale > 0 {
			at--
			text[at] = '.'
		}
		at--
		text[at], digits = '0'+byte(digits%10), digits/10
	}
	if negative {
		at--
		text[at] = '-'
	}
	c.AppendBytes(text[at:])
}
