package geometry

import (
	"crypto/sha256"
	"math"
)

// A spatial join finds its candidate pairs in a grid. One side, the region, lists the cells that it may reach: its cover. The other side is in exactly one
// cell of that grid. A matching pair therefore has exactly one cell in common, and is found once.
//
// A grid is identified by the size of its cells. Cell numbers are part of the stored state of views, so nothing in this file may change its results.

// Cell sizes are powers of 4 within these bounds, so a join uses at most 28 grids. A larger region is in the grid of infinite size, which has one cell.
const (
	minCellSize = 1.0 / (1 << 20)
	maxCellSize = 1 << 32
)

// roundCellSize returns the smallest cell size that is at least size.
func roundCellSize(size float64) float64 {
	if !(size <= maxCellSize) {
		return math.Inf(1)
	}
	rounded := minCellSize
	for rounded < size {
		rounded *= 4
	}
	return rounded
}

// cellID numbers a cell. Distant cells may share a number, which only adds candidates.
func cellID(column, row int64) int64 { return column<<32 | row&(1<<32-1) }

// NoMargin is the margin for tests that compute no distance. Any negative margin has the same effect.
const NoMargin = -1

// reach returns the box of the points within margin of g, widened to allow for the rounding in Distance.
func reach(g Geometry, margin float64) (Box, bool) {
	b, ok := g.Bounds()
	switch {
	case math.IsNaN(margin): // SQL's NaN is greater than every number
		margin = math.Inf(1)
	case margin < 0:
		return b, ok
	}
	margin += float64(1e-12 * (margin + max(-b.Min.X, -b.Min.Y, b.Max.X, b.Max.Y, 1)))
	return Box{XY{b.Min.X - margin, b.Min.Y - margin}, XY{b.Max.X + margin, b.Max.Y + margin}}, ok
}

func (b Box) cellSize() float64 { return roundCellSize(max(b.Max.X-b.Min.X, b.Max.Y-b.Min.Y) / 2) }

// planarIndex returns the column or row of a coordinate. It never decreases as v grows.
func planarIndex(v, size float64) int64 {
	if math.IsInf(size, 1) {
		return 0
	}
	return int64(max(-1<<62, min(math.Floor(v/size), 1<<62)))
}

// PlanarGrid returns the cell size of the grid that suits g. It reports false if g is empty.
func PlanarGrid(g Geometry, margin float64) (float64, bool) {
	b, ok := reach(g, margin)
	return b.cellSize(), ok
}

// PlanarCover appends the cells with points within margin of g's bounding box. They span at most three columns and rows, or four through rounding. It
// appends none for a grid that is finer than PlanarGrid's, with which a view pairs g only in rows that cancel out within a tick.
func PlanarCover(dst []int64, g Geometry, size, margin float64) []int64 {
	b, ok := reach(g, margin)
	if !ok || size < b.cellSize() {
		return dst
	}
	for column := planarIndex(b.Min.X, size); column <= planarIndex(b.Max.X, size); column++ {
		for row := planarIndex(b.Min.Y, size); row <= planarIndex(b.Max.Y, size); row++ {
			dst = append(dst, cellID(column, row))
		}
	}
	return dst
}

// PlanarCell returns the cell of the first position of g, which any region that contains g must reach. It reports false if g is empty.
func PlanarCell(g Geometry, size float64) (int64, bool) {
	p, ok := g.First()
	return cellID(planarIndex(p.X, size), planarIndex(p.Y, size)), ok
}

// sphereGrid divides the sphere into bands of latitude, and each band into cells that are at least as wide as the band is high. The value is that height in degrees.
type sphereGrid float64

const metersPerDegree = earthRadius * math.Pi / 180

func newSphereGrid(meters float64) sphereGrid { return sphereGrid(min(meters/metersPerDegree, 360)) }

func (s sphereGrid) band(lat float64) int64 { return int64((max(-90, min(lat, 90)) + 90) / float64(s)) }

// columns returns the number of cells in a band.
func (s sphereGrid) columns(band int64) int64 {
	south := float64(float64(band)*float64(s)) - 90
	_, cos := sinCos(min(max(math.Abs(south), math.Abs(south+float64(s))), 90))
	return max(int64(360*cos/float64(s)), 1)
}

// sphereColumn returns the column of a longitude among n. Beyond the date line, it is negative or at least n.
func sphereColumn(lon float64, n int64) int64 {
	return int64(math.Floor((lon + 180) / 360 * float64(n)))
}

// SphereGrid returns the cell size in meters for circles of a radius. With shared, it rounds the size so that circles of similar radii share a grid.
func SphereGrid(radius float64, shared bool) float64 {
	if math.IsNaN(radius) {
		return math.Inf(1)
	}
	if radius = max(radius, 1); shared {
		return roundCellSize(radius)
	}
	return 2 * radius
}

// SphereCover appends the cells with points within radius meters of the point g. Like PlanarCover, it appends none for a grid that is too fine.
func SphereCover(dst []int64, g Geometry, size, radius float64) ([]int64, error) {
	p, ok, err := lonLat(g)
	if !ok || radius < 0 || size < min(SphereGrid(radius, true), SphereGrid(radius, false)) {
		return dst, err
	}
	angle := 180.0
	if radius < 180*metersPerDegree {
		angle = (float64(radius*1.000001) + 0.001) / metersPerDegree // the margin far exceeds all rounding errors
	}
	// The circle's extent in longitude is asin(sin(angle) / cos(latitude)), unless it includes a pole.
	width := 180.0
	if math.Abs(p.Y)+angle < 90 {
		sin, _ := sinCos(angle)
		if _, cos := sinCos(p.Y); sin < cos {
			width = float64(angleOf(sin, math.Sqrt((float64(cos)-sin)*(float64(cos)+sin))) * (180 / math.Pi))
		}
	}
	grid := newSphereGrid(size)
	for band := grid.band(p.Y - angle); band <= grid.band(p.Y+angle); band++ {
		n := grid.columns(band)
		west := sphereColumn(p.X-width, n)
		for column := west; column <= min(sphereColumn(p.X+width, n), west+n-1); column++ {
			dst = append(dst, cellID((column+n)%n, band))
		}
	}
	return dst, nil
}

// SphereCell returns the cell of the point g. It reports false if g is empty.
func SphereCell(g Geometry, size float64) (int64, bool, error) {
	p, ok, err := lonLat(g)
	if !ok {
		return 0, false, err
	}
	grid := newSphereGrid(size)
	band := grid.band(p.Y)
	n := grid.columns(band)
	return cellID(sphereColumn(p.X, n)%n, band), true, nil
}

// AppendKey appends at most 32 bytes that identify g.
func AppendKey(dst []byte, g Geometry) []byte {
	if len(g) < sha256.Size {
		return append(dst, g...)
	}
	sum := sha256.Sum256(g)
	return append(dst, sum[:]...)
}
