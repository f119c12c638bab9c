package geofn

import (
	"math"
	"strings"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
)

// PostGIS's default numbers of decimal places.
const (
	wktDecimals     = 15
	geoJSONDecimals = 9
)

var geometryImpls = map[string]kernel.Impl{
	"st_makepoint(double precision, double precision)":                                                bytesOfRow(makePoint),
	"st_point(double precision, double precision)":                                                    bytesOfRow(makePoint),
	"st_point(double precision, double precision, bigint)":                                            bytesOfRow(makePoint),
	"st_makeenvelope(double precision, double precision, double precision, double precision)":         bytesOfRow(makeEnvelope),
	"st_makeenvelope(double precision, double precision, double precision, double precision, bigint)": bytesOfRow(makeEnvelope),

	"st_geomfromtext(text)":         kernel.UnaryBytes(kernel.GetBytes, geometryFromWKT),
	"st_geomfromtext(text, bigint)": withSRID(geometryFromWKT),
	"st_geomfromewkt(text)": kernel.UnaryBytes(kernel.GetBytes, func(dst, text []byte) ([]byte, error) {
		return geometry.AppendFromText(dst, string(text))
	}),
	"st_geomfromgeojson(text)":      kernel.UnaryBytes(kernel.GetBytes, geometryFromGeoJSON),
	"st_geomfromgeojson(jsonb)":     kernel.UnaryBytes(kernel.GetBytes, geometryFromGeoJSON),
	"st_geomfromwkb(bytea)":         kernel.UnaryBytes(kernel.GetBytes, geometry.AppendFromWKB),
	"st_geomfromwkb(bytea, bigint)": withSRID(geometry.AppendFromWKB),
	"st_geomfromewkb(bytea)":        kernel.UnaryBytes(kernel.GetBytes, geometry.AppendFromWKB),
	"st_force2d(geometry)":          ToBytea,
	"st_setsrid(geometry, bigint)":  kernel.BinaryBytes(getGeometry, kernel.GetInt, geometry.AppendWithSRID),

	"st_astext(geometry)":            printGeometry(geometry.AppendWKT, wktDecimals),
	"st_astext(geometry, bigint)":    printGeometry(geometry.AppendWKT, wktDecimals),
	"st_asewkt(geometry)":            printGeometry(geometry.AppendEWKT, wktDecimals),
	"st_asewkt(geometry, bigint)":    printGeometry(geometry.AppendEWKT, wktDecimals),
	"st_asgeojson(geometry)":         printGeometry(geometry.AppendGeoJSON, geoJSONDecimals),
	"st_asgeojson(geometry, bigint)": printGeometry(geometry.AppendGeoJSON, geoJSONDecimals),
	"st_asbinary(geometry)": kernel.UnaryBytes(getGeometry, func(dst []byte, g geometry.Geometry) ([]byte, error) {
		return geometry.AppendWithSRID(dst, g, 0)
	}),
	"st_asewkb(geometry)":          ToBytea,
	"st_geohash(geometry)":         valueOfRow(geoHash),
	"st_geohash(geometry, bigint)": valueOfRow(geoHash),

	"st_x(geometry)":       pointCoordinate("ST_X", func(p geometry.XY) float64 { return p.X }),
	"st_y(geometry)":       pointCoordinate("ST_Y", func(p geometry.XY) float64 { return p.Y }),
	"st_xmin(geometry)":    boxCoordinate(func(b geometry.Box) float64 { return b.Min.X }),
	"st_xmax(geometry)":    boxCoordinate(func(b geometry.Box) float64 { return b.Max.X }),
	"st_ymin(geometry)":    boxCoordinate(func(b geometry.Box) float64 { return b.Min.Y }),
	"st_ymax(geometry)":    boxCoordinate(func(b geometry.Box) float64 { return b.Max.Y }),
	"st_srid(geometry)":    kernel.Pure(getGeometry, kernel.SetInt, geometry.Geometry.SRID),
	"st_npoints(geometry)": kernel.Pure(getGeometry, kernel.SetInt, func(g geometry.Geometry) int64 { return int64(g.NumPoints()) }),
	"st_isempty(geometry)": kernel.Pure(getGeometry, kernel.SetBool, geometry.Geometry.IsEmpty),
	"st_geometrytype(geometry)": kernel.UnaryBytes(getGeometry, func(dst []byte, g geometry.Geometry) ([]byte, error) {
		return append(append(dst, "ST_"...), g.Kind().String()...), nil
	}),
	"geometrytype(geometry)": kernel.UnaryBytes(getGeometry, func(dst []byte, g geometry.Geometry) ([]byte, error) {
		return append(dst, strings.ToUpper(g.Kind().String())...), nil
	}),

	"st_contains(geometry, geometry)":   spatialTest(geometry.Contains),
	"st_within(geometry, geometry)":     spatialTest(func(a, b geometry.Geometry) (bool, error) { return geometry.Contains(b, a) }),
	"st_covers(geometry, geometry)":     spatialTest(geometry.Covers),
	"st_coveredby(geometry, geometry)":  spatialTest(func(a, b geometry.Geometry) (bool, error) { return geometry.Covers(b, a) }),
	"st_intersects(geometry, geometry)": spatialTest(geometry.Intersects),
	"st_disjoint(geometry, geometry)": spatialTest(func(a, b geometry.Geometry) (bool, error) {
		intersects, err := geometry.Intersects(a, b)
		return !intersects, err
	}),
	"st_dwithin(geometry, geometry, double precision)": kernel.Ternary(getGeometry, getGeometry, kernel.GetFloat, kernel.SetBool, withinDistance),
	"st_distance(geometry, geometry)":                  spatialDistance(geometry.Distance),
	"st_distancesphere(geometry, geometry)":            spatialDistance(geometry.DistanceSphere),
}

