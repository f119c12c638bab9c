package geometry

import (
	"math"

	"github.com/millrace/millrace/internal/fault"
)

// earthRadius is the mean radius of the WGS 84 ellipsoid in meters, which PostGIS uses.
const earthRadius = (2*6378137 + 6356752.314245179) / 3

// DistanceSphere returns the great-circle distance between two points in meters. It reports false if either is empty.
func DistanceSphere(a, b Geometry) (float64, bool, error) {
	p, okA, err := lonLat(a)
	if err != nil {
		return 0, false, err
	}
	q, okB, err := lonLat(b)
	if err != nil || !okA || !okB {
		return 0, false, err
	}
	// These are the haversines of the angles to q and to its antipode. Their ratio is accurate at every distance.
	_, cosP := sinCos(p.Y)
	_, cosQ := sinCos(q.Y)
	sinLon, cosLon := sinCos(math.Abs(p.X-q.X) / 2)
	sinDifference, _ := sinCos((p.Y - q.Y) / 2)
	sinSum, _ := sinCos((p.Y + q.Y) / 2)
	near := float64(sinDifference*sinDifference) + float64(cosP*cosQ*(sinLon*sinLon))
	far := float64(sinSum*sinSum) + float64(cosP*cosQ*(cosLon*cosLon))
	meters := 2 * earthRadius * angleOf(math.Sqrt(near), math.Sqrt(far))
	return math.Round(float64(meters*1e8)) / 1e8, true, nil // PostGIS rounds to 10 nm too
}

// lonLat returns the longitude and latitude of a point. It brings them into their ranges as PostGIS does, and reports false if g is empty.
func lonLat(g Geometry) (XY, bool, error) {
	if srid := g.SRID(); srid != 0 && srid != WGS84 {
		return XY{}, false, invalidArgument("ST_DistanceSphere requires longitudes and latitudes (SRID 4326), but the geometry has SRID %d; use ST_Distance for projected coordinates", srid)
	}
	p, ok := g.First()
	if ok && g.Kind() != Point {
		return p, false, fault.SQL(fault.Unsupported, "0A000", "ST_DistanceSphere of a %s is not supported; both arguments must be points", g.Kind())
	}
	if math.Abs(p.X) > 180 {
		p.X = math.Remainder(p.X, 360)
	}
	if math.Abs(p.Y) > 90 {
		if p.Y = math.Remainder(p.Y, 360); math.Abs(p.Y) > 90 {
			p.Y = math.Copysign(180, p.Y) - p.Y
		}
	}
	return p, ok, nil
}

// The Taylor series of sin(x)/x, cos(x) and atan(x)/x, as polynomials in x² with the highest power first. They reach the precision of a double for
// arguments up to π/4, π/4 and tan(π/16).
var (
	sinSeries  = []float64{1.0 / 355687428096000, -1.0 / 1307674368000, 1.0 / 6227020800, -1.0 / 39916800, 1.0 / 362880, -1.0 / 5040, 1.0 / 120, -1.0 / 6, 1}
	cosSeries  = []float64{1.0 / 20922789888000, -1.0 / 87178291200, 1.0 / 479001600, -1.0 / 3628800, 1.0 / 40320, -1.0 / 720, 1.0 / 24, -1.0 / 2, 1}
	atanSeries = []float64{-1.0 / 23, 1.0 / 21, -1.0 / 19, 1.0 / 17, -1.0 / 15, 1.0 / 13, -1.0 / 11, 1.0 / 9, -1.0 / 7, 1.0 / 5, -1.0 / 3, 1}
)

func polynomial(coefficients []float64, x float64) (sum float64) {
	for _, c := range coefficients {
		sum = float64(sum*x) + c
	}
	return sum
}

// sinCos returns the sine and cosine of an angle between -180 and 180 degrees.
func sinCos(degrees float64) (sin, cos float64) {
	quadrant := math.RoundToEven(degrees / 90)
	x := (float64(degrees) - float64(quadrant*90)) * (math.Pi / 180)
	sin, cos = x*polynomial(sinSeries, x*x), polynomial(cosSeries, x*x)
	switch int(quadrant) & 3 {
	case 1:
		return cos, -sin
	case 2:
		return -sin, -cos
	case 3:
		return -cos, sin
	}
	return sin, cos
}

// angleOf returns atan(y/x) in radians. Neither argument is negative, and one is positive.
func angleOf(y, x float64) float64 {
	if y > x {
		return math.Pi/2 - angleOf(x, y)
	}
	t, scale := y/x, 1.0
	for t > 0.199 { // halve the angle, at most twice
		t, scale = t/(1+math.Sqrt(1+float64(t*t))), 2*scale
	}
	return float64(scale * t * polynomial(atanSeries, t*t))
}
