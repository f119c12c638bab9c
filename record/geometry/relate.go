package geometry

import (
	"math"
	"slices"

	"github.com/millrace/millrace/internal/fault"
)

// MaxComparisons bounds the pairs of edges that one operation compares, which take about a second. Operations with a single point never reach it.
const MaxComparisons = 100_000_000

var errTooComplex = fault.SQL(fault.TooLarge, "54000", "comparing the geometries takes more than %d steps; simplify or divide them", MaxComparisons)

// budget counts the comparisons of one operation.
type budget struct{ spent int }

// scan accounts for one pass over g, and reports whether it is allowed.
func (w *budget) scan(g Geometry) bool {
	w.spent += len(g) / pointBytes
	return w.spent <= MaxComparisons
}

func (w *budget) err() error {
	if w.spent > MaxComparisons {
		return errTooComplex
	}
	return nil
}

// locations is a set of locations.
type locations uint8

func (s locations) has(l location) bool { return s&(1<<l) != 0 }

// Contains reports whether no point of b is outside a, and some point of b is in the interior of a. It is false if either is empty.
func Contains(a, b Geometry) (bool, error) {
	found, err := relate(a, b)
	return found.has(interior) && !found.has(exterior), err
}

// Covers reports whether no point of b is outside a. It is false if either is empty.
func Covers(a, b Geometry) (bool, error) {
	found, err := relate(a, b)
	return found != 0 && !found.has(exterior), err
}

// relate returns the locations that the points of b have relative to a. Once it has found one in the exterior, it may omit the others.
func relate(a, b Geometry) (locations, error) {
	if err := checkSRIDs(a, b); err != nil {
		return 0, err
	}
	first, ok := b.First()
	if !ok {
		return 0, nil
	}
	p := probe{from: first}
	found := locations(1) << p.locate(a)
	if b.Kind() == Point || found.has(exterior) {
		return found, nil
	}
	if b.Kind().member() > a.Kind().member() { // b has more dimensions
		return 1 << exterior, nil
	}
	var w budget
	if found |= w.trace(a, b, exterior); b.Kind().member() != Polygon || found.has(exterior) {
		return found, w.err()
	}
	// The boundary of b is within a. Its interior is too, unless it contains a hole of a, or is one.
	if w.trace(b, a, interior).has(interior) || w.fillsHole(a, b) {
		return 1 << exterior, w.err()
	}
	return 1 << interior, w.err()
}

// trace returns the locations, relative to a, of the points and the pieces of edges of b. It stops when it has found the location stop.
func (w *budget) trace(a, b Geometry, stop location) (found locations) {
	bounds, _ := a.Bounds()
	for _, line := range b.paths() {
		known := false // the previous edge touched nothing, so this one begins in a location that was found
		for s := range line.segments() {
			switch {
			case found.has(stop):
				return found
			case !bounds.overlaps(s.box()):
				found |= 1 << exterior
			case s.a != s.b || line.len() == 1:
				pieces, touched := w.traceEdge(a, s, known)
				found, known = found|pieces, !touched
			}
		}
	}
	return found
}

// traceEdge returns the locations of the pieces into which the edges of a divide s, and whether any of them touches s. If none does and the location is
// known, it returns no locations.
func (w *budget) traceEdge(a Geometry, s segment, known bool) (found locations, touched bool) {
	if !w.scan(a) {
		return 0, false
	}
	starts := []XY{s.a} // of the pieces
	var crossed []segment
	for edge := range a.segments() {
		if !s.touches(edge) {
			continue
		}
		touched = true
		if s.crosses(edge) {
			crossed = append(crossed, edge)
		}
		for _, v := range [2]XY{edge.a, edge.b} {
			if v != s.b && v != starts[len(starts)-1] && s.has(v) {
				starts = append(starts, v)
			}
		}
	}
	if known && !touched {
		return 0, false
	}
	for _, v := range starts {
		if p := (probe{from: v, along: s}); w.scan(a) {
			found |= 1 << p.locate(a)
		}
	}
	// An edge of a polygon separates its interior from its exterior, except where another ring touches it. A piece starts there. The loop above has
	// paid for this one.
	if a.Kind().member() == Polygon && w.err() == nil && slices.ContainsFunc(crossed, func(e segment) bool { return !slices.ContainsFunc(starts, e.has) }) {
		found |= 1<<interior | 1<<exterior
	}
	return found, touched
}

// fillsHole reports whether the interior of some polygon of b is outside a. It requires that no edge of a enters that interior.
func (w *budget) fillsHole(a, b Geometry) bool {
	for i, ring := range b.paths() {
		for s := range ring.segments() {
			if i > 0 || s.a == s.b {
				continue
			}
			p := probe{from: s.a, along: s, aside: 1}
			if p.locateInRing(ring) != interior {
				p.aside = -1
			}
			if !w.scan(a) || p.locate(a) == exterior {
				return true
			}
			break
		}
	}
	return false
}

// Intersects reports whether a and b have a point in common.
func Intersects(a, b Geometry) (bool, error) {
	if err := checkSRIDs(a, b); err != nil {
		return false, err
	}
	var w budget
	return w.intersects(a, b), w.err()
}

func (w *budget) intersects(a, b Geometry) bool {
	if a.Kind() == Point {
		a, b = b, a
	}
	if b.Kind() == Point {
		return w.startsWithin(a, b)
	}
	bounds, _ := a.Bounds()
	if other, _ := b.Bounds(); !bounds.overlaps(other) {
		return false
	}
	if w.startsWithin(a, b) || w.startsWithin(b, a) {
		return true
	}
	for s := range b.segments() {
		if !bounds.overlaps(s.box()) || !w.scan(a) {
			continue
		}
		for edge := range a.segments() {
			if s.touches(edge) {
				return true
			}
		}
	}
	return false
}

// startsWithin reports whether some point, line or ring of b begins in a.
func (w *budget) startsWithin(a, b Geometry) bool {
	for _, line := range b.paths() {
		if p := (probe{from: line.at(0)}); w.scan(a) && p.locate(a) != exterior {
			return true
		}
	}
	return false
}

// Distance returns the shortest distance between a and b in the plane, in the unit of their coordinates. It reports false if either is empty.
func Distance(a, b Geometry) (float64, bool, error) {
	if err := checkSRIDs(a, b); err != nil || a.IsEmpty() || b.IsEmpty() {
		return 0, false, err
	}
	var w budget
	if w.intersects(a, b) {
		return 0, true, w.err()
	}
	least := math.Inf(1)
	for _, pair := range [2][2]Geometry{{a, b}, {b, a}} {
		for _, line := range pair[0].paths() {
			for i := 0; i < line.len() && w.scan(pair[1]); i++ {
				p := line.at(i)
				for s := range pair[1].segments() {
					if d := s.distance(p); d < least {
						least = d
					}
				}
			}
		}
	}
	return least, true, w.err()
}

// distance returns the distance from p to the nearest point of s.
func (s segment) distance(p XY) float64 {
	dx, dy := s.b.X-s.a.X, s.b.Y-s.a.Y
	px, py := p.X-s.a.X, p.Y-s.a.Y
	along, squared := float64(px*dx)+float64(py*dy), float64(dx*dx)+float64(dy*dy)
	switch {
	case along <= 0:
		return norm(px, py)
	case along >= squared:
		return norm(p.X-s.b.X, p.Y-s.b.Y)
	}
	return math.Abs(float64(px*dy)-float64(py*dx)) / math.Sqrt(squared)
}

func norm(x, y float64) float64 { return math.Sqrt(float64(x*x) + float64(y*y)) }
