// Package charset converts text to and from UTF-8 with golang.org/x/text. It is the only package that resolves the names of encodings.
//
// A byte order mark decides the encoding. Without one, the encoding that the user has stated applies, and otherwise UTF-8. The package never guesses
// from the content. Its callers add the name of their option for the encoding to an Error.
package charset

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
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

// Encoding is a character encoding. The zero value means that none was stated, and reads UTF-8.
type Encoding struct {
	name  string
	codec encoding.Encoding // nil for text that is not converted
	// allowsC1 accepts the control characters U+0080 to U+009F. In most files they show that the stated encoding is wrong.
	allowsC1 bool
}

var (
	utf8Encoding = Encoding{name: "utf-8"}
	utf16LE      = Encoding{name: "utf-16", codec: unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)}
	utf16BE      = Encoding{name: "utf-16be", codec: unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)}
	utf32LE      = Encoding{name: "utf-32", codec: utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)}
	utf32BE      = Encoding{name: "utf-32be", codec: utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)}
)

var separators = strings.NewReplacer("-", "", "_", "", " ", "")

// Find returns the encoding with a name of the WHATWG, of IANA or of Windows, such as utf-16le, windows-1252, cp850 or shift_jis. As in browsers,
// latin1 means windows-1252. An empty name returns the zero value.
func Find(name string) (Encoding, error) {
	plain := strings.ToLower(strings.TrimSpace(name))
	switch separators.Replace(plain) {
	case "":
		return Encoding{}, nil
	case "utf8", "utf8sig", "utf8bom", "ascii", "usascii":
		return utf8Encoding, nil
	case "utf16", "utf16le", "unicode", "ucs2":
		return utf16LE, nil
	case "utf16be":
		return utf16BE, nil
	case "utf32", "utf32le":
		return utf32LE, nil
	case "utf32be":
		return utf32BE, nil
	case "win1252", "ansi":
		return Encoding{name: "windows-1252", codec: charmap.Windows1252}, nil
	case "macroman":
		return Encoding{name: "macintosh", codec: charmap.Macintosh}, nil
	}
	if digits, ok := strings.CutPrefix(plain, "win"); ok && len(digits) == 4 {
		plain = "windows-" + digits
	}
	// The names of the WHATWG come first, because they decide what latin1 means. IANA adds the code pages of DOS and those that browsers refuse.
	e, err := htmlindex.Get(plain)
	if err != nil || e == encoding.Replacement {
		if e, err = ianaindex.IANA.Encoding(plain); err != nil || e == nil {
			e, err = ianaindex.IANA.Encoding(strings.Replace(plain, "cp", "IBM", 1))
		}
	}
	if err != nil || e == nil || e == encoding.Replacement {
		return Encoding{}, fmt.Errorf("unknown encoding %q; examples are utf-8, utf-16, windows-1252, latin1, cp850, shift_jis and gb18030", name)
	}
	return Encoding{name: plain, codec: e}, nil
}

// String returns the name of the encoding.
func (e Encoding) String() string { return cmp.Or(e.name, utf8Encoding.name) }

// Stated reports whether e is not the zero value.
func (e Encoding) Stated() bool { return e.name != "" }

// IsUTF8 reports whether text in this encoding needs no conversion.
func (e Encoding) IsUTF8() bool { return e.codec == nil }

// marks are the byte order marks. That of UTF-32LE precedes that of UTF-16LE, with which it begins.
var marks = []struct {
	bytes    string
	encoding Encoding
}{{"\xef\xbb\xbf", utf8Encoding}, {"\xff\xfe\x00\x00", utf32LE}, {"\x00\x00\xfe\xff", utf32BE}, {"\xff\xfe", utf16LE}, {"\xfe\xff", utf16BE}}

// maxMark is the length of the longest byte order mark.
const maxMark = 4

// Of returns the encoding of a text that begins with head, and the length of its byte order mark. Without a mark it returns stated.
func Of(head []byte, stated Encoding) (e Encoding, mark int) {
	for _, m := range marks {
		if bytes.HasPrefix(head, []byte(m.bytes)) {
			return m.encoding, len(m.bytes)
		}
	}
	return stated, 0
}

