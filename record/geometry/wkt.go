package geometry

import (
	"slices"
	"strconv"
	"strings"
)

// AppendFromWKT appends the geometry that text describes as well-known text, optionally after the prefix SRID=n;.
func AppendFromWKT(dst []byte, text string) ([]byte, error) {
	srid, text, err := cutSRID(strings.TrimLeft(text, whitespace))
	if err != nil {
		return dst, err
	}
	p := wktParser{scanner{newBuilder(dst), text}}
	if kind := p.kind(); p.ok() {
		p.header(kind, srid)
		p.body(kind)
	}
	if p.skipSpace(); p.rest != "" {
		p.expected("the end of the text")
	}
	return p.finish()
}

type wktParser struct{ scanner }

// unsupportedKinds are the other types that PostGIS knows.
var unsupportedKinds = []string{
	"GEOMETRYCOLLECTION", "CIRCULARSTRING", "COMPOUNDCURVE", "CURVEPOLYGON", "MULTICURVE", "MULTISURFACE", "POLYHEDRALSURFACE", "TRIANGLE", "TIN",
}

// CheckKindName returns an error if name, in any case, is a geometry type of PostGIS that is not supported, such as PointZ.
func CheckKindName(name string) error {
	name = strings.ToUpper(name)
	plain := strings.TrimSuffix(strings.TrimSuffix(name, "M"), "Z")
	if slices.Contains(unsupportedKinds, plain) {
		return errUnsupported
	}
	if _, ok := ParseKind(plain); ok && plain != name {
		return errDimensions
	}
	return nil
}

// peekWord returns the letters at the current position.
func (p *wktParser) peekWord() string {
	p.skipSpace()
	n := 0
	for n < len(p.rest) && (p.rest[n]|0x20)-'a' < 26 {
		n++
	}
	return p.rest[:n]
}

func (p *wktParser) acceptWord(word string) bool {
	if !strings.EqualFold(p.peekWord(), word) {
		return false
	}
	p.rest = p.rest[len(word):]
	return true
}

func (p *wktParser) kind() Kind {
	name := p.peekWord()
	kind, _ := ParseKind(name)
	if kind == Any {
		p.fail(CheckKindName(name))
		p.expected("a geometry such as POINT(8.54 47.37)")
		return Any
	}
	p.rest = p.rest[len(name):]
	if p.acceptWord("Z") || p.acceptWord("M") || p.acceptWord("ZM") {
		p.fail(errDimensions)
	}
	return kind
}

func (p *wktParser) body(kind Kind) {
	if p.acceptWord("EMPTY") {
		p.empty(kind)
		return
	}
	switch kind {
	case Point:
		p.expect('(')
		p.coordinates()
		p.expect(')')
	case LineString:
		p.endLine(p.list(p.coordinates))
	case Polygon:
		p.list(func() { p.endRing(p.list(p.coordinates)) })
	default:
		p.list(func() {
			p.header(kind.member(), 0)
			if kind == MultiPoint && p.atNumber() { // the parentheses around each point are optional
				p.coordinates()
			} else {
				p.body(kind.member())
			}
		})
	}
}

// list reads items in parentheses and returns the offset of their count.
func (p *wktParser) list(item func()) int {
	at, n := p.beginList(), 0
	p.expect('(')
	for more := true; more && p.ok(); more = p.accept(',') {
		item()
		n++
	}
	p.expect(')')
	p.endList(at, n)
	return at
}

func (p *wktParser) coordinates() {
	p.position(p.number(), p.number())
	if p.atNumber() {
		p.fail(errDimensions)
	}
}

// AppendWKT appends g as well-known text, with at most the given number of decimal places.
func AppendWKT(dst []byte, g Geometry, decimals int) []byte {
	return appendWKT(dst, g, printer{open: '(', close: ')', between: ' ', empty: "EMPTY", decimals: decimals})
}

// AppendEWKT is AppendWKT in PostGIS's extended form, which includes the SRID.
func AppendEWKT(dst []byte, g Geometry, decimals int) []byte {
	if srid := g.SRID(); srid != 0 {
		dst = append(strconv.AppendInt(append(dst, "SRID="...), srid, 10), ';')
	}
	return appendWKT(dst, g, printer{open: '(', close: ')', between: ' ', empty: "EMPTY", decimals: decimals, barePoints: g.Kind() == MultiPoint})
}

func appendWKT(dst []byte, g Geometry, p printer) []byte {
	dst = append(dst, strings.ToUpper(g.Kind().String())...)
	start := len(dst)
	if dst = p.append(dst, g); dst[start] != p.open {
		dst = slices.Insert(dst, start, ' ')
	}
	return dst
}
