package builtin

import (
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// fromVector makes the subscripts of an int2vector or oidvector, which count from 0, those of an array.
func fromVector(ty typing.Typer, name string, pos int, args []*tree.Node) ([]*tree.Node, error) {
	if name != "array_get" && name != "array_slice" || ty.Analysis == nil || !ty.Analysis.Systems || !typing.IsCatalogVector(ty.WidthOf(args[0], false)) {
		return args, nil
	}
	args = slices.Clone(args)
	for i := range args[1:] {
		var err error
		if args[i+1], err = ty.Call("add", pos, []*tree.Node{args[i+1], tree.BigInt(1, pos)}); err != nil {
			return nil, err
		}
	}
	return args, nil
}

// CatalogVectorBounds binds array_lower or array_upper of an int2vector or oidvector. done is false for other calls.
func CatalogVectorBounds(ty typing.Typer, name string, pos int, args []*tree.Node) (n *tree.Node, done bool, err error) {
	if name != "array_lower" && name != "array_upper" || ty.Analysis == nil || !ty.Analysis.Systems || len(args) == 0 || !typing.IsCatalogVector(ty.WidthOf(args[0], false)) {
		return nil, false, nil
	}
	if n, err = ty.Call(name, pos, args); err == nil {
		n, err = ty.Call("sub", pos, []*tree.Node{n, tree.BigInt(1, pos)})
	}
	if err != nil {
		return nil, true, err
	}
	return tree.WithWidth(n, record.DeclaredInteger), true, nil
}
