package chart

import (
	"math"
	"slices"

	"github.com/millrace/millrace/record/geometry"
)

// bars draws a group of bars for each row, in the order of the result. A single measure over time becomes vertical bars on a time axis.
func (b *Builder) bars(c *Chart) {
	labels, measures := b.roles.labels, b.roles.measures
	switch {
	case len(measures) == 0:
		c.Error = "A bar chart needs a numeric column. Change the query, or use a table."
		return
	case b.roles.time >= 0 && len(labels) == 0 && len(measures) == 1:
		b.line(c)
		return
	case b.roles.time >= 0:
		labels = append([]int{b.roles.time}, labels...)
	case len(labels) == 0 && len(measures) > 1:
		labels, measures = measures[:1], measures[1:]
	}
	if len(measures) > maxGroups {
		c.note("Only the first %d of %s numeric columns are shown.", maxGroups, grouped(len(measures)))
		measures = measures[:maxGroups]
	}
	n := b.shown(c, maxBars)
	for row := range n {
		c.Labels = append(c.Labels, b.label(labels, row))
	}
	for _, m := range measures {
		s := Series{Name: b.columns[m].Name}
		for row := range n {
			s.Values = append(s.Values, numberAt(&b.rows.Cols[m], row))
		}
		c.Series = append(c.Series, s)
	}
}

func (b *Builder) number(c *Chart) { b.cells(c, 1, maxNumbers) }

func (b *Builder) table(c *Chart) {
	b.cells(c, maxTableRows, maxColumns)
	for row := 0; b.Link != nil && row < len(c.Rows); row++ {
		c.Links = append(c.Links, b.Link(b.rows.Cols, row))
	}
}

// cells copies the first rows and columns as text.
func (b *Builder) cells(c *Chart, rows, columns int) {
	if len(b.columns) > columns {
		c.note("Only the first %d of %s columns are shown.", columns, grouped(len(b.columns)))
	}
	for i, f := range b.columns[:min(columns, len(b.columns))] {
		c.Columns = append(c.Columns, columnOf(f))
		if slices.Contains(b.roles.measures, i) {
			c.Columns[i].Kind = kindNumber
		}
	}
	for row := range b.shown(c, rows) {
		cells := make([]*string, len(c.Columns))
		for i := range cells {
			cells[i] = textAt(&b.rows.Cols[i], row)
		}
		c.Rows = append(c.Rows, cells)
	}
}

// points draws a point for each row. The first measure decides its size, and the first label with few distinct values decides its color.
func (b *Builder) points(c *Chart) {
	r := b.roles
	if !r.located() {
		c.Error = "A map needs a geometry column, or numeric columns named lon and lat, or longitude and latitude."
		return
	}
	var category []int
	for _, label := range r.labels {
		of, names := b.categories([]int{label})
		if len(names) <= maxGroups && (len(names) < b.rows.N || len(r.labels) == 1) {
			category, c.Groups = of, slices.Sorted(slices.Values(names))
			for row, n := range of {
				category[row] = slices.Index(c.Groups, names[n])
			}
			break
		}
	}
	if len(r.measures) > 0 {
		c.Series = []Series{{Name: b.columns[r.measures[0]].Name}}
	}
	n := b.shown(c, MaxRows)
	for row := range n {
		lon, lat := b.position(row)
		if !(math.Abs(lon) <= 180 && math.Abs(lat) <= 90) { // also for NaN
			continue
		}
		scale := math.Pow10(coordinateDecimals)
		c.Longitudes, c.Latitudes = append(c.Longitudes, math.Round(lon*scale)/scale), append(c.Latitudes, math.Round(lat*scale)/scale)
		if len(r.labels) > 0 {
			c.Labels = append(c.Labels, b.label(r.labels, row))
		}
		if category != nil {
			c.Group = append(c.Group, category[row])
		}
		if c.Series != nil {
			c.Series[0].Values = append(c.Series[0].Values, numberAt(&b.rows.Cols[r.measures[0]], row))
		}
	}
	if skipped := n - len(c.Longitudes); skipped > 0 {
		c.note("Rows without a point in degrees of longitude and latitude are not shown: %s.", grouped(skipped))
	}
}

// position returns a row's longitude and latitude in degrees, or NaN.
func (b *Builder) position(row int) (lon, lat float64) {
	if b.roles.geometry >= 0 {
		column := &b.rows.Cols[b.roles.geometry]
		if g := geometry.Geometry(column.At(row)); !column.Null(row) && g.Kind() == geometry.Point {
			if p, ok := g.First(); ok {
				return p.X, p.Y
			}
		}
		return math.NaN(), math.NaN()
	}
	return numberAt(&b.rows.Cols[b.roles.longitude], row), numberAt(&b.rows.Cols[b.roles.latitude], row)
}
