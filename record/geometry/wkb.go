package geometry

import (
	"encoding/binary"
	"math"
)

// AppendFromWKB appends the geometry that data encodes as WKB or EWKB, in either byte order.
func AppendFromWKB(dst, data []byte) ([]byte, error) {
	p := wkbParser{builder: newBuilder(dst), rest: data}
	p.geometry(Any)
	if len(p.rest) > 0 {
		p.fail(malformed("the WKB has extra bytes at its end"))
	}
	return p.finish()
}

// wkbParser allocates nothing in advance and stops at the end of its input, so a false count is harmless.
type wkbParser struct {
	builder
	rest  []byte
	order binary.ByteOrder
}

var errTruncated = malformed("the WKB ends prematurely")

// take returns the next n bytes, at most 8, or zeros after the end of the input.
func (p *wkbParser) take(n int) []byte {
	if len(p.rest) < n {
		p.fail(errTruncated)
		return make([]byte, n)
	}
	b := p.rest[:n]
	p.rest = p.rest[n:]
	return b
}

func (p *wkbParser) uint32() uint32   { return p.order.Uint32(p.take(4)) }
func (p *wkbParser) float64() float64 { return math.Float64frombits(p.order.Uint64(p.take(8))) }

// header reads the byte order, the type and the SRID.
func (p *wkbParser) header() (kind Kind, srid int64) {
	p.order = binary.BigEndian
	if order := p.take(1)[0]; order == littleEndian {
		p.order = binary.LittleEndian
	} else if order != 0 {
		p.fail(malformed("WKB must begin with the byte 0 or 1"))
	}
	code := p.uint32()
	if code&flagSRID != 0 {
		srid = int64(int32(p.uint32()))
	}
	const lastStandardType = 17 // ISO adds 1000 for Z, 2000 for M and 3000 for both
	switch n := code &^ (flagZ | flagM | flagSRID); {
	case n%1000 == 0 || n%1000 > lastStandardType || n >= 4000:
		p.fail(malformed("unknown WKB type %d", n))
	case code&(flagZ|flagM) != 0 || n > 1000:
		p.fail(errDimensions)
	case n > uint32(MultiPolygon):
		p.fail(errUnsupported)
	default:
		kind = Kind(n)
	}
	return kind, srid
}

// geometry reads a member of the kind want or, for Any, the whole geometry. A member is never a multi-geometry, which bounds the recursion.
func (p *wkbParser) geometry(want Kind) {
	kind, srid := p.header()
	if want != Any {
		if srid = 0; kind != want {
			p.fail(malformed("a Multi%s cannot contain a %s", want, kind))
		}
	}
	if !p.ok() {
		return
	}
	p.builder.header(kind, srid)
	switch kind {
	case Point:
		if x, y := p.float64(), p.float64(); math.IsNaN(x) && math.IsNaN(y) {
			p.empty(Point)
		} else {
			p.position(x, y)
		}
	case LineString:
		p.endLine(p.positions())
	default:
		n := p.uint32()
		p.endList(p.beginList(), int(n))
		for ; n > 0 && p.ok(); n-- {
			if kind == Polygon {
				p.endRing(p.positions())
			} else {
				p.geometry(kind.member())
			}
		}
	}
}

// positions reads a list of positions and returns the offset of its count.
func (p *wkbParser) positions() int {
	at := p.beginList()
	for n := p.uint32(); n > 0 && p.ok(); n-- {
		p.position(p.float64(), p.float64())
	}
	return at
}
