package changelog

import "errors"

// Share is the rows whose hash has a remainder modulo a divisor.
type Share struct{ remainder, divisor uint64 }

// Has reports whether the row with a hash belongs to the share.
func (s Share) Has(hash uint64) bool { return hash%s.divisor == s.remainder }

// ErrTooManyPasses means that a share does not fit in memory, and may not be split again.
var ErrTooManyPasses = errors.New("the difference needs too many passes over the rows")

// EachShare divides the difference between a relation and its changelog into shares that fit in memory. It calls pass for all rows first. If a share
// does not fit, pass must write nothing, and is then called for each of the share's parts. maxDivisor bounds the number of shares.
//
// A finished share is never repeated, because its records may not be in the log yet, and would be written twice.
func EachShare(parts, maxDivisor uint64, pass func(Share) (fits bool, err error)) error {
	for todo := []Share{{0, 1}}; len(todo) > 0; todo = todo[1:] {
		s := todo[0]
		switch fits, err := pass(s); {
		case err != nil:
			return err
		case fits:
			continue
		case s.divisor >= maxDivisor:
			return ErrTooManyPasses
		}
		for part := range parts {
			todo = append(todo, Share{s.remainder + part*s.divisor, s.divisor * parts})
		}
	}
	return nil
}
