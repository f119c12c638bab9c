package columnar

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/textsearch"
)

// A text column has two indexes of its words. The vocabulary lists the distinct runs of letters, without the digits between them.
// It is small, and unlike a Bloom filter it can be searched for a part of a word, as LIKE requires. The words that have digits,
// such as IDs, are too many for a list, and go into a Bloom filter.

const (
	// minIndexedText is the size of a column's distinct values from which its words are indexed. Less is searched as fast.
	minIndexedText = 16 << 10
	// minIDBytes is the length from which a word with digits is indexed. Most files would contain a shorter one.
	minIDBytes = 5
	// A vocabulary is omitted unless it is this many times as small as the text.
	vocabularyRatio = 8
	// maxVocabulary bounds the entries of a vocabulary.
	maxVocabulary = 1 << 15
)

func isDigit(c byte) bool { return c-'0' <= 9 }

// eachRun calls fn with the bounds of each run of letters in normalized text.
func eachRun(text []byte, fn func(from, to int)) {
	from := 0
	for i, c := range text {
		if c == textsearch.Separator || isDigit(c) {
			if from < i {
				fn(from, i)
			}
			from = i + 1
		}
	}
	if from < len(text) {
		fn(from, len(text))
	}
}

// eachID calls fn with the hash of each word that belongs in the Bloom filter. It ignores a word without separators on both sides.
func eachID(text []byte, fn func(hash uint64)) {
	from, digits := -1, false
	for i, c := range text {
		if c != textsearch.Separator {
			digits = digits || isDigit(c)
			continue
		}
		if digits && from >= 0 && i-from >= minIDBytes {
			fn(xxhash.Sum64(text[from:i]))
		}
		from, digits = i+1, false
	}
}

// wordIndexer builds the word indexes of columns.
type wordIndexer struct {
	text []byte
	runs map[string]struct{}
	seen [1 << 10]uint64 // some short runs that are in runs, which saves most lookups
	ids  []uint64
	set  []uint64 // for distinctIDs
}

// isNew reports whether a run of x.text is missing from x.runs, to which the caller then adds it.
func (x *wordIndexer) isNew(from, to int) bool {
	if to-from <= 8 && from+8 <= cap(x.text) {
		short := binary.LittleEndian.Uint64(x.text[from:from+8]) << (64 - 8*(to-from)) // no letter is 0
		slot := &x.seen[short*0x9e37_79b9_7f4a_7c15>>54]
		if *slot == short {
			return false
		}
		*slot = short
	}
	_, known := x.runs[string(x.text[from:to])]
	return !known
}

// distinctIDs counts the distinct hashes in x.ids.
func (x *wordIndexer) distinctIDs() (n int) {
	x.set = buffer.Resize(x.set, 2<<bits.Len(uint(len(x.ids))))
	clear(x.set)
	factor, shift := rand.Uint64()|1, 64-bits.Len(uint(len(x.set)-1)) // keeps chosen words from colliding
	for _, hash := range x.ids {
		at := hash * factor >> shift
		for x.set[at] != 0 && x.set[at] != hash|1 {
			at = (at + 1) % uint64(len(x.set))
		}
		if x.set[at] == 0 {
			x.set[at], n = hash|1, n+1
		}
	}
	return n
}

// index returns the vocabulary and the Bloom filter of a column's words. Either is nil if it would be useless.
func (x *wordIndexer) index(c *record.Column, rows []int32, step func()) (vocabulary []byte, ids bloom) {
	size := c.BytesOf(rows)
	if size < minIndexedText || singleIDs(c, rows) {
		return nil, nil
	}
	if x.runs == nil {
		x.runs = map[string]struct{}{}
	}
	defer clear(x.runs)
	x.ids = x.ids[:0]
	clear(x.seen[:])
	listed, complete := 0, true
	for n, i := range rows {
		x.text = textsearch.Normalize(x.text[:0], c.At(int(i)))
		eachID(x.text, func(hash uint64) { x.ids = append(x.ids, hash) })
		if complete {
			eachRun(x.text, func(from, to int) {
				if complete && x.isNew(from, to) {
					x.runs[string(x.text[from:to])] = struct{}{}
					listed += to - from + 1
					complete = listed <= size/vocabularyRatio && len(x.runs) <= maxVocabulary
				}
			})
		}
		if n%1024 == 1023 {
			step()
		}
	}
	if complete {
		vocabulary = x.vocabulary()
	}
	ids = newBloom(x.distinctIDs())
	for _, hash := range x.ids {
		ids.add(hash)
	}
	return vocabulary, ids
}

// singleIDs reports whether a sample of the values has only identifiers, for which the Bloom filter of whole values is enough.
func singleIDs(c *record.Column, rows []int32) bool {
	for n := 0; n < len(rows); n += len(rows)/64 + 1 {
		if slices.ContainsFunc(c.At(int(rows[n])), func(b byte) bool {
			return !isDigit(b) && (b|0x20 < 'a' || b|0x20 > 'f') && b != '-' && b != '.' && b != ':'
		}) {
			return false
		}
	}
	return true
}

// vocabulary returns the sorted runs, with a separator on both sides of each.
func (x *wordIndexer) vocabulary() []byte {
	runs := make([]string, 0, len(x.runs))
	for run := range x.runs {
		runs = append(runs, run)
	}
	slices.Sort(runs)
	out := []byte{textsearch.Separator}
	for _, run := range runs {
		out = append(append(out, run...), textsearch.Separator)
	}
	return out
}

// MayContainText reports whether a value of a text column, after textsearch.Normalize, may contain a piece of normalized text.
// The piece may begin and end within a word.
func (r *Reader) MayContainText(c *Column, piece []byte) (bool, error) {
	var ids []uint64
	if eachID(piece, func(hash uint64) { ids = append(ids, hash) }); len(ids) > 0 && c.chunks[chunkIDs].size > 0 {
		filter, err := r.chunk(c, chunkIDs)
		if err != nil || slices.ContainsFunc(ids, func(hash uint64) bool { return !bloom(filter).mayContain(hash) }) {
			return false, err
		}
	}
	if c.chunks[chunkVocabulary].size == 0 {
		return true, nil
	}
	if err := r.loadVocabulary(c); err != nil {
		return false, err
	}
	found, needle := true, make([]byte, 0, 64)
	eachRun(piece, func(from, to int) {
		if needle = needle[:0]; from > 0 {
			needle = append(needle, textsearch.Separator)
		}
		if needle = append(needle, piece[from:to]...); to < len(piece) {
			needle = append(needle, textsearch.Separator)
		}
		found = found && bytes.Contains(r.vocabulary, needle)
	})
	return found, nil
}

func (r *Reader) loadVocabulary(c *Column) error {
	if r.vocabularyOf == c {
		return nil
	}
	r.vocabularyOf = nil
	stored, err := r.chunk(c, chunkVocabulary)
	if err != nil {
		return err
	}
	in := input{rest: stored}
	r.vocabulary = buffer.Resize(r.vocabulary, in.count(MaxBytes))
	r.values.ints.pages.read(&in, r.vocabulary, nil)
	if err := in.end(); err != nil {
		return err
	}
	r.vocabularyOf = c
	return nil
}
