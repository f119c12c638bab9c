package number

import (
	"slices"

	"github.com/millrace/millrace/record"
)

// ToCoefficients sets out to the coefficients of a NUMERIC column; see record.Column.Scale. It returns false unless all values have the same
// scale, and FromCoefficients would return the same text for each.
func ToCoefficients(text, out *record.Column) bool {
	out.Type = record.BigInt
	out.Resize(text.N)
	scale := -1
	for i := range out.Ints {
		if text.Null(i) {
			out.Ints[i] = 0
			continue
		}
		b := text.At(i)
		coef, own, ok := ParseSmall(b)
		if !ok || own != scale && scale >= 0 || !isCanonical(b, coef) {
			return false
		}
		out.Ints[i], scale = coef, own
	}
	out.Scale, out.Validity = uint8(max(scale, 0)), slices.Clone(text.Validity)
	return true
}

// isCanonical reports whether a text that ParseSmall has accepted is the one that AppendSmall writes.
func isCanonical(b []byte, coef int64) bool {
	if coef < 0 {
		b = b[1:]
	}
	return b[0] >= '0' && b[len(b)-1] != '.' && (b[0] != '0' || len(b) == 1 || b[1] == '.')
}

// FromCoefficients sets out to the NUMERIC values of a column of coefficients, whose scale is at most MaxSmallScale.
func FromCoefficients(coefs, out *record.Column) {
	out.Type = record.Numeric
	out.Resize(coefs.N)
	out.Bytes = AppendSmalls(out.Bytes, out.Offsets[1:], coefs.Ints[:coefs.N], int(coefs.Scale), coefs.Validity)
	out.Validity = slices.Clone(coefs.Validity)
}
