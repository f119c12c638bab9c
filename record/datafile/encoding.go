package datafile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// Encoding is how text is stored. The zero value is UTF-8, unless the text begins with the mark of another Unicode encoding or is
// plainly UTF-16.
type Encoding struct {
	name   string
	stated encoding.Encoding // nil: found out
}

// utf8Name is the one encoding that isn't converted.
const utf8Name = "utf-8"

// FindEncoding returns the encoding with a name of the IANA, of the web or of Windows: utf-8, utf-16le, windows-1252, latin1, cp850,
// shift_jis. "" is the zero value.
func FindEncoding(name string) (Encoding, error) {
	plain := strings.ToLower(strings.TrimSpace(name))
	switch strings.NewReplacer("-", "", "_", "", " ", "").Replace(plain) {
	case "":
		return Encoding{}, nil
	case "utf8", "utf8sig", "utf8bom", "ascii", "usascii":
		return Encoding{name: utf8Name}, nil
	case "utf16", "utf16le", "unicode", "ucs2":
		return Encoding{name: "utf-16", stated: unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)}, nil
	case "utf16be":
		return Encoding{name: "utf-16be", stated: unicode.UTF16(unicode.BigEndian, unicode.UseBOM)}, nil
	case "utf32", "utf32le":
		return Encoding{name: "utf-32", stated: utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)}, nil
	case "win1252", "ansi":
		return Encoding{name: "windows-1252", stated: charmap.Windows1252}, nil
	case "macroman":
		return Encoding{name: "macintosh", stated: charmap.Macintosh}, nil
	}
	if digits, ok := strings.CutPrefix(plain, "win"); ok && len(digits) == 4 {
		plain = "windows-" + digits
	}
	e, err := htmlindex.Get(plain)
	if err != nil || e == encoding.Replacement {
		if e, err = ianaindex.IANA.Encoding(plain); err != nil || e == nil {
			e, err = ianaindex.IANA.Encoding(strings.Replace(plain, "cp", "IBM", 1))
		}
	}
	if err != nil || e == nil || e == encoding.Replacement {
		return Encoding{}, fmt.Errorf("unknown encoding %q; examples are utf-8, utf-16, windows-1252, latin1, cp850, shift_jis and gb18030", name)
	}
	return Encoding{name: plain, stated: e}, nil
}

// Stated tells whether the encoding was named.
func (e Encoding) Stated() bool { return e.name != "" }

// Text returns src as UTF-8 without a mark. Bytes that aren't in an encoding become U+FFFD; those that should be UTF-8 stay as they are.
func Text(src *bufio.Reader, e Encoding) (io.Reader, error) {
	begin, err := src.Peek(2) // more would make whoever types wait
	if err != nil && !isEOF(err) {
		return nil, err
	}
	if len(begin) == 2 && (begin[0] == 0 || begin[1] == 0 || begin[0] >= 0xef) {
		if begin, err = src.Peek(4); err != nil && !isEOF(err) {
			return nil, err
		}
	}
	if strings.HasPrefix(string(begin), "\xef\xbb\xbf") {
		_, err := src.Discard(3)
		return src, err
	}
	stated := e.stated
	if !e.Stated() {
		stated = unicodeOf(begin)
	}
	if stated == nil {
		return src, nil
	}
	return transform.NewReader(src, stated.NewDecoder()), nil
}

// unicodeOf returns the encoding of a text by its first bytes: by its mark, or because every other byte is 0, as in text of UTF-16 whose first
// characters are ASCII. nil: it is UTF-8, if anything.
func unicodeOf(begin []byte) encoding.Encoding {
	zero := func(i int) bool { return i < len(begin) && begin[i] == 0 }
	text := string(begin)
	switch {
	case strings.HasPrefix(text, "\xff\xfe\x00\x00"), text == "\x00\x00\xfe\xff":
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case strings.HasPrefix(text, "\xff\xfe"), len(begin) >= 2 && !zero(0) && zero(1) && !zero(2):
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case strings.HasPrefix(text, "\xfe\xff"), len(begin) >= 2 && zero(0) && !zero(1):
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	return nil
}

// ErrEncoding is the error of text that isn't in the encoding that it should be in.
var ErrEncoding = errors.New("invalid text for the file's encoding")

// CheckText returns an error with ErrEncoding unless text, of a file that was read in an encoding, is UTF-8 without what didn't belong there.
func (e Encoding) CheckText(text []byte) error {
	if e.stated == nil && utf8.Valid(text) {
		return nil
	}
	for i := 0; i < len(text); {
		if text[i] < utf8.RuneSelf {
			i++
			continue
		}
		r, n := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && n == 1 {
			return fmt.Errorf("not UTF-8: byte 0x%02X after %q%w", text[i], tail(text[:i]), silent{ErrEncoding})
		}
		if e.stated != nil && (r == utf8.RuneError || r >= 0x80 && r < 0xa0) {
			return fmt.Errorf("a byte after %q is not valid in encoding %s%w", tail(text[:i]), e.name, silent{ErrEncoding})
		}
		i += n
	}
	return nil
}

// CheckStart returns an error, which names the line, if the beginning of the file isn't in its encoding: as much as is in memory before the first
// record is read. file: it is there as a whole.
func (e Encoding) CheckStart(in *Lines, file bool) error {
	text, _, err := in.sample(file)
	if err != nil {
		return err
	}
	if e.CheckText(text) == nil {
		return nil
	}
	rest := NewLines(bytes.NewReader(text), in.limit)
	for {
		line, number, err := rest.next()
		if isEOF(err) {
			return nil
		}
		if err := e.CheckText(line); err != nil {
			return fmt.Errorf("line %d: %w", in.line+number, err)
		}
	}
}

// silent is an error for errors.Is, without words of its own.
type silent struct{ error }

func (silent) Error() string   { return "" }
func (s silent) Unwrap() error { return s.error }

// tail is the end of a text, for a message.
func tail(text []byte) string {
	from := max(0, len(text)-20)
	for from < len(text) && !utf8.RuneStart(text[from]) {
		from++
	}
	return string(text[from:])
}
