package bind

import (
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// vectorOperators maps pgvector's operators to its functions. The operator <#> negates the result, so that it sorts like a distance.
var vectorOperators = map[string]string{"<->": "l2_distance", "<=>": "cosine_distance", "<#>": "inner_product"}

// distance binds the distance operators of pgvector between arrays, PostGIS's <-> between geometries, and <-> between text search queries.
func (b *Binder) distance(e *syntax.Operator) (*tree.Node, error) {
	args, err := b.bindAll([]syntax.Expr{e.Left, e.Right})
	if err != nil {
		return nil, err
	}
	switch {
	case searchOperator(e.Op, args) != "":
		return b.binaryOf("", e.Op, e.Pos(), args)
	case e.Op == "<->" && (args[0].Type == record.Geometry || args[1].Type == record.Geometry):
		return b.Typer().Operator("st_distance", e.Op, e.Pos(), args)
	case !slices.ContainsFunc(args, func(n *tree.Node) bool { return n.Type.IsArray() }):
		hint := "its operands must be arrays of type REAL[]"
		if e.Op == "<=>" { // MySQL's operator
			hint = "use IS NOT DISTINCT FROM"
		}
		return nil, b.src.Unsupported(e.Pos(), hint, "operator %s is not supported", e.Op)
	}
	if err := builtin.DistanceOperands(b.Typer(), args); err != nil {
		return nil, err
	}
	n, err := b.Typer().Operator(vectorOperators[e.Op], e.Op, e.Pos(), args)
	if err != nil || e.Op != "<#>" {
		return n, err
	}
	return b.Typer().Call("neg", e.Pos(), []*tree.Node{n})
}
