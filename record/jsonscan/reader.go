package jsonscan

import (
	"bytes"
	"encoding/hex"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

// jsonSyntax is how records are read: RFC 8259 and UTF-8 to the letter (no escaped lone surrogates either), nesting up
// to jsontext's bound of 10,000. Of members with one name, which RFC 8259 leaves open, the last one wins.
//
// jsontext says what is malformed, and where; what is well formed has mostly gone through scan.go before.
// Why not fastjson: it lets invalid UTF-8 and, without its Validate, control characters and numbers such as 01 and 1e pass.
var jsonSyntax = jsontext.AllowDuplicateNames(true)

// MaxDepth is the deepest nesting of arrays and objects that a Reader accepts.
const MaxDepth = 10000

// Reader reads documents one after the other, in place and without allocating.
type Reader struct {
	buf     bytes.Buffer // jsontext parses straight from a bytes.Buffer, and never writes to it
	Decoder *jsontext.Decoder
}

// Reset makes r.Decoder read b.
func (r *Reader) Reset(b []byte) {
	r.buf = *bytes.NewBuffer(b)
	if r.Decoder == nil {
		r.Decoder = jsontext.NewDecoder(&r.buf, jsonSyntax)
		return
	}
	r.Decoder.Reset(&r.buf, jsonSyntax)
}

// Document returns the one value that b holds, without the white space around it.
func (r *Reader) Document(b []byte) ([]byte, error) {
	if v, ok := scanDocument(b); ok {
		return v, nil
	}
	return r.parse(b)
}

// parse is document by jsontext.
func (r *Reader) parse(b []byte) ([]byte, error) {
	r.Reset(b)
	v, err := r.Decoder.ReadValue()
	if err != nil {
		return nil, SyntaxError(err)
	}
	return v, r.End()
}

// End checks that nothing follows the value.
func (r *Reader) End() error {
	if _, err := r.Decoder.ReadToken(); err != io.EOF {
		if err == nil {
			return fault.SQL(fault.Invalid, "22P02", "malformed JSON: unexpected text after the value at offset %d", r.Decoder.InputOffset())
		}
		return SyntaxError(err)
	}
	return nil
}

// SyntaxError converts an error of Reader.Decoder to an error for the user.
func SyntaxError(err error) error {
	text := strings.TrimPrefix(err.Error(), "jsontext: ")
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		text = "unexpected end of input"
	}
	if len(text) > 300 {
		text = text[:300] + "..."
	}
	return fault.SQL(fault.Invalid, "22P02", "malformed JSON: %s", strings.ToValidUTF8(text, "\ufffd"))
}

var errNotObject = fault.SQL(fault.Invalid, "22P02", "the record is not a JSON object")

// CheckObject returns an error (fault.Invalid, saying what is wrong and where) unless value is one well-formed JSON
// object, by the same rules by which a record is decoded.
func CheckObject(value []byte) error {
	if _, ok := scanDocument(value); !ok {
		var r Reader
		if _, err := r.Document(value); err != nil {
			return err
		}
	}
	if i := SkipSpace(value, 0); i == len(value) || value[i] != '{' {
		return errNotObject
	}
	return nil
}

// IsValid reports whether text is one well-formed JSON value. With unique, no object may repeat a name.
func IsValid(text []byte, unique bool) bool {
	return jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(!unique))
}

// SkipSpace returns the index of the first byte from i on that is not white space, or len(b).
func SkipSpace(b []byte, i int) int {
	for i < len(b) && (b[i] == ' ' || b[i] == '\n' || b[i] == '\t' || b[i] == '\r') {
		i++
	}
	return i
}

func hex4(b []byte, i int) (rune, bool) {
	if i+4 > len(b) {
		return 0, false
	}
	var code [2]byte
	if _, err := hex.Decode(code[:], b[i:i+4]); err != nil {
		return 0, false
	}
	return rune(code[0])<<8 | rune(code[1]), true
}

// AppendUnescaped appends the contents of a well-formed string, given without its quotes.
func AppendUnescaped(dst, s []byte) []byte {
	for len(s) > 0 {
		n := bytes.IndexByte(s, '\\')
		if n < 0 || n+1 >= len(s) {
			return append(dst, s...)
		}
		dst = append(dst, s[:n]...)
		c := s[n+1]
		s = s[n+2:]
		switch c {
		case 'b':
			c = '\b'
		case 'f':
			c = '\f'
		case 'n':
			c = '\n'
		case 'r':
			c = '\r'
		case 't':
			c = '\t'
		case 'u':
			r, _ := hex4(s, 0)
			s = s[min(4, len(s)):]
			if r >= 0xd800 && r <= 0xdfff { // half of a pair; the other half follows
				low, _ := hex4(s, 2)
				r = (r-0xd800)<<10 | (low - 0xdc00) + 0x10000
				s = s[min(6, len(s)):]
			}
			dst = utf8.AppendRune(dst, r)
			continue
		}
		dst = append(dst, c)
	}
	return dst
}
