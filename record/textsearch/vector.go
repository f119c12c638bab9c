package textsearch

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// maxVectorSize bounds the lexemes and positions of a vector together.
const maxVectorSize = 1 << 20

// maxPosition is the value to which larger positions are reduced. Unlike PostgreSQL's 16383, no document reaches it, so no phrase is missed.
const maxPosition = 1 << 28

var errVectorSize = fault.SQL(fault.TooLarge, "54000", "a tsvector exceeds the limit of %d lexemes and positions", maxVectorSize)

// Vector is a value of type tsvector. Its lexemes are distinct and sorted.
type Vector []entry

type entry struct {
	word        string
	occurrences []occurrence // by position; empty if the lexeme is stripped
}

type occurrence struct {
	position int32
	weight   uint8 // an index of weightLetters
}

// Vector returns the vector of normalized text. Errors: 54000.
func (c Config) Vector(text []byte) (v Vector, err error) {
	entries := map[string]int{} // by word; -1 for a stop word
	for word, position := range c.words(text) {
		if position+len(entries) > maxVectorSize {
			return nil, errVectorSize
		}
		i, known := entries[string(word)]
		if !known {
			i = -1
			if lexeme := c.lexeme(word); lexeme != "" {
				i, v = len(v), append(v, entry{word: lexeme})
			}
			entries[string(word)] = i
		}
		if i >= 0 {
			v[i].occurrences = append(v[i].occurrences, occurrence{position: int32(position)})
		}
	}
	return v.canonical()
}

// canonical sorts the lexemes and positions, and merges duplicates. A position keeps its highest weight.
func (v Vector) canonical() (Vector, error) {
	slices.SortFunc(v, func(a, b entry) int { return strings.Compare(a.word, b.word) })
	out, size := v[:0], 0
	for _, e := range v {
		if n := len(out); n > 0 && out[n-1].word == e.word {
			out[n-1].occurrences = append(out[n-1].occurrences, e.occurrences...)
		} else {
			out = append(out, e)
		}
	}
	for i := range out {
		list := out[i].occurrences
		slices.SortFunc(list, func(a, b occurrence) int {
			return cmp.Or(cmp.Compare(a.position, b.position), cmp.Compare(b.weight, a.weight))
		})
		out[i].occurrences = slices.CompactFunc(list, func(a, b occurrence) bool { return a.position == b.position })
		size += 1 + len(out[i].occurrences)
	}
	if size > maxVectorSize {
		return nil, errVectorSize
	}
	return out, nil
}

// ParseVector is the input function of the type tsvector. Errors: 42601 and 54000.
func ParseVector(text []byte) (v Vector, err error) {
	size := 0
	for rest := bytes.TrimLeftFunc(text, unicode.IsSpace); len(rest) > 0; rest = bytes.TrimLeftFunc(rest, unicode.IsSpace) {
		var word []byte
		word, rest = cutTerm(rest, unicode.IsSpace)
		e, valid := entry{word: string(word)}, len(word) > 0
		for mark := byte(':'); valid && len(rest) > 0 && rest[0] == mark && size <= maxVectorSize; mark = ',' {
			var o occurrence
			o, rest = cutOccurrence(rest[1:])
			e.occurrences, size = append(e.occurrences, o), size+1
			valid = o.position > 0 && (len(rest) == 0 || rest[0] == ',' || unicode.IsSpace(rune(rest[0])))
		}
		if !valid {
			return nil, fault.SQL(fault.Invalid, "42601", "syntax error in tsvector: %s", excerpt.Quote(string(text)))
		}
		if size++; size > maxVectorSize {
			return nil, errVectorSize
		}
		v = append(v, e)
	}
	return v.canonical()
}

// cutOccurrence reads a position and its weight. The position is 0 if it is missing.
func cutOccurrence(text []byte) (o occurrence, rest []byte) {
	position := 0
	for ; len(text) > 0 && text[0]-'0' <= 9; text = text[1:] {
		position = min(10*position+int(text[0]-'0'), maxPosition)
	}
	if o.position = int32(position); len(text) > 0 && weightOf(text[0]) >= 0 {
		o.weight, text = uint8(weightOf(text[0])), text[1:]
	}
	return o, text
}

// AppendText appends the canonical text of the vector, which is PostgreSQL's.
func (v Vector) AppendText(dst []byte) []byte {
	for i, e := range v {
		if i > 0 {
			dst = append(dst, ' ')
		}
		dst = appendQuoted(dst, e.word)
		for j, o := range e.occurrences {
			if dst = strconv.AppendInt(append(dst, ":,"[min(j, 1)]), int64(o.position), 10); o.weight > 0 {
				dst = append(dst, weightLetters[o.weight])
			}
		}
	}
	return dst
}

// SetWeight gives all positions the weight that a letter denotes. Errors: 22023.
func (v Vector) SetWeight(letter []byte) error {
	if len(letter) == 0 || weightOf(letter[0]) < 0 {
		return fault.SQL(fault.Invalid, "22023", "unrecognized weight %s; use A, B, C or D", excerpt.Quote(string(letter)))
	}
	for _, e := range v {
		for i := range e.occurrences {
			e.occurrences[i].weight = uint8(weightOf(letter[0]))
		}
	}
	return nil
}

// Concat is the operator ||. The positions of b follow those of a. It overwrites both. Errors: 54000.
func Concat(a, b Vector) (Vector, error) {
	last := int32(0)
	for _, e := range a {
		if n := len(e.occurrences); n > 0 {
			last = max(last, e.occurrences[n-1].position)
		}
	}
	for _, e := range b {
		for i, o := range e.occurrences {
			e.occurrences[i].position = min(last+o.position, maxPosition)
		}
	}
	return append(a, b...).canonical()
}

// lookup returns the range of the entries that a lexeme of a query denotes.
func (v Vector) lookup(leaf *Query) (from, to int) {
	from, _ = slices.BinarySearchFunc(v, leaf.word, func(e entry, word string) int { return strings.Compare(e.word, word) })
	for to = from; to < len(v) && leaf.names(v[to].word); {
		to++
	}
	return from, to
}

// sortSteps is the cost of sorting a position.
const sortSteps = 10

func (v Vector) find(leaf *Query, every bool) (positions []int, stripped bool, steps int) {
	from, to := v.lookup(leaf)
	steps += to - from
	for _, e := range v[from:to] {
		if steps += len(e.occurrences); len(e.occurrences) == 0 {
			return nil, true, steps
		}
		for _, o := range e.occurrences {
			if !leaf.accepts(int(o.weight)) {
				continue
			}
			if positions = append(positions, int(o.position)); !every {
				return positions, false, steps
			}
		}
	}
	if to-from > 1 {
		steps += sortSteps * len(positions)
		slices.Sort(positions)
	}
	return slices.Compact(positions), false, steps
}

// Match is the operator @@. Errors: 54001.
func (v Vector) Match(q *Query) (bool, error) { return (&evaluation{document: v}).result(q) }
