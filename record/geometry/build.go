package geometry

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/internal/fault"
)

// builder appends a canonical geometry to a buffer, and enforces the rules that all input formats share. It keeps the first error, so a parser needs to
// check for one only in its loops.
type builder struct {
	buf   []byte
	start int // of the geometry in buf
	err   error
}

func newBuilder(dst []byte) builder { return builder{buf: dst, start: len(dst)} }

var (
	errTooLarge    = fault.SQL(fault.TooLarge, "54000", "geometry exceeds the maximum size of %d bytes; simplify or divide it", MaxBytes)
	errNotFinite   = invalidArgument("the coordinates of a geometry must be finite numbers")
	errDimensions  = fault.SQL(fault.Unsupported, "0A000", "geometries with Z or M coordinates are supported only in GeoJSON, whose altitudes are dropped")
	errUnsupported = fault.SQL(fault.Unsupported, "0A000", "geometry collections, curves and surfaces are not supported; use points, lines, polygons or their MULTI types")
)

// malformed is the error for input that does not describe a geometry.
func malformed(format string, args ...any) error {
	return fault.SQL(fault.Invalid, "22P02", "invalid geometry: "+format, args...)
}

func (b *builder) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

// ok reports whether parsing may continue.
func (b *builder) ok() bool {
	if len(b.buf)-b.start > MaxBytes {
		b.fail(errTooLarge)
	}
	return b.err == nil
}

// finish returns the buffer, which is unchanged after an error.
func (b *builder) finish() ([]byte, error) {
	if !b.ok() {
		return b.buf[:b.start], b.err
	}
	return b.buf, nil
}

// header begins a geometry or a member. A negative SRID means unknown, as 0 does.
func (b *builder) header(kind Kind, srid int64) {
	if srid > MaxSRID {
		b.fail(invalidArgument("SRID %d is out of range; the maximum is %d", srid, MaxSRID))
	}
	b.buf = append(b.buf, littleEndian)
	if srid <= 0 {
		b.buf = binary.LittleEndian.AppendUint32(b.buf, uint32(kind))
		return
	}
	b.buf = binary.LittleEndian.AppendUint32(b.buf, uint32(kind)|flagSRID)
	b.buf = binary.LittleEndian.AppendUint32(b.buf, uint32(srid))
}

func (b *builder) position(x, y float64) {
	for _, v := range [2]float64{x, y} {
		if math.IsNaN(v) || math.IsInf(v, 0) {
			b.fail(errNotFinite)
		}
		if v == 0 {
			v = 0 // not -0
		}
		b.buf = binary.LittleEndian.AppendUint64(b.buf, math.Float64bits(v))
	}
}

// empty appends the body of an empty geometry.
func (b *builder) empty(kind Kind) {
	if kind != Point {
		b.beginList()
		return
	}
	b.buf = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b.buf, emptyBits), emptyBits)
}

// beginList appends a count of zero and returns its offset, for endList, endLine or endRing.
func (b *builder) beginList() int {
	b.buf = append(b.buf, 0, 0, 0, 0)
	return len(b.buf) - 4
}

func (b *builder) endList(at, n int) { binary.LittleEndian.PutUint32(b.buf[at:], uint32(n)) }

func (b *builder) endLine(at int) {
	n := path(b.buf[at+4:]).len()
	if n == 1 {
		b.fail(malformed("a line requires at least 2 points"))
	}
	b.endList(at, n)
}

func (b *builder) endRing(at int) {
	switch ring := path(b.buf[at+4:]); {
	case ring.len() < 4:
		b.fail(malformed("a polygon ring requires at least 4 points"))
	case ring.at(0) != ring.at(ring.len()-1):
		b.fail(malformed("a polygon ring is not closed; repeat its first point at the end"))
	default:
		b.endList(at, ring.len())
	}
}

// AppendPoint appends a point.
func AppendPoint(dst []byte, x, y float64, srid int64) ([]byte, error) {
	b := newBuilder(dst)
	b.header(Point, srid)
	b.position(x, y)
	return b.finish()
}

// AppendEnvelope appends the polygon with the corners of box.
func AppendEnvelope(dst []byte, box Box, srid int64) ([]byte, error) {
	b := newBuilder(dst)
	b.header(Polygon, srid)
	b.endList(b.beginList(), 1)
	ring := b.beginList()
	for _, p := range [...]XY{box.Min, {box.Min.X, box.Max.Y}, box.Max, {box.Max.X, box.Min.Y}, box.Min} {
		b.position(p.X, p.Y)
	}
	b.endRing(ring)
	return b.finish()
}

// AppendWithSRID appends g with another SRID and the same coordinates.
func AppendWithSRID(dst []byte, g Geometry, srid int64) ([]byte, error) {
	b := newBuilder(dst)
	b.header(g.Kind(), srid)
	b.buf = append(b.buf, g.body()...)
	return b.finish()
}
