package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
	"github.com/millrace/millrace/sql/tree"
)

// spatialCondition is a join condition that can be true only if one geometry, the point, begins within a distance of another one, the region.
type spatialCondition struct {
	pred   *tree.Node
	region *tree.Node
	point  *tree.Node
	radius *tree.Node // nil if the point must be in the region itself; otherwise a constant, or over the region's side
	sphere bool       // the radius is in meters on the sphere, and the region is a point too
	side   int        // the input of the join that has the region
}

// hasFixedGrid reports whether all regions have the same size, so that one grid serves them.
func (c *spatialCondition) hasFixedGrid() bool { return c.sphere && c.radius.Kind == plan.ExprConst }

// spatialConditionOf returns the first condition of a join that a grid can index, or nil.
func (a *rewriter) spatialConditionOf(r *tree.Rel) *spatialCondition {
	for _, pred := range r.Preds {
		readings := a.spatialReadings(pred, r)
		if readings == nil {
			continue
		}
		for _, side := range a.regionSides(r) {
			for _, c := range readings {
				if c.side = side; c.fits(r) {
					return &c
				}
			}
		}
	}
	return nil
}

// regionSides returns the sides of a join in the order in which they should have the regions, whose rows are copied to several cells. An outer join is
// cheaper if its preserved side has the points, and a stream usually has more rows than a table.
func (a *rewriter) regionSides(r *tree.Rel) []int {
	switch {
	case r.Kind == tree.RelTemporal:
		return []int{1}
	case r.Join == plan.JoinRight, r.Join == plan.JoinInner && a.AppendOnly(r.In[1]) && !a.AppendOnly(r.In[0]):
		return []int{0, 1}
	}
	return []int{1, 0}
}

// fits reports whether the region and the point are over their own sides of the join.
func (c *spatialCondition) fits(r *tree.Rel) bool {
	regions, points := tree.SetOf(r.In[c.side].Outs()), tree.SetOf(r.In[1-c.side].Outs())
	return regions.Touches(c.region) && regions.Within(c.region) && points.Touches(c.point) && points.Within(c.point) &&
		(c.radius == nil || regions.Within(c.radius))
}

// spatialReadings returns the ways in which pred is a spatial condition, without their sides.
func (a *rewriter) spatialReadings(pred *tree.Node, r *tree.Rel) (readings []spatialCondition) {
	if pred.Kind != plan.ExprCall || a.Live && tree.UsesNow(pred) {
		return nil
	}
	call, radius := pred, (*tree.Node)(nil)
	switch pred.Func {
	case "lt", "le":
		call, radius = pred.Args[0], pred.Args[1]
	case "gt", "ge":
		call, radius = pred.Args[1], pred.Args[0]
	case "st_dwithin":
		radius = pred.Args[2]
	}
	if call.Kind != plan.ExprCall {
		return nil
	}
	for i := range 2 { // the argument that is the region
		c := spatialCondition{pred: pred, radius: radius}
		ok := false
		switch call.Func {
		case "st_contains", "st_covers":
			ok = i == 0 && call == pred
		case "st_within", "st_coveredby":
			ok = i == 1 && call == pred
		case "st_intersects", "st_dwithin": // a larger shape can reach the region without beginning there
			ok = call == pred && a.isPoint(call.Args[1-i], r)
		case "st_distance":
			ok = a.isPoint(call.Args[1-i], r)
		case "st_distancesphere":
			ok, c.sphere = true, true
		}
		if ok {
			c.region, c.point = call.Args[i], call.Args[1-i]
			readings = append(readings, c)
		}
	}
	return readings
}

// isPoint reports whether n, an expression over the columns of r, is known to be a point.
func (a *rewriter) isPoint(n *tree.Node, r *tree.Rel) bool {
	declared := n.Declared
	switch {
	case n.Kind == plan.ExprCall && n.Func == "st_setsrid":
		return a.isPoint(n.Args[0], r)
	case n.Kind == plan.ExprCall && (n.Func == "st_point" || n.Func == "st_makepoint"):
		return true
	case n.Kind == plan.ExprCol:
		if definition := definitionOf(n.Col, r); definition != nil {
			return a.isPoint(definition, r)
		}
		declared = a.Cols.Of(n.Col).Limit
	}
	return declared.Kind == record.DeclaredGeometry && geometry.Kind(declared.Size) == geometry.Point
}

// definitionOf returns the expression with which the tree computes a column, or nil.
func definitionOf(id int, r *tree.Rel) *tree.Node {
	if at := slices.IndexFunc(r.Items, func(it tree.Item) bool { return it.ID == id }); at >= 0 {
		return r.Items[at].Node
	}
	for _, in := range r.In {
		if n := definitionOf(id, in); n != nil {
			return n
		}
	}
	return nil
}

// grid returns the expression for the cell size that suits a region.
func (c *spatialCondition) grid() *tree.Node {
	switch {
	case c.hasFixedGrid():
		return tree.Constant(record.Value{Type: record.Double, Float: geometry.SphereGrid(c.radius.Value.Float, false)}, 0)
	case c.sphere:
		return tree.Call("sphere_grid", record.Double, 0, c.radius)
	}
	return tree.Call("planar_grid", record.Double, 0, c.withRadius(c.region)...)
}

// cover returns the expression for the cells of a region in a grid.
func (c *spatialCondition) cover(grid *tree.Node) *tree.Node {
	return tree.Call(c.function("cover"), record.ArrayOf(record.BigInt), 0, c.withRadius(c.region, grid)...)
}

// cell returns the expression for the cell of a point in a grid.
func (c *spatialCondition) cell(grid *tree.Node) *tree.Node {
	return tree.Call(c.function("cell"), record.BigInt, 0, c.point, grid)
}

func (c *spatialCondition) function(suffix string) string {
	if c.sphere {
		return "sphere_" + suffix
	}
	return "planar_" + suffix
}

func (c *spatialCondition) withRadius(args ...*tree.Node) []*tree.Node {
	if c.radius != nil {
		args = append(args, c.radius)
	}
	return args
}

// operands returns the expressions of the condition that are over one side of the join.
func (c *spatialCondition) operands(side int) []**tree.Node {
	switch {
	case side != c.side:
		return []**tree.Node{&c.point}
	case c.radius == nil || c.radius.Kind == plan.ExprConst:
		return []**tree.Node{&c.region}
	}
	return []**tree.Node{&c.region, &c.radius}
}

// replace substitutes n for one of the operands.
func (c *spatialCondition) replace(operand **tree.Node, n *tree.Node) {
	c.pred, _ = c.pred.Rewrite(func(old *tree.Node) (*tree.Node, error) {
		switch old {
		case *operand:
			return n, nil
		case c.region, c.point, c.radius: // a copy would not be recognized the next time
			return old, nil
		}
		return nil, nil
	})
	*operand = n
}
