package chart

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
)

// Column tells the script how to format the values of a column.
type Column struct {
	Name string `json:"name"`
	Kind string `json:"kind"`
}

// The kinds of columns.
const (
	kindText       = "text"
	kindNumber     = "number"
	kindIdentifier = "identifier" // an integer that is written without separators, and labels other values
	kindCoordinate = "coordinate"
	kindInstant    = "instant" // shown in the browser's time zone
	kindLocalTime  = "local"   // a timestamp without a time zone, which is shown as it is
	kindDate       = "date"
)

// coordinateDecimals is the precision of positions, which is about 10 cm.
const coordinateDecimals = 6

var (
	longitudeNames = []string{"lon", "lng", "longitude"}
	latitudeNames  = []string{"lat", "latitude"}
)

// endsIn reports whether a column's name, or its last word, is one of some words.
func endsIn(f record.Field, words ...string) bool {
	name := strings.ToLower(f.Name)
	return slices.Contains(words, name[strings.LastIndexAny(name, "_ ")+1:])
}

func columnOf(f record.Field) Column {
	c := Column{f.Name, kindText}
	switch f.Type {
	case record.TimestampTZ:
		c.Kind = kindInstant
	case record.Timestamp:
		c.Kind = kindLocalTime
	case record.Date:
		c.Kind = kindDate
	case record.BigInt, record.Double, record.Numeric:
		switch {
		case endsIn(f, longitudeNames...), endsIn(f, latitudeNames...):
			c.Kind = kindCoordinate
		case f.Type != record.Double && (endsIn(f, "id", "zip") || strings.EqualFold(f.Name, "year")):
			c.Kind = kindIdentifier
		default:
			c.Kind = kindNumber
		}
	}
	return c
}

// roles assigns the columns of a result to the parts of a chart. A missing column has the index -1.
type roles struct {
	time                int // the first time; later ones, such as the end of a window, are not drawn
	longitude, latitude int
	geometry            int
	labels, measures    []int
}

func rolesOf(columns record.Schema) roles {
	r := roles{time: -1, longitude: -1, latitude: -1, geometry: -1}
	first := func(role *int, i int) {
		if *role < 0 {
			*role = i
		}
	}
	for i, f := range columns {
		switch kind := columnOf(f).Kind; {
		case f.Type == record.Geometry:
			first(&r.geometry, i)
		case kind == kindInstant, kind == kindLocalTime, kind == kindDate:
			first(&r.time, i)
		case kind == kindCoordinate && endsIn(f, longitudeNames...):
			first(&r.longitude, i)
		case kind == kindCoordinate:
			first(&r.latitude, i)
		case kind == kindNumber:
			r.measures = append(r.measures, i)
		default:
			r.labels = append(r.labels, i)
		}
	}
	// A single coordinate is an ordinary number, such as a latency that is called lat.
	if lone := max(r.longitude, r.latitude); lone >= 0 && min(r.longitude, r.latitude) < 0 {
		r.measures = append(r.measures, lone)
		slices.Sort(r.measures)
	}
	return r
}

// located reports whether the rows have positions.
func (r roles) located() bool { return r.geometry >= 0 || r.longitude >= 0 && r.latitude >= 0 }

// numberAt returns a number, or a time in seconds since 1970. It returns NaN for NULL and for values that are not finite.
func numberAt(c *record.Column, i int) float64 {
	x := math.NaN()
	switch {
	case c.Null(i):
	case c.Type == record.BigInt:
		x = float64(c.Ints[i])
	case c.Type == record.Double:
		x = c.Floats[i]
	case c.Type == record.Numeric:
		x, _ = strconv.ParseFloat(string(c.At(i)), 64) // out of range gives an infinity
	case c.Ints[i] == record.Infinity, c.Ints[i] == record.MinusInfinity:
	case c.Type == record.Date:
		x = float64(c.Ints[i]) * 86400
	default:
		x = float64(c.Ints[i]) / 1e6
	}
	if math.IsInf(x, 0) {
		return math.NaN()
	}
	return x
}

// textAt returns a value as text, shortened to maxText, or nil for NULL.
func textAt(c *record.Column, i int) *string {
	if c.Null(i) {
		return nil
	}
	var raw []byte
	if c.Type == record.Geometry {
		raw = geometry.AppendWKT(nil, c.At(i), coordinateDecimals)
	} else {
		raw = record.AppendText(nil, c, i)
	}
	text := string(raw[:min(len(raw), maxText)])
	if len(raw) > maxText {
		text = strings.ToValidUTF8(text, "") + "…"
	}
	return &text
}
