package geometry

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"
	"strings"
)

// AppendFromGeoJSON appends the geometry of a GeoJSON geometry object (RFC 7946). It has the given SRID unless the object has a crs member.
// Altitudes are dropped.
func AppendFromGeoJSON(dst, doc []byte, srid int64) ([]byte, error) {
	return appendFromGeoJSON(dst, doc, srid, false)
}

// HasAltitude reports whether a text is GeoJSON with more than two numbers in a position.
func HasAltitude(text []byte) bool {
	if !bytes.HasPrefix(bytes.TrimLeft(text, whitespace), []byte("{")) {
		return false
	}
	_, err := appendFromGeoJSON(nil, text, 0, true)
	return errors.Is(err, errAltitude)
}

var errAltitude = errors.New("a position has an altitude")

func appendFromGeoJSON(dst, doc []byte, srid int64, flat bool) ([]byte, error) {
	var name, coordinates, crs []byte
	if err := readMembers(doc, member{"type", &name}, member{"coordinates", &coordinates}, member{"crs", &crs}); err != nil {
		return dst, err
	}
	kind, err := geoJSONKind(unquote(name))
	if err != nil {
		return dst, err
	}
	if coordinates == nil {
		return dst, malformed(`the GeoJSON object has no member "coordinates"`)
	}
	if crs != nil && string(crs) != "null" {
		if srid, err = sridOfCRS(crs); err != nil {
			return dst, err
		}
	}
	p := geoJSONParser{scanner{newBuilder(dst), string(coordinates)}, flat}
	p.header(kind, srid)
	p.body(kind)
	return p.finish()
}

// member is a member of a JSON object to look for, and the destination of its value.
type member struct {
	name  string
	value *[]byte
}

// readMembers validates a JSON object and finds some of its members. Names match in any case, as in PostGIS.
func readMembers(doc []byte, wanted ...member) error {
	dec := jsontext.NewDecoder(bytes.NewBuffer(doc), jsontext.AllowDuplicateNames(true))
	if token, err := dec.ReadToken(); err != nil || token.Kind() != '{' {
		return malformed("GeoJSON must be a JSON object")
	}
	for dec.PeekKind() != '}' {
		token, err := dec.ReadToken()
		if err != nil {
			return errJSONSyntax
		}
		name := token.String()
		value, err := dec.ReadValue()
		if err != nil {
			return errJSONSyntax
		}
		for _, m := range wanted {
			if end := int(dec.InputOffset()); strings.EqualFold(name, m.name) {
				*m.value = doc[end-len(value) : end] // value itself is valid only until the next read
			}
		}
	}
	if _, err := dec.ReadToken(); err != nil {
		return errJSONSyntax
	}
	if _, err := dec.ReadToken(); err != io.EOF {
		return errJSONSyntax
	}
	return nil
}

var errJSONSyntax = malformed("the GeoJSON is not valid JSON")

// unquote returns the text of a JSON string, and "" for any other value.
func unquote(value []byte) string {
	text, err := jsontext.AppendUnquote(nil, value)
	if err != nil {
		return ""
	}
	return string(text)
}

func geoJSONKind(name string) (Kind, error) {
	if kind, _ := ParseKind(name); kind != Any {
		return kind, nil
	}
	switch name {
	case "":
		return Any, malformed(`the GeoJSON object has no member "type" with a string value`)
	case "Feature":
		return Any, malformed(`a GeoJSON Feature is not a geometry; use its member "geometry"`)
	case "FeatureCollection":
		return Any, malformed(`a GeoJSON FeatureCollection is not a geometry; use the member "geometry" of each feature`)
	}
	if err := CheckKindName(name); err != nil {
		return Any, err
	}
	return Any, malformed("unknown GeoJSON type %.40q", name)
}

// sridOfCRS returns the SRID of a named coordinate reference system, which the GeoJSON specification of 2008 allowed.
func sridOfCRS(crs []byte) (int64, error) {
	var properties, quoted []byte
	if readMembers(crs, member{"properties", &properties}) == nil && readMembers(properties, member{"name", &quoted}) == nil {
		name := strings.ToUpper(unquote(quoted))
		code := name[strings.LastIndexByte(name, ':')+1:]
		if code == "CRS84" {
			return WGS84, nil
		}
		if srid, err := strconv.ParseInt(code, 10, 32); err == nil && strings.Contains(name, "EPSG:") {
			return srid, nil
		}
	}
	return 0, malformed(`the GeoJSON member "crs" must name an EPSG code, such as EPSG:4326`)
}

// geoJSONParser reads the member "coordinates".
type geoJSONParser struct {
	scanner
	flat bool // an altitude is an error
}

func (p *geoJSONParser) body(kind Kind) {
	switch kind {
	case Point:
		if start := p.rest; p.accept('[') && p.accept(']') {
			p.empty(Point)
		} else {
			p.rest = start
			p.coordinates()
		}
	case LineString:
		p.endLine(p.list(p.coordinates))
	case Polygon:
		p.list(func() { p.endRing(p.list(p.coordinates)) })
	default:
		p.list(func() {
			p.header(kind.member(), 0)
			p.body(kind.member())
		})
	}
}

// list reads an array and returns the offset of its count.
func (p *geoJSONParser) list(item func()) int {
	at, n := p.beginList(), 0
	if p.expect('['); p.accept(']') {
		return at
	}
	for more := true; more && p.ok(); more = p.accept(',') {
		item()
		n++
	}
	p.expect(']')
	p.endList(at, n)
	return at
}

func (p *geoJSONParser) coordinates() {
	p.expect('[')
	x := p.number()
	p.expect(',')
	p.position(x, p.number())
	for p.ok() && p.accept(',') {
		if p.number(); p.flat {
			p.fail(errAltitude)
		}
	}
	p.expect(']')
}

// AppendGeoJSON appends g as a GeoJSON object with at most the given number of decimal places. It names the SRID unless that is GeoJSON's default.
func AppendGeoJSON(dst []byte, g Geometry, decimals int) []byte {
	return appendGeoJSON(dst, g, decimals, g.SRID() != 0 && g.SRID() != WGS84)
}

// AppendJSON appends g as a GeoJSON object from which AppendFromText restores it exactly. It names every known SRID.
func AppendJSON(dst []byte, g Geometry) []byte {
	return appendGeoJSON(dst, g, allDecimals, g.SRID() != 0)
}

func appendGeoJSON(dst []byte, g Geometry, decimals int, withCRS bool) []byte {
	dst = append(append(append(dst, `{"type":"`...), g.Kind().String()...), `",`...)
	if withCRS {
		dst = append(dst, `"crs":{"type":"name","properties":{"name":"EPSG:`...)
		dst = append(strconv.AppendInt(dst, g.SRID(), 10), `"}},`...)
	}
	p := printer{open: '[', close: ']', between: ',', empty: "[]", decimals: decimals, listedPairs: true}
	return append(p.append(append(dst, `"coordinates":`...), g), '}')
}