// ToBytea is the cast from GEOMETRY to BYTEA.
var ToBytea = kernel.UnaryBytes(kernel.GetBytes, func(dst, g []byte) ([]byte, error) { return append(dst, g...), nil })

func getGeometry(c *record.Column, i int) geometry.Geometry { return c.At(i) }

func geometryArg(c *kernel.Call, k, i int) geometry.Geometry { return kernel.BytesArg(c, k, i) }

func floatArg(c *kernel.Call, k, i int) float64 { return c.Args[k].Col.Floats[i&c.Args[k].Mask] }

// intArgOr returns argument k, or the default if the overload has no such argument.
func intArgOr(c *kernel.Call, k, i int, otherwise int64) int64 {
	if k >= len(c.Args) {
		return otherwise
	}
	return kernel.IntArg(c, k, i)
}

// bytesOfRow implements a function with a variable-length result, from one that appends the result of row i.
func bytesOfRow(f func(c *kernel.Call, dst []byte, i int) ([]byte, error)) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func { return kernel.EachBytes(f) }}
}

// valueOfRow implements a strict function that may return NULL, from one that computes the result of row i.
func valueOfRow(f func(c *kernel.Call, i int) (record.Value, error)) kernel.Impl {
	k := func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				c.Put(i, record.Value{Null: true}, nil)
				continue
			}
			v, err := f(c, i)
			c.Put(i, v, err)
		}
	}
	return kernel.Impl{New: func() kernel.Func { return k }}
}

func makePoint(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	return geometry.AppendPoint(dst, floatArg(c, 0, i), floatArg(c, 1, i), intArgOr(c, 2, i, 0))
}

func makeEnvelope(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	corner := func(k int) geometry.XY { return geometry.XY{X: floatArg(c, k, i), Y: floatArg(c, k+1, i)} }
	return geometry.AppendEnvelope(dst, geometry.Box{Min: corner(0), Max: corner(2)}, intArgOr(c, 4, i, 0))
}

func geometryFromWKT(dst, text []byte) ([]byte, error) {
	return geometry.AppendFromWKT(dst, string(text))
}

func geometryFromGeoJSON(dst, doc []byte) ([]byte, error) {
	return geometry.AppendFromGeoJSON(dst, doc, geometry.WGS84)
}

// withSRID implements a parser whose second argument is the SRID of the result.
func withSRID(parse func(dst, input []byte) ([]byte, error)) kernel.Impl {
	return kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, input []byte, srid int64) ([]byte, error) {
		g, err := parse(nil, input)
		if err != nil {
			return dst, err
		}
		return geometry.AppendWithSRID(dst, g, srid)
	})
}

// printGeometry implements an output function whose optional second argument limits the decimal places.
func printGeometry(format func(dst []byte, g geometry.Geometry, decimals int) []byte, decimals int64) kernel.Impl {
	return bytesOfRow(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		return format(dst, geometryArg(c, 0, i), int(max(0, min(intArgOr(c, 1, i, decimals), math.MaxInt32)))), nil
	})
}

func geoHash(c *kernel.Call, i int) (record.Value, error) {
	box, ok := geometryArg(c, 0, i).Bounds()
	if !ok {
		return record.Value{Null: true}, nil
	}
	hash, err := geometry.AppendGeoHash(make([]byte, 0, 24), box, intArgOr(c, 1, i, 0))
	return record.Value{Bytes: hash}, err
}

func pointCoordinate(name string, of func(geometry.XY) float64) kernel.Impl {
	return valueOfRow(func(c *kernel.Call, i int) (record.Value, error) {
		g := geometryArg(c, 0, i)
		if g.Kind() != geometry.Point {
			return record.Value{}, fault.SQL(fault.Invalid, "22023", "the argument of %s must be a point, not a %s", name, g.Kind())
		}
		p, ok := g.First()
		return record.Value{Float: of(p), Null: !ok}, nil
	})
}

func boxCoordinate(of func(geometry.Box) float64) kernel.Impl {
	return valueOfRow(func(c *kernel.Call, i int) (record.Value, error) {
		box, ok := geometryArg(c, 0, i).Bounds()
		return record.Value{Float: of(box), Null: !ok}, nil
	})
}

func spatialTest(f func(a, b geometry.Geometry) (bool, error)) kernel.Impl {
	return kernel.Binary(getGeometry, getGeometry, kernel.SetBool, f)
}

func spatialDistance(f func(a, b geometry.Geometry) (float64, bool, error)) kernel.Impl {
	return valueOfRow(func(c *kernel.Call, i int) (record.Value, error) {
		d, ok, err := f(geometryArg(c, 0, i), geometryArg(c, 1, i))
		return record.Value{Float: d, Null: !ok}, err
	})
}

var errNegativeDistance = fault.SQL(fault.Invalid, "22023", "the distance of ST_DWithin cannot be negative")

func withinDistance(a, b geometry.Geometry, limit float64) (bool, error) {
	if limit < 0 {
		return false, errNegativeDistance
	}
	d, ok, err := geometry.Distance(a, b)
	return ok && d <= limit, err
}
