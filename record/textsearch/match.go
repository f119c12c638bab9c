package textsearch

import (
	"bytes"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// maxSteps bounds the work of matching or ranking one document to a few seconds. A step is about one word or position.
const maxSteps = 200_000_000

// stemSteps is the cost of stemming a word.
const stemSteps = 100

var errTooComplex = fault.SQL(fault.Exhausted, "54001", "the text search query is too complex for a document of this size")

// document finds the lexemes of a query.
type document interface {
	// find returns the ascending positions that satisfy a lexeme of a query, or at least one of them unless every is set. stripped reports that
	// the lexeme occurs without positions.
	find(leaf *Query, every bool) (positions []int, stripped bool, steps int)
}

// evaluation decides whether a document satisfies a query, by the rules of PostgreSQL.
type evaluation struct {
	document document // nil: text, which then costs no allocation
	text     plainText
	steps    int
}

func (e *evaluation) find(leaf *Query, every bool) (positions []int, stripped bool) {
	var steps int
	if e.document != nil {
		positions, stripped, steps = e.document.find(leaf, every)
	} else {
		positions, steps = e.text.find(leaf, every)
	}
	e.steps += steps
	return positions, stripped
}

func (e *evaluation) result(q *Query) (bool, error) {
	if found := q != nil && e.satisfies(q); e.steps <= maxSteps {
		return found, nil
	}
	return false, errTooComplex
}

func (e *evaluation) satisfies(q *Query) bool {
	if e.text.config == Simple && q.piece != nil {
		return bytes.Contains(e.text.text, q.piece)
	}
	if e.steps++; e.steps > maxSteps {
		return false
	}
	switch q.kind {
	case lexeme:
		positions, stripped := e.find(q, false)
		return stripped || len(positions) > 0
	case not:
		return !e.satisfies(q.left)
	case all:
		return e.satisfies(q.left) && e.satisfies(q.right)
	case either:
		return e.satisfies(q.left) || e.satisfies(q.right)
	}
	p := e.places(q)
	return !p.unknown && !p.none()
}

// places is where a part of a phrase matches.
type places struct {
	ends    []int // the positions of the last words of the matches
	negated bool  // it matches everywhere but at ends
	width   int   // the distance from the first word of a match to the last
	unknown bool  // it depends on a lexeme without positions
}

func (p places) none() bool { return len(p.ends) == 0 && !p.negated && !p.unknown }

func (e *evaluation) places(q *Query) places {
	if e.steps++; e.steps > maxSteps {
		return places{}
	}
	switch q.kind {
	case lexeme:
		positions, stripped := e.find(q, true)
		return places{ends: positions, unknown: stripped}
	case not:
		p := e.places(q.left)
		p.negated = !p.negated
		return p
	}
	// Evaluating the larger operand first keeps the number of live lists logarithmic.
	var operands [2]places
	for i := range operands {
		if q.right.size > q.left.size {
			i = 1 - i
		}
		if operands[i] = e.places([]*Query{q.left, q.right}[i]); operands[i].none() && q.kind != either {
			return places{}
		}
	}
	a, b := operands[0], operands[1]
	e.steps += len(a.ends) + len(b.ends)
	switch {
	case a.unknown || b.unknown:
		return places{unknown: true}
	case q.kind == followedBy:
		return merge(a, b, q.distance+b.width, 0, q.distance+a.width+b.width, true)
	case a.none():
		a.width = 0
	}
	if b.none() {
		b.width = 0
	}
	width := max(a.width, b.width) // the operands are aligned at their first words
	return merge(a, b, width-a.width, width-b.width, width, q.kind == all)
}

// merge shifts two sets of places, and returns their intersection if both is set, and otherwise their union.
func merge(a, b places, shiftA, shiftB, width int, both bool) places {
	matches := func(inA, inB bool) bool {
		if both {
			return inA != a.negated && inB != b.negated
		}
		return inA != a.negated || inB != b.negated
	}
	out := places{negated: matches(false, false), width: width}
	for x, y := a.ends, b.ends; len(x)+len(y) > 0; {
		inA := len(y) == 0 || len(x) > 0 && x[0]+shiftA <= y[0]+shiftB
		inB := len(x) == 0 || len(y) > 0 && y[0]+shiftB <= x[0]+shiftA
		var at int
		if inA {
			at, x = x[0]+shiftA, x[1:]
		}
		if inB {
			at, y = y[0]+shiftB, y[1:]
		}
		if matches(inA, inB) != out.negated {
			out.ends = append(out.ends, at)
		}
	}
	return out
}

// names reports whether a lexeme of a query denotes a lexeme of a document.
func (q *Query) names(word string) bool {
	return word == q.word || q.prefix && strings.HasPrefix(word, q.word)
}

func (q *Query) accepts(weight int) bool { return q.weights == 0 || q.weights>>weight&1 == 1 }

// plainText is normalized text as a document. It stems only the words that may have the lexeme.
type plainText struct {
	config Config
	text   []byte
}

func (t plainText) find(leaf *Query, every bool) (positions []int, steps int) {
	piece := t.config.pieceOf(leaf.word, leaf.prefix)
	if steps += len(t.text) / 64; !leaf.accepts(0) || !bytes.Contains(t.text, piece) {
		return nil, steps
	}
	start := bytes.Trim(piece, " ")
	for word, position := range t.config.words(t.text) {
		if steps++; !bytes.HasPrefix(word, start) {
			continue
		}
		if t.config != Simple {
			steps += stemSteps
		}
		if leaf.names(t.config.lexeme(word)) {
			positions = append(positions, position)
		}
		if !every && len(positions) > 0 || steps > maxSteps {
			break
		}
	}
	return positions, steps
}

// Match reports whether the vector of normalized text satisfies a query, without building the vector. Errors: 54001.
func (c Config) Match(q *Query, text []byte) (bool, error) {
	return (&evaluation{text: plainText{c, text}}).result(q)
}

// Match is Simple.Match for a query that was parsed as Plain, Phrase or WebSearch, which cannot fail.
func (q *Query) Match(text []byte) bool {
	found, _ := Simple.Match(q, text)
	return found
}

// Possible is Simple.Possible.
func (q *Query) Possible(mayContain func(piece []byte) bool) bool {
	return Simple.Possible(q, mayContain)
}

// Possible reports whether one of several texts may satisfy a query. mayContain reports whether one of them, normalized, may contain a piece.
func (c Config) Possible(q *Query, mayContain func(piece []byte) bool) bool {
	switch {
	case q == nil:
		return false
	case c == Simple && q.piece != nil:
		return mayContain(q.piece)
	case q.kind == lexeme:
		return mayContain(c.pieceOf(q.word, q.prefix))
	case q.kind == not:
		return q.left.kind != not || c.Possible(q.left.left, mayContain)
	case q.kind == either:
		return c.Possible(q.left, mayContain) || c.Possible(q.right, mayContain)
	}
	return c.Possible(q.left, mayContain) && c.Possible(q.right, mayContain)
}
