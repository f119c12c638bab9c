// Package textsearch implements word search: it splits text into words, parses PostgreSQL's query syntaxes, and matches and ranks them.
// It also implements the types tsvector and tsquery, whose values are stored as their canonical text.
//
// A word is a maximal run of letters, combining marks and digits, in lower case. Column files index the words that this package
// produces, so a change to that definition needs a new version of their format.
package textsearch

import (
	"unicode"
	"unicode/utf8"
)

// Separator stands between the words of normalized text.
const Separator = ' '

// asciiWords maps an ASCII character to its lower case, or to 0 if it separates words.
var asciiWords = func() (t [utf8.RuneSelf]byte) {
	for c := range rune(utf8.RuneSelf) {
		if isWordRune(c) {
			t[c] = byte(unicode.ToLower(c))
		}
	}
	return t
}()

func isWordRune(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r) }

// Normalize appends the words of text to dst, with one Separator before the first word and after each word.
func Normalize(dst, text []byte) []byte {
	at := len(dst)
	// A lower-case letter is at most half as long again as its upper case.
	dst = append(dst, make([]byte, len(text)+len(text)/2+2)...)
	dst[at] = Separator
	at++
	for i := 0; i < len(text); {
		if c := text[i]; c < utf8.RuneSelf {
			if i++; asciiWords[c] != 0 {
				dst[at] = asciiWords[c]
				at++
				continue
			}
		} else {
			r, size := utf8.DecodeRune(text[i:])
			if i, r = i+size, unicode.ToLower(r); isWordRune(r) {
				at += utf8.EncodeRune(dst[at:], r)
				continue
			}
		}
		if dst[at-1] != Separator {
			dst[at] = Separator
			at++
		}
	}
	if dst[at-1] != Separator {
		dst[at] = Separator
		at++
	}
	return dst[:at]
}
