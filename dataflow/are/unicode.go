package are

import (
	"encoding/binary"
	"fmt"
	"regexp/syntax"
	"sync"
	"unicode"
	"unicode/utf8"
)

// The classes are those of a PostgreSQL database with a UTF-8 locale of the GNU C library. There, digit, xdigit and blank have only ASCII
// characters, the digits of other scripts are alphabetic, and no-break spaces are punctuation.

const wordBoundaries = syntax.EmptyWordBoundary | syntax.EmptyNoWordBoundary

// maxClassBytes bounds the text to which the classes of one expression expand. It allows about 200 of the largest.
const maxClassBytes = 1 << 20

func isAlnum(r rune) bool {
	return unicode.In(r, unicode.L, unicode.Nd, unicode.Nl, unicode.Other_Alphabetic)
}

func isWord(r rune) bool { return r == '_' || isAlnum(r) }

func isSpace(r rune) bool {
	return unicode.IsSpace(r) && r != 0x85 && r != 0xa0 && r != 0x2007 && r != 0x202f
}

func isPrint(r rune) bool { return unicode.IsGraphic(r) || unicode.In(r, unicode.Cf, unicode.Co) }

// unicodeClasses maps the ASCII form of a class to the ranges of its Unicode form.
var unicodeClasses = map[string]func() string{
	classEscapes['w']: rangesOf(isWord),
	classEscapes['W']: rangesOf(func(r rune) bool { return !isWord(r) }),
	classEscapes['s']: rangesOf(isSpace),
	classEscapes['S']: rangesOf(func(r rune) bool { return !isSpace(r) }),
	"[:word:]":        rangesOf(isWord),
	"[:space:]":       rangesOf(isSpace),
	"[:alnum:]":       rangesOf(isAlnum),
	"[:alpha:]":       rangesOf(func(r rune) bool { return isAlnum(r) && (r < '0' || r > '9') }),
	"[:upper:]":       rangesOf(func(r rune) bool { return unicode.In(r, unicode.Lu, unicode.Lt, unicode.Other_Uppercase) }),
	"[:lower:]": rangesOf(func(r rune) bool {
		return unicode.In(r, unicode.Ll, unicode.Other_Lowercase) || unicode.ToUpper(r) != r
	}),
	"[:cntrl:]": rangesOf(unicode.IsControl),
	"[:print:]": rangesOf(isPrint),
	"[:graph:]": rangesOf(func(r rune) bool { return isPrint(r) && !isSpace(r) }),
	"[:punct:]": rangesOf(func(r rune) bool { return isPrint(r) && !isSpace(r) && !isAlnum(r) }),
}

// rangesOf returns a function that lists the characters of a class as the contents of a bracket expression.
func rangesOf(in func(rune) bool) func() string {
	write := func(dst []byte, r rune) []byte {
		if r < utf8.RuneSelf || !utf8.ValidRune(r) {
			return fmt.Appendf(dst, `\x{%x}`, r)
		}
		return utf8.AppendRune(dst, r)
	}
	return sync.OnceValue(func() string {
		var out []byte
		for r := rune(0); r <= unicode.MaxRune; r++ {
			if !in(r) {
				continue
			}
			for out = append(write(out, r), '-'); r < unicode.MaxRune && in(r+1); {
				r++
			}
			out = write(out, r)
		}
		return string(out)
	})
}

// extend returns the form of a class that the flags select.
func (p *parser) extend(class string) string {
	ranges := unicodeClasses[class]
	if p.classes = p.classes || ranges != nil; ranges == nil || !p.unicode || p.classBytes > maxClassBytes {
		return class
	}
	p.classBytes += len(ranges())
	return ranges()
}

// asASCIIWord replaces a word character with one that package regexp recognizes.
func asASCIIWord(r rune) rune {
	if r >= utf8.RuneSelf && isWord(r) {
		return 'a'
	}
	return r
}

// AssumesASCII reports whether Flags.Unicode was not set, and could change the matches in a text that is not ASCII.
func (re *Regexp) AssumesASCII() bool { return re.assumesASCII }

// HasUnicodeBoundaries reports whether the expression has word boundaries that package regexp would misplace.
func (re *Regexp) HasUnicodeBoundaries() bool { return re.unicodeBoundaries }

// IsASCII reports whether s has only ASCII characters.
func IsASCII(s []byte) bool {
	var bits uint64
	for ; len(s) >= 8; s = s[8:] {
		bits |= binary.LittleEndian.Uint64(s)
	}
	for _, c := range s {
		bits |= uint64(c)
	}
	return bits&0x8080808080808080 == 0
}
