package textsearch

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// kind is the operator of a query. The values ascend with the precedence.
type kind uint8

const (
	either kind = iota
	all
	followedBy
	not
	lexeme
)

// MaxDistance is the largest N in the operator <N>.
const MaxDistance = 16384

// maxValueBytes bounds the text of a tsquery value, and with it the depth of its tree. Any query of MaxQueryBytes fits.
const maxValueBytes = 8 * MaxQueryBytes

// weightLetters has the letter of each weight. A set of weights has the bit 1<<weight.
const weightLetters = "DCBA"

// Query is a value of type tsquery. A nil Query has no lexemes, and matches nothing.
type Query struct {
	kind        kind
	left, right *Query // not has only left
	distance    int    // of followedBy
	size        int    // the number of nodes

	word    string
	prefix  bool
	weights uint8 // that the lexeme must have one of; 0: any

	// piece is set by compile if a text satisfies the query under Simple exactly if its normalized form contains piece.
	piece []byte
}

func newOperator(k kind, distance int, left, right *Query) *Query {
	return &Query{kind: k, distance: distance, left: left, right: right, size: 1 + left.Size() + right.Size()}
}

// Size returns the number of lexemes and operators.
func (q *Query) Size() int {
	if q == nil {
		return 0
	}
	return q.size
}

// And is the operator &&.
func And(a, b *Query) *Query { return join(all, 0, fragment{query: a}, fragment{query: b}).query }

// Or is the operator ||.
func Or(a, b *Query) *Query { return join(either, 0, fragment{query: a}, fragment{query: b}).query }

// Not is the operator !!.
func Not(q *Query) *Query { return negate(fragment{query: q}).query }

// FollowedBy is tsquery_phrase. Errors: 22023.
func FollowedBy(a, b *Query, distance int64) (*Query, error) {
	if distance < 0 || distance > MaxDistance {
		return nil, errDistance
	}
	return join(followedBy, int(distance), fragment{query: a}, fragment{query: b}).query, nil
}

var errDistance = fault.SQL(fault.Invalid, "22023", "distance in phrase operator must be an integer value between zero and %d inclusive", MaxDistance)

// fragment is a part of a query without its stop words. Those that began or ended it as a phrase still count for the distance to its neighbors.
type fragment struct {
	query         *Query
	before, after int // equal if query is nil
}

func negate(f fragment) fragment {
	if f.query != nil {
		f.query = newOperator(not, 0, f.query, nil)
	}
	return f
}

// join applies a binary operator to those of its operands that have lexemes.
func join(k kind, distance int, a, b fragment) fragment {
	switch phrase := k == followedBy; {
	case a.query == nil && b.query == nil:
		gap := max(a.before, b.before)
		if phrase {
			gap = a.before + distance + b.before
		}
		return fragment{before: gap, after: gap}
	case a.query == nil:
		if phrase {
			b.before += a.before + distance
		}
		return b
	case b.query == nil:
		if phrase {
			a.after += distance + b.after
		}
		return a
	case phrase:
		return fragment{newOperator(k, min(a.after+distance+b.before, MaxDistance), a.query, b.query), a.before, b.after}
	}
	return fragment{query: newOperator(k, 0, a.query, b.query)}
}

// leaves calls visit with each lexeme of the query, from the last to the first.
func (q *Query) leaves(visit func(*Query)) {
	switch {
	case q == nil:
	case q.kind == lexeme:
		visit(q)
	default:
		q.right.leaves(visit)
		q.left.leaves(visit)
	}
}

// AppendText appends the canonical text of the query, which is PostgreSQL's. Errors: 54000.
func (q *Query) AppendText(dst []byte) ([]byte, error) {
	if q == nil {
		return dst, nil
	}
	out := q.appendText(dst, either)
	if size := len(out) - len(dst); size > maxValueBytes {
		return dst, queryTooLarge(size, maxValueBytes)
	}
	return out, nil
}

func queryTooLarge(size, limit int) error {
	return fault.SQL(fault.TooLarge, "54000", "a text search query of %d bytes exceeds the limit of %d", size, limit)
}

// appendText encloses the query in parentheses if its precedence is below least.
func (q *Query) appendText(dst []byte, least kind) []byte {
	switch {
	case q.kind < least:
		return append(q.appendText(append(dst, "( "...), q.kind), " )"...)
	case q.kind == not:
		return q.left.appendText(append(dst, '!'), not)
	case q.kind == lexeme:
		if dst = appendQuoted(dst, q.word); q.prefix || q.weights != 0 {
			dst = append(dst, ':')
		}
		if q.prefix {
			dst = append(dst, '*')
		}
		for weight := len(weightLetters) - 1; weight >= 0; weight-- {
			if q.weights>>weight&1 == 1 {
				dst = append(dst, weightLetters[weight])
			}
		}
		return dst
	}
	switch dst = q.left.appendText(dst, q.kind); {
	case q.kind == either:
		return q.right.appendText(append(dst, " | "...), either)
	case q.kind == all:
		return q.right.appendText(append(dst, " & "...), all)
	case q.distance == 1:
		return q.right.appendText(append(dst, " <-> "...), not)
	}
	return q.right.appendText(fmt.Appendf(dst, " <%d> ", q.distance), not)
}

func appendQuoted(dst []byte, word string) []byte {
	dst = append(dst, '\'')
	for i := range len(word) {
		if word[i] == '\'' || word[i] == '\\' {
			dst = append(dst, word[i])
		}
		dst = append(dst, word[i])
	}
	return append(dst, '\'')
}

// weightOf returns the weight that a letter of either case denotes, or -1.
func weightOf(letter byte) int {
	return bytes.IndexByte([]byte(weightLetters), letter&^('a'-'A'))
}

// compile sets the pieces of the lexemes and phrases that have one.
func (q *Query) compile() *Query {
	switch {
	case q == nil:
	case q.kind == lexeme || q.kind == followedBy:
		q.piece = q.appendWords([]byte{Separator})
	default:
		q.left.compile()
		q.right.compile()
	}
	return q
}

// appendWords appends the query as normalized text. It returns nil unless the query is a sequence of words, of which only the last may be a prefix.
func (q *Query) appendWords(dst []byte) []byte {
	switch {
	case dst == nil || dst[len(dst)-1] != Separator:
	case q.kind == followedBy && q.distance == 1:
		return q.right.appendWords(q.left.appendWords(dst))
	case q.kind != lexeme || q.weights != 0 || strings.IndexByte(q.word, Separator) >= 0:
	case q.prefix:
		return append(dst, q.word...)
	default:
		return append(append(dst, q.word...), Separator)
	}
	return nil
}
