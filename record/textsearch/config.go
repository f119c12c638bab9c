package textsearch

import (
	"bytes"
	"iter"
	"strings"

	"github.com/kljensen/snowball/english"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// Config is a text search configuration, which turns words into lexemes. Views and generated columns store lexemes, so its results must not change.
type Config string

// The configurations, which have the names of PostgreSQL's.
const (
	Simple  Config = "simple"  // each word is a lexeme
	English Config = "english" // drops stop words, and applies the Snowball stemmer
)

// maxStemmedBytes is the length of the longest word that PostgreSQL stems.
const maxStemmedBytes = 1000

// ParseConfig returns the configuration with a name. Errors: 0A000.
func ParseConfig(name []byte) (Config, error) {
	for _, c := range []Config{Simple, English} {
		if strings.TrimPrefix(strings.ToLower(string(name)), "pg_catalog.") == string(c) {
			return c, nil
		}
	}
	return "", fault.SQL(fault.Unsupported, "0A000", "text search configuration %s is not supported; use 'simple' or 'english'", excerpt.Quote(string(name)))
}

func (c Config) isStopWord(word []byte) bool { return c == English && english.IsStopWord(string(word)) }

func (c Config) stems(word string) bool {
	return c == English && len(word) <= maxStemmedBytes && !strings.ContainsAny(word, "0123456789")
}

// lexeme returns the lexeme of a word of normalized text, or "" for a stop word.
func (c Config) lexeme(word []byte) string {
	switch {
	case c.isStopWord(word):
		return ""
	case c.stems(string(word)):
		return english.Stem(string(word), true)
	}
	return string(word)
}

// pieceOf returns a piece of normalized text that every text with a lexeme, or with one that has it as a prefix, contains.
func (c Config) pieceOf(lexeme string, prefix bool) []byte {
	if c.stems(lexeme) {
		// The stemmer removes suffixes, and then may write a last e, i or y (hoping, cry, skies), the l of bl (sensibility), or ie (dying).
		if n := len(lexeme); n > 1 && strings.IndexByte("eiy", lexeme[n-1]) >= 0 {
			lexeme = lexeme[:n-1]
		}
		if strings.HasSuffix(lexeme, "bl") || len(lexeme) == 2 && lexeme[1] == 'i' {
			lexeme = lexeme[:len(lexeme)-1]
		}
		prefix = true
	}
	piece := append([]byte{Separator}, lexeme...)
	if prefix {
		return piece
	}
	return append(piece, Separator)
}

// words yields the words of normalized text with their positions, from 1. As in PostgreSQL, one position is skipped after a JSON value that has a lexeme.
func (c Config) words(text []byte) iter.Seq2[[]byte, int] {
	return func(yield func([]byte, int) bool) {
		position, value, from := 0, 0, 0
		for i, b := range text {
			switch {
			case b != Separator:
				continue
			case from < i:
				if position++; !yield(text[from:i], position) {
					return
				}
			default:
				for word := range bytes.FieldsSeq(text[value:i]) {
					if !c.isStopWord(word) {
						position++
						break
					}
				}
				value = i
			}
			from = i + 1
		}
	}
}