// NewReader returns src as UTF-8, without its byte order mark. Invalid bytes become U+FFFD, or stay unchanged if the text is UTF-8. Check finds both.
func NewReader(src *bufio.Reader, stated Encoding) (io.Reader, error) {
	head, err := src.Peek(2) // waiting for more would delay a short line from a terminal
	if len(head) == 2 && (head[0] == 0 || head[0] >= 0xef) {
		head, err = src.Peek(maxMark)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	e, mark := Of(head, stated)
	// UTF-16 without a mark is often valid UTF-8, so Check would accept it.
	if !e.Stated() && len(head) >= 2 && (head[0] == 0) != (head[1] == 0) {
		example := "utf-16le"
		if head[0] == 0 {
			example = "utf-16be"
		}
		return nil, &Error{"not UTF-8: the first character has a zero byte, and there is no byte order mark", example}
	}
	if _, err := src.Discard(mark); err != nil || e.IsUTF8() {
		return src, err
	}
	return transform.NewReader(src, e.codec.NewDecoder()), nil
}

// ErrInvalid matches every Error.
var ErrInvalid = errors.New("invalid text for the file's encoding")

// Error reports text that is not in the encoding in which it was read.
type Error struct {
	message string
	example string
}

func (e *Error) Error() string        { return e.message }
func (e *Error) Is(target error) bool { return target == ErrInvalid }

// Example returns the name of an encoding for the message that asks the user to state one after err.
func Example(err error) string {
	if e, ok := errors.AsType[*Error](err); ok && e.example != "" {
		return e.example
	}
	return "windows-1252"
}

// Check returns an Error if text, which was converted from this encoding, shows that the original had invalid bytes.
func (e Encoding) Check(text []byte) error {
	if e.IsUTF8() && utf8.Valid(text) {
		return nil
	}
	at := e.firstInvalid(text)
	if at < 0 {
		return nil
	}
	if r, n := utf8.DecodeRune(text[at:]); r == utf8.RuneError && n == 1 {
		return &Error{message: fmt.Sprintf("not UTF-8: byte 0x%02X after %q", text[at], tail(text[:at]))}
	}
	return e.invalidAfter(text[:at])
}

func (e Encoding) invalidAfter(text []byte) error {
	return &Error{message: fmt.Sprintf("a byte after %q is not valid in encoding %s", tail(text), e)}
}

// firstInvalid returns the position in converted text of the first character that stands for invalid bytes, or -1.
func (e Encoding) firstInvalid(text []byte) int {
	for i := 0; i < len(text); {
		if text[i] < utf8.RuneSelf {
			i++
			continue
		}
		r, n := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && n == 1 || !e.IsUTF8() && (r == utf8.RuneError || r < 0xa0 && !e.allowsC1) {
			return i
		}
		i += n
	}
	return -1
}

// tail returns the end of a text, for a message.
func tail(text []byte) string {
	from := max(0, len(text)-20)
	for from < len(text) && !utf8.RuneStart(text[from]) {
		from++
	}
	return string(text[from:])
}

// Decode converts complete characters to UTF-8, and treats invalid bytes as NewReader does. The result may be data itself.
func (e Encoding) Decode(data []byte) []byte {
	if !e.IsUTF8() {
		if text, err := e.codec.NewDecoder().Bytes(data); err == nil {
			return text
		}
	}
	return data
}

// Encode converts UTF-8 to this encoding, and fails for a character that the encoding lacks. The result may be text itself.
func (e Encoding) Encode(text []byte) ([]byte, error) {
	if e.IsUTF8() {
		return text, nil
	}
	return e.codec.NewEncoder().Bytes(text)
}

// Newline returns the bytes of a line feed. In a text, they begin at a multiple of their length.
func (e Encoding) Newline() []byte {
	// The difference omits a byte order mark that an encoder writes. Every encoding has a line feed.
	one, _ := e.Encode([]byte("\n"))
	two, _ := e.Encode([]byte("\n\n"))
	return two[len(one):]
}

// Decoder converts text that arrives in pieces to UTF-8.
type Decoder struct {
	encoding    Encoding
	transformer transform.Transformer
	rest        []byte // of an incomplete character
}

// NewDecoder returns nil if the text needs no conversion.
func (e Encoding) NewDecoder() *Decoder {
	if e.IsUTF8() {
		return nil
	}
	return &Decoder{encoding: e, transformer: e.codec.NewDecoder()}
}

// Append converts the next piece and appends it to dst. last means that no piece follows. Invalid bytes are an Error.
func (d *Decoder) Append(dst, data []byte, last bool) ([]byte, error) {
	data = append(d.rest, data...)
	var buf [4096]byte
	for {
		out, used, err := d.transformer.Transform(buf[:], data, last)
		if at := d.encoding.firstInvalid(buf[:out]); at >= 0 {
			return dst, d.encoding.invalidAfter(append(dst, buf[:at]...))
		}
		dst, data = append(dst, buf[:out]...), data[used:]
		if errors.Is(err, transform.ErrShortDst) {
			continue
		}
		if err != nil && !errors.Is(err, transform.ErrShortSrc) {
			return dst, fmt.Errorf("encoding %s: %w", d.encoding, err)
		}
		d.rest = slices.Clone(data)
		return dst, nil
	}
}
