package kernel

import (
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/record"
)

// Numerics reads a NUMERIC argument, which arrives either as text or as coefficients; see PassCoefficients.
type Numerics struct {
	of    Vector
	ints  bool
	coef  int64 // of a scalar
	scale int   // of a scalar, or of ints
	ok    bool
	one   [1]int64
	text  []byte
}

// Scale returns the scale of Coefficients.
func (n *Numerics) Scale() int { return n.scale }

// NewNumerics returns a reader of v. It parses a scalar only once.
func NewNumerics(v Vector) Numerics {
	n := Numerics{of: v, ints: v.Col.Type == record.BigInt, scale: int(v.Col.Scale)}
	if v.Scalar() && !v.Null(0) {
		n.coef, n.scale, n.ok = n.read(0)
	}
	return n
}

func (n *Numerics) read(i int) (coef int64, scale int, ok bool) {
	if n.ints {
		return n.of.Col.Ints[i], n.scale, true
	}
	return number.ParseSmall(n.of.Col.At(i))
}

// Coefficients returns all coefficients and their row mask, or nil if the values have no common scale.
func (n *Numerics) Coefficients() (coefs []int64, mask int) {
	switch {
	case n.of.Scalar() && n.ok:
		n.one[0] = n.coef
		return n.one[:], 0
	case n.ints && !n.of.Scalar():
		return n.of.Col.Ints, -1
	}
	return nil, 0
}

// At returns the value at row i, or false if number.ParseSmall cannot represent it.
func (n *Numerics) At(i int) (coef int64, scale int, ok bool) {
	if n.of.Scalar() {
		return n.coef, n.scale, n.ok
	}
	return n.read(i)
}

// Bytes returns the value at row i as text, which is valid until the next call.
func (n *Numerics) Bytes(i int) []byte {
	if n.ints {
		n.text = number.AppendSmall(n.text[:0], n.of.Col.Ints[i&n.of.Mask], n.scale)
		return n.text
	}
	return n.of.Col.At(i & n.of.Mask)
}

// PassCoefficients changes args to yield coefficients instead of NUMERIC text where possible. In particular, it removes
// casts from BIGINT.
func PassCoefficients(args []Expression) {
	for i, a := range args {
		switch a := a.(type) {
		case *ColumnRef:
			a.inCoefficients = true
		case *Call:
			if a.CastsBigInt {
				args[i] = a.exprs[0]
			} else {
				a.inCoefficients = a.coefficients != nil
			}
		}
	}
}
