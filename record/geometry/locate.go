package geometry

import (
	"cmp"
	"iter"
)

// location is where a point lies relative to a geometry.
type location uint8

const (
	exterior location = iota
	boundary
	interior
)

// segment is an edge of a line or ring. A point is a segment whose ends are equal.
type segment struct{ a, b XY }

func (p path) segments() iter.Seq[segment] {
	return func(yield func(segment) bool) {
		for i, last := 0, p.len()-1; i < max(last, 1); i++ {
			if !yield(segment{p.at(i), p.at(min(i+1, last))}) {
				return
			}
		}
	}
}

func (g Geometry) segments() iter.Seq[segment] {
	return func(yield func(segment) bool) {
		for _, p := range g.paths() {
			for s := range p.segments() {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// side returns 1 if p is to the left of the line through s, -1 if it is to the right, and 0 if it is on it. The rounding is that of PostGIS's
// point-in-polygon test.
func (s segment) side(p XY) int {
	return cmp.Compare(float64((s.b.X-s.a.X)*(p.Y-s.a.Y)), float64((p.X-s.a.X)*(s.b.Y-s.a.Y)))
}

func (s segment) box() Box {
	return Box{XY{min(s.a.X, s.b.X), min(s.a.Y, s.b.Y)}, XY{max(s.a.X, s.b.X), max(s.a.Y, s.b.Y)}}
}

// has reports whether p is on s.
func (s segment) has(p XY) bool { return s.box().covers(Box{p, p}) && s.side(p) == 0 }

// crosses reports whether s and t intersect in a single point that is an end of neither.
func (s segment) crosses(t segment) bool {
	return s.side(t.a)*s.side(t.b) < 0 && t.side(s.a)*t.side(s.b) < 0
}

func (s segment) touches(t segment) bool {
	return s.box().overlaps(t.box()) && (s.has(t.a) || s.has(t.b) || t.has(s.a) || t.has(s.b) || s.crosses(t))
}

// probe is a point to locate: the position from, moved by an infinitesimal step along a segment, and then by a far smaller one sideways. It can thus stand
// for a piece of a segment, or for the area beside it, without a computed and therefore rounded position. The zero values of along and aside do not move it.
type probe struct {
	from  XY
	along segment
	aside int // 1: to the left of along; -1: to the right
}

func (p *probe) compareX(x float64) int {
	return cmp.Or(cmp.Compare(p.from.X, x), cmp.Compare(p.along.b.X, p.along.a.X), p.aside*cmp.Compare(p.along.a.Y, p.along.b.Y))
}

func (p *probe) compareY(y float64) int {
	switch {
	case p.from.Y < y:
		return -1
	case p.from.Y > y:
		return 1
	}
	return cmp.Or(cmp.Compare(p.along.b.Y, p.along.a.Y), p.aside*cmp.Compare(p.along.b.X, p.along.a.X))
}

// sideOf is segment.side for a probe.
func (p *probe) sideOf(s segment) int {
	if side := s.side(p.from); side != 0 || p.along.a == p.along.b {
		return side
	}
	// The segments are parallel if this is reached with the end of along on s's line. The sign of their dot product tells whether left is left.
	direction := cmp.Compare(s.b.X, s.a.X)*cmp.Compare(p.along.b.X, p.along.a.X) + cmp.Compare(s.b.Y, s.a.Y)*cmp.Compare(p.along.b.Y, p.along.a.Y)
	return cmp.Or(s.side(p.along.b), p.aside*cmp.Compare(direction, 0))
}

func (p *probe) isOn(s segment) bool {
	return p.compareY(s.a.Y)*p.compareY(s.b.Y) <= 0 && p.compareX(s.a.X)*p.compareX(s.b.X) <= 0 && p.sideOf(s) == 0
}

// locate returns the location of p relative to g.
func (p *probe) locate(g Geometry) location {
	if g.Kind().member() != Polygon {
		return p.locateOnLines(g)
	}
	inside := false // in the current polygon's shell, and in none of its holes so far
	for i, ring := range g.paths() {
		if i == 0 && inside {
			break
		}
		if i > 0 && !inside {
			continue
		}
		at := p.locateInRing(ring)
		if at == boundary {
			return boundary
		}
		inside = (at == interior) == (i == 0)
	}
	if inside {
		return interior
	}
	return exterior
}

// locateInRing computes the winding number of the ring around p, from the edges that cross the horizontal ray to the right of p.
func (p *probe) locateInRing(ring path) location {
	winding := 0
	s := segment{b: ring.at(0)}
	aboveB := p.compareY(s.b.Y)
	for i := 1; i < ring.len(); i++ {
		s = segment{s.b, ring.at(i)}
		aboveA := aboveB
		if aboveB = p.compareY(s.b.Y); aboveA*aboveB > 0 {
			continue
		}
		// Beside the edge's box, comparisons decide. Rounding therefore never puts a point outside a ring's box into the ring.
		rightOfA, rightOfB := p.compareX(s.a.X), p.compareX(s.b.X)
		if rightOfA > 0 && rightOfB > 0 {
			continue
		}
		side := aboveA - aboveB
		if rightOfA >= 0 || rightOfB >= 0 {
			if side = p.sideOf(s); side == 0 {
				return boundary
			}
		}
		if aboveA >= 0 && aboveB < 0 && side > 0 {
			winding++
		} else if aboveB >= 0 && aboveA < 0 && side < 0 {
			winding--
		}
	}
	if winding != 0 {
		return interior
	}
	return exterior
}

// locateOnLines is locate for points and lines. Their boundary consists of the positions at which an odd number of lines end.
func (p *probe) locateOnLines(g Geometry) location {
	on, ends := false, 0
	for _, line := range g.paths() {
		for s := range line.segments() {
			on = on || p.isOn(s)
		}
		for _, end := range [2]XY{line.at(0), line.at(line.len() - 1)} {
			if p.compareX(end.X) == 0 && p.compareY(end.Y) == 0 {
				ends++
			}
		}
	}
	switch {
	case !on:
		return exterior
	case ends%2 == 1:
		return boundary
	}
	return interior
}
