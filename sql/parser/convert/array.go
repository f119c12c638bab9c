package convert

import (
	"math"
	"slices"
	"strconv"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// noBound is the upper bound of a[i:].
const noBound = math.MaxInt64

func (c *converter) array(a *pgquery.A_ArrayExpr) (syntax.Expr, error) {
	elems, err := c.list(a.Elements)
	return &syntax.ArrayOf{At: syntax.At(c.at(a.Location)), Elems: elems}, err
}

// allFields converts (row).*.
func (c *converter) allFields(n *pgquery.A_Indirection) (syntax.Expr, error) {
	row, err := c.parts(n.Arg, n.Indirection[:len(n.Indirection)-1])
	if err != nil {
		return nil, err
	}
	return &syntax.AllFields{At: syntax.At(row.Pos()), Row: row}, nil
}

// indirection converts array[i], array[i:j] and (row).field.
func (c *converter) indirection(n *pgquery.A_Indirection) (syntax.Expr, error) {
	return c.parts(n.Arg, n.Indirection)
}

func (c *converter) parts(of *pgquery.Node, parts []*pgquery.Node) (syntax.Expr, error) {
	out, err := c.expr(of)
	if err != nil {
		return nil, err
	}
	var indexed *syntax.Call // what out is, if the part before was a subscript too
	for _, part := range parts {
		i := part.GetAIndices()
		if i == nil {
			indexed = nil
			if part.GetAStar() != nil {
				return nil, c.src.Fail(out.Pos(), syntax.StateSyntax, "", "* is not allowed here")
			}
			if e := syntax.ExpandedArray(out, part.GetString_().GetSval()); e != nil {
				out = e
				continue
			}
			out = &syntax.FieldOf{At: syntax.At(out.Pos()), Row: out, Name: part.GetString_().GetSval()}
			continue
		}
		if indexed == nil {
			indexed = &syntax.Call{At: syntax.At(out.Pos()), Name: "array_get", Args: []syntax.Expr{out}, Syntax: true}
		}
		if err := c.subscript(indexed, i); err != nil {
			return nil, err
		}
		out = indexed
	}
	return out, nil
}

// subscript adds [i] or [i:j] to those that an array has. Where one of them is a slice, [i] means [1:i].
func (c *converter) subscript(of *syntax.Call, i *pgquery.A_Indices) error {
	bounds := []*pgquery.Node{i.Uidx}
	if i.IsSlice {
		bounds = []*pgquery.Node{i.Lidx, i.Uidx}
	}
	args := make([]syntax.Expr, len(bounds))
	for k, bound := range bounds {
		var err error
		if bound == nil { // a[:j], a[i:]
			args[k] = &syntax.Constant{At: of.At, Kind: syntax.LitNumber, Text: [...]string{"1", strconv.FormatInt(noBound, 10)}[k]}
		} else if args[k], err = c.expr(bound); err != nil {
			return err
		}
	}
	first := &syntax.Constant{At: of.At, Kind: syntax.LitNumber, Text: "1"}
	switch {
	case i.IsSlice && of.Name == "array_get":
		of.Name = "array_slice"
		for k := 1; k < len(of.Args); k += 2 {
			of.Args = slices.Insert(of.Args, k, syntax.Expr(first))
		}
	case !i.IsSlice && of.Name == "array_slice":
		args = []syntax.Expr{first, args[0]}
	}
	of.Args = append(of.Args, args...)
	return nil
}
