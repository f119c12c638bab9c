package record

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/geometry"
)

// HasGeometry reports whether a column is a geometry, or an array or row that may contain one.
func HasGeometry(columns []*millracev1.Column) bool {
	return slices.ContainsFunc(columns, func(c *millracev1.Column) bool { return strings.Contains(c.Type+c.Declared, "geometry") })
}

var errAltitude = fault.SQL(fault.Unsupported, "0A000", "the decoding rules of this stream or table reject GeoJSON with an altitude; ALTER ... SET (reading = 3) accepts it in later records")

// rejectsAltitude reports whether a geometry's text has an altitude that the rules do not allow. A stored dead letter must not turn into a row,
// which views have not counted.
func (r *Reading) rejectsAltitude(text []byte) bool {
	return (r == nil || r.flat) && geometry.HasAltitude(text)
}

// appendGeometryJSON appends a geometry as GeoJSON. A delta's codec does not validate values, so this does before it follows their counts.
func appendGeometryJSON(dst, v []byte) []byte {
	g, err := geometry.AppendFromWKB(make([]byte, 0, len(v)), v)
	if err != nil {
		return append(dst, "null"...)
	}
	return geometry.AppendJSON(dst, g)
}

// DeclareGeometry returns the declaration GEOMETRY(kind, srid). It is the zero value if it allows every geometry.
func DeclareGeometry(kind string, srid int32) (Declared, error) {
	k, ok := geometry.ParseKind(kind)
	if !ok {
		if err := geometry.CheckKindName(kind); err != nil {
			return Declared{}, err
		}
		return Declared{}, fault.SQL(fault.Invalid, "22023", "invalid geometry type modifier %s; write, for example, GEOMETRY(Point, 4326)", excerpt.Quote(kind))
	}
	if srid > geometry.MaxSRID {
		return Declared{}, fault.SQL(fault.Invalid, "22023", "SRID %d is out of range; the maximum is %d", srid, geometry.MaxSRID)
	}
	if k == geometry.Any && srid <= 0 {
		return Declared{}, nil
	}
	return Declared{Kind: DeclaredGeometry, Size: int32(k), Scale: max(srid, 0)}, nil
}

// geometryString returns the declaration as PostGIS prints it.
func (d Declared) geometryString() string {
	out := "geometry(" + geometry.Kind(d.Size).String()
	if d.Scale != 0 {
		out += "," + strconv.Itoa(int(d.Scale))
	}
	return out + ")"
}

// parseDeclaredGeometry reads the modifiers that geometryString writes.
func parseDeclaredGeometry(modifiers string) (Declared, bool) {
	kind, number, _ := strings.Cut(modifiers, ",")
	srid, _ := strconv.ParseInt(number, 10, 32) // the caller compares the result with the text
	d, err := DeclareGeometry(kind, int32(srid))
	return d, err == nil && d.Kind == DeclaredGeometry
}

// fitGeometry checks the kind and the SRID of v. A geometry with the unknown SRID gets that of the column.
func (d Declared) fitGeometry(buf []byte, v *Value) ([]byte, error) {
	g, kind, srid := geometry.Geometry(v.Bytes), geometry.Kind(d.Size), int64(d.Scale)
	switch {
	case kind != geometry.Any && g.Kind() != kind:
		return buf, fault.SQL(fault.Invalid, "22023", "geometry type (%s) does not match column type (%s)", g.Kind(), kind)
	case srid == 0 || g.SRID() == srid:
		return buf, nil
	case g.SRID() != 0:
		return buf, fault.SQL(fault.Invalid, "22023", "geometry SRID (%d) does not match column SRID (%d)", g.SRID(), srid)
	}
	start := len(buf)
	buf, err := geometry.AppendWithSRID(buf, g, srid)
	if err == nil {
		v.Bytes = buf[start:len(buf):len(buf)]
	}
	return buf, err
}
