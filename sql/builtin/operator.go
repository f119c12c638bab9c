package builtin

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// ArrayOperands gives a bare literal beside an array the array's type, and the operator its function for arrays.
func ArrayOperands(ty typing.Typer, name string, args []*tree.Node) (string, []*tree.Node, error) {
	left, right := args[0], args[1]
	if !left.Type.IsArray() && !right.Type.IsArray() {
		return name, args, nil
	}
	var err error
	if left.Type == record.Unknown {
		left, err = ty.Coerce(left, right.Type)
	} else if right.Type == record.Unknown && name != "json_get_path" && name != "json_get_path_text" {
		right, err = ty.Coerce(right, left.Type)
	}
	if err != nil {
		return "", nil, err
	}
	switch name {
	case "json_contains":
		name = "array_contains"
	case "concat_op":
		left, right, err = sameElements(ty, left, right)
	}
	return name, []*tree.Node{left, right}, err
}

// sameElements gives two operands of ||, of which one at least is an array, elements of the type that takes both in: ARRAY[1, 2] || 2.5.
func sameElements(ty typing.Typer, left, right *tree.Node) (*tree.Node, *tree.Node, error) {
	l, r := left.Type.Elem(), right.Type.Elem()
	widened := func(n *tree.Node, elem record.Type) (*tree.Node, error) {
		if !n.Type.IsArray() {
			return ty.Coerce(n, elem)
		}
		return tree.New(plan.ExprCast, record.ArrayOf(elem), n.Pos, n), nil
	}
	var err error
	switch {
	case l == r:
	case tree.Implicit(r, l):
		right, err = widened(right, l)
	case tree.Implicit(l, r):
		left, err = widened(left, r)
	}
	return left, right, err
}

// DistanceOperands casts arrays of any numbers to arrays of doubles, and reads literals in pgvector's notation, '[1,2,3]', as such arrays.
func DistanceOperands(ty typing.Typer, args []*tree.Node) (err error) {
	for i, n := range args {
		if text := n.Value.Bytes; n.Type == record.Unknown && len(text) > 1 && text[0] == '[' && text[len(text)-1] == ']' {
			n = tree.Text("{"+string(text[1:len(text)-1])+"}", n.Pos)
		} else if !n.Type.IsArray() || !tree.IsNumber(n.Type.Elem()) {
			continue
		}
		if args[i], err = ty.Coerce(n, record.ArrayOf(record.Double)); err != nil {
			return err
		}
	}
	return nil
}

// ConcatOperands casts the other side of text || x to text, as PostgreSQL does for any x.
func ConcatOperands(ty typing.Typer, args []*tree.Node) ([]*tree.Node, error) {
	left, right := args[0], args[1]
	isText := func(n *tree.Node) bool { return n.Type == record.Text }
	bare := func(n *tree.Node) bool {
		return n.Type == record.Unknown && left.Type != record.Bytea && right.Type != record.Bytea && left.Type != record.JSONB && right.Type != record.JSONB
	}
	if !isText(left) && !isText(right) && !bare(left) && !bare(right) {
		return args, nil
	}
	var err error
	if left, err = ty.Coerce(left, record.Text); err != nil {
		return nil, err
	}
	right, err = ty.Coerce(right, record.Text)
	return []*tree.Node{left, right}, err
}
