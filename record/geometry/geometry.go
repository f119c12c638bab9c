// Package geometry implements the values of the SQL type GEOMETRY: two-dimensional points, lines and polygons, their text and binary formats, their
// spatial relations, and the grid cells by which joins find candidate pairs. It follows PostGIS.
//
// View state depends on these results, so they must be identical on all processors. The package therefore uses no trigonometry from package math, and
// converts every product to float64 before adding it, which keeps the compiler from fusing the two operations.
package geometry

import (
	"encoding/binary"
	"iter"
	"math"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// Geometry is a value in canonical form: little-endian extended well-known binary (EWKB), with finite coordinates, closed rings and no negative zero.
// Two geometries are equal if their bytes are. Only the Append functions of this package create one; its methods do not validate it again.
type Geometry []byte

// Kind is the type of a geometry, numbered as in well-known binary.
type Kind uint8

// The supported kinds. Any occurs only in declarations.
const (
	Any Kind = iota
	Point
	LineString
	Polygon
	MultiPoint
	MultiLineString
	MultiPolygon
)

var kindNames = [...]string{"Geometry", "Point", "LineString", "Polygon", "MultiPoint", "MultiLineString", "MultiPolygon"}

func (k Kind) String() string { return kindNames[k] }

// ParseKind returns the kind with the given name, in any case.
func ParseKind(name string) (Kind, bool) {
	for k, known := range kindNames {
		if strings.EqualFold(name, known) {
			return Kind(k), true
		}
	}
	return Any, false
}

func (k Kind) isMulti() bool { return k >= MultiPoint }

// member returns the kind of the members of a multi-geometry, and any other kind unchanged.
func (k Kind) member() Kind {
	if k.isMulti() {
		return k - MultiPoint + Point
	}
	return k
}

const (
	// MaxBytes bounds the size of a geometry. It allows about a million points.
	MaxBytes = 16 << 20
	// MaxSRID is the highest spatial reference identifier. The SRID 0 means unknown.
	MaxSRID = 999_999
	// WGS84 is the SRID of longitudes and latitudes.
	WGS84 = 4326
)

// The OIDs of the type and of its array type in pg_type. PostGIS has no fixed ones, so drivers look them up by name. These are below the OIDs of user objects.
const (
	OID      = 16000
	ArrayOID = 16001
)

// Layout of EWKB.
const (
	littleEndian = 1
	headerBytes  = 5 // the byte order and the type
	pointBytes   = 16
	flagZ        = 1 << 31
	flagM        = 1 << 30
	flagSRID     = 1 << 29
	emptyBits    = 0x7ff8 << 48 // the NaN that both coordinates of an empty point have
)

// Kind returns the type of g.
func (g Geometry) Kind() Kind { return Kind(g[1]) }

func (g Geometry) hasSRID() bool { return binary.LittleEndian.Uint32(g[1:])&flagSRID != 0 }

// SRID returns the spatial reference identifier of g, or 0.
func (g Geometry) SRID() int64 {
	if !g.hasSRID() {
		return 0
	}
	return int64(binary.LittleEndian.Uint32(g[headerBytes:]))
}

// body returns a cursor at the first byte after the header and the SRID.
func (g Geometry) body() cursor {
	if g.hasSRID() {
		return cursor(g[headerBytes+4:])
	}
	return cursor(g[headerBytes:])
}

// XY is a position. X is the longitude and Y the latitude.
type XY struct{ X, Y float64 }

// path is a sequence of encoded positions: a single point, a line or a ring.
type path []byte

func (p path) len() int { return len(p) / pointBytes }

func (p path) at(i int) XY {
	b := p[i*pointBytes:][:pointBytes]
	return XY{math.Float64frombits(binary.LittleEndian.Uint64(b)), math.Float64frombits(binary.LittleEndian.Uint64(b[8:]))}
}

// cursor is the unread part of a canonical geometry.
type cursor []byte

func (c *cursor) take(n int) []byte {
	b := (*c)[:n]
	*c = (*c)[n:]
	return b
}

func (c *cursor) count() int { return int(binary.LittleEndian.Uint32(c.take(4))) }

// point reads the body of a point. The path of an empty point has no positions.
func (c *cursor) point() path {
	p := c.take(pointBytes)
	if binary.LittleEndian.Uint64(p) == emptyBits {
		return nil
	}
	return p
}

func (c *cursor) line() path { return c.take(c.count() * pointBytes) }

// paths yields the points, lines or rings of g that are not empty. The index is that of a ring within its polygon, so it is positive for a hole.
func (g Geometry) paths() iter.Seq2[int, path] {
	return func(yield func(int, path) bool) {
		c, kind := g.body(), g.Kind()
		if kind.isMulti() {
			c.count()
		}
		for len(c) > 0 {
			if kind.isMulti() {
				c.take(headerBytes)
			}
			n := 1
			if kind.member() == Polygon {
				n = c.count()
			}
			for i := range n {
				var p path
				if kind.member() == Point {
					p = c.point()
				} else {
					p = c.line()
				}
				if len(p) > 0 && !yield(i, p) {
					return
				}
			}
		}
	}
}

// First returns the first position of g. It reports false if g is empty.
func (g Geometry) First() (XY, bool) {
	for _, p := range g.paths() {
		return p.at(0), true
	}
	return XY{}, false
}

// IsEmpty reports whether g has no positions.
func (g Geometry) IsEmpty() bool {
	_, ok := g.First()
	return !ok
}

// NumPoints returns the number of positions of g.
func (g Geometry) NumPoints() (n int) {
	for _, p := range g.paths() {
		n += p.len()
	}
	return n
}

// Box is a rectangle with sides parallel to the axes. It includes its edges.
type Box struct{ Min, Max XY }

// Bounds returns the bounding box of g. It reports false if g is empty.
func (g Geometry) Bounds() (Box, bool) {
	b := Box{XY{math.Inf(1), math.Inf(1)}, XY{math.Inf(-1), math.Inf(-1)}}
	for _, p := range g.paths() {
		for i := range p.len() {
			v := p.at(i)
			b = Box{XY{min(b.Min.X, v.X), min(b.Min.Y, v.Y)}, XY{max(b.Max.X, v.X), max(b.Max.Y, v.Y)}}
		}
	}
	return b, b.Min.X <= b.Max.X
}

func (b Box) overlaps(o Box) bool {
	return b.Min.X <= o.Max.X && o.Min.X <= b.Max.X && b.Min.Y <= o.Max.Y && o.Min.Y <= b.Max.Y
}

func (b Box) covers(o Box) bool {
	return b.Min.X <= o.Min.X && o.Max.X <= b.Max.X && b.Min.Y <= o.Min.Y && o.Max.Y <= b.Max.Y
}

// checkSRIDs rejects operands in different reference systems. Unlike in PostGIS, the unknown SRID is compatible with every other: GeoJSON has SRID 4326
// and ST_MakePoint has none, and in a live view the error would only be counted while the join stayed empty.
func checkSRIDs(a, b Geometry) error {
	if x, y := a.SRID(), b.SRID(); x != y && x != 0 && y != 0 {
		return invalidArgument("operation on mixed SRID geometries (%s, %d) != (%s, %d); convert both to one reference system before you store them", a.Kind(), x, b.Kind(), y)
	}
	return nil
}

func invalidArgument(format string, args ...any) error {
	return fault.SQL(fault.Invalid, "22023", format, args...)
}
