package xlsx

import (
	"bufio"
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// maxToken bounds a tag or a text, in bytes. A cell has at most 32,767 characters.
	maxToken = 1 << 20
	// maxAttribute bounds the value of an attribute that is kept, in bytes.
	maxAttribute = 512
)

// parser reads the XML tokens of a part. It keeps no stack of elements, so nesting needs no memory.
type parser struct {
	part   io.ReadCloser
	size   uint64
	dec    *xml.Decoder
	budget int // the bytes that the current token may still read
	depth  int
}

func (w *Workbook) parse(name string) (*parser, error) {
	f := find(w.archive, name)
	if f == nil {
		return nil, malformed(fmt.Errorf("the part %.100q is missing", name))
	}
	part, err := f.Open()
	if err != nil {
		return nil, malformed(err)
	}
	p := &parser{part: part, size: f.UncompressedSize64}
	p.dec = xml.NewDecoder(bufio.NewReaderSize(p, 32<<10))
	return p, nil
}

func malformed(err error) error { return fmt.Errorf("malformed workbook: %v", err) }

var errLongToken = fmt.Errorf("a tag or a text exceeds %d bytes", maxToken)

// Read feeds the decoder, which would buffer a token of any size.
func (p *parser) Read(b []byte) (int, error) {
	if p.budget < 0 {
		return 0, errLongToken
	}
	n, err := p.part.Read(b)
	p.budget -= n
	return n, err
}

// next returns a token that is valid until the next call, or io.EOF at the end of a complete document.
func (p *parser) next() (xml.Token, error) {
	p.budget = maxToken
	token, err := p.dec.RawToken()
	switch token.(type) {
	case xml.StartElement:
		p.depth++
	case xml.EndElement:
		p.depth--
	}
	if err == io.EOF && p.depth != 0 {
		err = errors.New("an element is not closed")
	}
	if err != nil && err != io.EOF {
		err = malformed(err)
	}
	return token, err
}

func (p *parser) close() { p.part.Close() }

func attribute(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name && len(a.Value) <= maxAttribute {
			return a.Value
		}
	}
	return ""
}

// appendText appends the text up to the next tag, which it consumes.
func (p *parser) appendText(dst []byte) ([]byte, error) {
	for start := len(dst); len(dst)-start <= maxToken; {
		token, err := p.next()
		switch t := token.(type) {
		case xml.CharData:
			dst = append(dst, t...)
		case nil, xml.StartElement, xml.EndElement:
			return dst, err
		}
	}
	return dst, malformed(errLongToken)
}

// appendRichText appends the runs of a string up to the end of its element, without phonetic hints.
func (p *parser) appendRichText(dst []byte, element string) ([]byte, error) {
	start, phonetic := len(dst), false
	for len(dst)-start <= maxToken {
		token, err := p.next()
		switch t := token.(type) {
		case xml.StartElement:
			if phonetic = phonetic || t.Name.Local == "rPh"; t.Name.Local == "t" && !phonetic {
				dst, err = p.appendText(dst)
			}
		case xml.EndElement:
			if phonetic = phonetic && t.Name.Local != "rPh"; t.Name.Local == element {
				return unescape(dst, start), nil
			}
		}
		if err != nil {
			return dst, err
		}
	}
	return dst, malformed(errLongToken)
}

// unescape replaces _x000D_ and the like, which stand for characters that XML cannot contain, in text[start:].
func unescape(text []byte, start int) []byte {
	const size = len("_x000D_")
	if !bytes.Contains(text[start:], []byte("_x")) {
		return text
	}
	out := text[:start]
	for rest := text[start:]; len(rest) > 0; {
		if len(rest) >= size && rest[0] == '_' && rest[1] == 'x' && rest[size-1] == '_' {
			if r, err := strconv.ParseUint(string(rest[2:size-1]), 16, 16); err == nil && !utf16.IsSurrogate(rune(r)) {
				out, rest = utf8.AppendRune(out, rune(r)), rest[size:]
				continue
			}
		}
		out, rest = append(out, rest[0]), rest[1:]
	}
	return out
}
