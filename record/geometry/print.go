package geometry

// printer writes the nested lists of coordinates that WKT and GeoJSON have in common.
type printer struct {
	open, close byte
	between     byte // separates X and Y
	empty       string
	decimals    int
	barePoints  bool // a point is not enclosed in open and close
	listedPairs bool // each position of a line or ring is enclosed in them

	in  cursor
	out []byte
}

func (p *printer) append(dst []byte, g Geometry) []byte {
	p.in, p.out = g.body(), dst
	p.body(g.Kind())
	return p.out
}

func (p *printer) body(kind Kind) {
	switch kind {
	case Point:
		if point := p.in.point(); point == nil {
			p.out = append(p.out, p.empty...)
		} else {
			p.position(point.at(0), !p.barePoints)
		}
	case LineString:
		line := p.in.line()
		p.list(line.len(), func(i int) { p.position(line.at(i), p.listedPairs) })
	case Polygon:
		p.list(p.in.count(), func(int) { p.body(LineString) })
	default:
		p.list(p.in.count(), func(int) {
			p.in.take(headerBytes)
			p.body(kind.member())
		})
	}
}

func (p *printer) list(n int, item func(i int)) {
	if n == 0 {
		p.out = append(p.out, p.empty...)
		return
	}
	p.out = append(p.out, p.open)
	for i := range n {
		if i > 0 {
			p.out = append(p.out, ',')
		}
		item(i)
	}
	p.out = append(p.out, p.close)
}

func (p *printer) position(v XY, enclosed bool) {
	if enclosed {
		p.out = append(p.out, p.open)
	}
	p.out = appendCoordinate(append(appendCoordinate(p.out, v.X, p.decimals), p.between), v.Y, p.decimals)
	if enclosed {
		p.out = append(p.out, p.close)
	}
}
