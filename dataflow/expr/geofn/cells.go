package geofn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/geometry"
)

// cellImpls compute the keys of spatial joins.
var cellImpls = map[string]kernel.Impl{
	"planar_grid(geometry)":                                      valueOfRow(planarGrid),
	"planar_grid(geometry, double precision)":                    valueOfRow(planarGrid),
	"planar_cover(geometry, double precision)":                   cellList(planarCover),
	"planar_cover(geometry, double precision, double precision)": cellList(planarCover),
	"planar_cell(geometry, double precision)": valueOfRow(func(c *kernel.Call, i int) (record.Value, error) {
		cell, ok := geometry.PlanarCell(geometryArg(c, 0, i), floatArg(c, 1, i))
		return record.Value{Int: cell, Null: !ok}, nil
	}),

	"sphere_grid(double precision)": kernel.Pure(kernel.GetFloat, kernel.SetFloat, func(radius float64) float64 {
		return geometry.SphereGrid(radius, true)
	}),
	"sphere_cover(geometry, double precision, double precision)": cellList(func(c *kernel.Call, dst []int64, i int) ([]int64, error) {
		return geometry.SphereCover(dst, geometryArg(c, 0, i), floatArg(c, 1, i), floatArg(c, 2, i))
	}),
	"sphere_cell(geometry, double precision)": valueOfRow(func(c *kernel.Call, i int) (record.Value, error) {
		cell, ok, err := geometry.SphereCell(geometryArg(c, 0, i), floatArg(c, 1, i))
		return record.Value{Int: cell, Null: !ok}, err
	}),

	"geometry_key(geometry)": kernel.UnaryBytes(getGeometry, func(dst []byte, g geometry.Geometry) ([]byte, error) {
		return geometry.AppendKey(dst, g), nil
	}),
}

// marginArg returns argument k of planar_grid or planar_cover, which is optional.
func marginArg(c *kernel.Call, k, i int) float64 {
	if k >= len(c.Args) {
		return geometry.NoMargin
	}
	return floatArg(c, k, i)
}

func planarGrid(c *kernel.Call, i int) (record.Value, error) {
	size, ok := geometry.PlanarGrid(geometryArg(c, 0, i), marginArg(c, 1, i))
	return record.Value{Float: size, Null: !ok}, nil
}

func planarCover(c *kernel.Call, dst []int64, i int) ([]int64, error) {
	return geometry.PlanarCover(dst, geometryArg(c, 0, i), floatArg(c, 1, i), marginArg(c, 2, i)), nil
}

// cellList implements a function that returns an array of cells, from one that appends the cells of row i.
func cellList(cover func(c *kernel.Call, dst []int64, i int) ([]int64, error)) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		cells := record.NewColumn(record.BigInt, 0)
		return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) (_ []byte, err error) {
			cells.Ints, err = cover(c, cells.Ints[:0], i)
			cells.N = len(cells.Ints)
			return record.AppendArray(dst, &cells), err
		})
	}}
}
