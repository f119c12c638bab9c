package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

func (b *Binder) arrayOf(e *syntax.ArrayOf) (*tree.Node, error) {
	if len(leavesOf(nil, e)) == 0 {
		return nil, b.src.Fail(e.Pos(), syntax.StateIndeterminate, "add a cast to the intended type, such as '{}'::bigint[]", "the type of an empty ARRAY[] is unknown")
	}
	leaves, err := b.bindAll(leavesOf(nil, e))
	if err != nil {
		return nil, err
	}
	if leaves, _, err = b.Typer().Unify(leaves, "ARRAY"); err != nil {
		return nil, err
	}
	return b.nested(e, &leaves)
}

// ofArrays tells whether e is ARRAY[[a, b], [c, d]]. In ARRAY[[a, b], c] the arrays are elements as c is.
func ofArrays(e *syntax.ArrayOf) bool {
	return !slices.ContainsFunc(e.Elems, func(x syntax.Expr) bool { _, ok := x.(*syntax.ArrayOf); return !ok })
}

// leavesOf appends the elements of ARRAY[[a, b], [c, d]], which all have one type.
func leavesOf(out []syntax.Expr, e *syntax.ArrayOf) []syntax.Expr {
	if !ofArrays(e) {
		return append(out, e.Elems...)
	}
	for _, x := range e.Elems {
		out = leavesOf(out, x.(*syntax.ArrayOf))
	}
	return out
}

// nested makes the arrays of e from the elements that leavesOf found, which it takes.
func (b *Binder) nested(e *syntax.ArrayOf, leaves *[]*tree.Node) (*tree.Node, error) {
	if !ofArrays(e) {
		elems := (*leaves)[:len(e.Elems)]
		*leaves = (*leaves)[len(elems):]
		return b.Typer().Call("array", e.Pos(), elems)
	}
	elems := make([]*tree.Node, len(e.Elems))
	for i, x := range e.Elems {
		var err error
		if elems[i], err = b.nested(x.(*syntax.ArrayOf), leaves); err != nil {
			return nil, err
		}
	}
	return b.Typer().Call("array", e.Pos(), elems)
}

// subscripts returns the arguments of generate_series that give the indexes of an array, from its end with a third argument that is true;
// nil: these are no arguments of generate_subscripts.
func (a *Analyzer) subscripts(b *Binder, pos int, args []*tree.Node) ([]*tree.Node, error) {
	if len(args) < 2 || len(args) > 3 || !args[0].Type.IsArray() || !isInteger(args[1]) {
		return nil, nil
	}
	one := tree.WithWidth(tree.BigInt(1, pos), record.DeclaredInteger)
	last, err := b.Typer().Call("array_length", pos, args[:2])
	if err != nil {
		return nil, err
	}
	if typing.IsCatalogVector(b.Typer().WidthOf(args[0], false)) {
		last, err = b.Typer().Call("sub", pos, []*tree.Node{last, one})
		return []*tree.Node{tree.WithWidth(tree.BigInt(0, pos), record.DeclaredInteger), tree.WithWidth(last, record.DeclaredInteger), one}, err
	}
	if len(args) == 2 {
		return []*tree.Node{one, last, one}, nil
	}
	back, err := b.Typer().ToBoolean(args[2], "generate_subscripts")
	if err != nil {
		return nil, err
	}
	choose := func(yes, no *tree.Node) *tree.Node { return tree.New(plan.ExprCase, record.BigInt, pos, back, yes, no) }
	return []*tree.Node{choose(last, one), choose(one, last), choose(tree.BigInt(-1, pos), one)}, nil
}

func (b *Binder) quantified(e *syntax.Quantified) (*tree.Node, error) {
	name, ok := syntax.Quantifiers[e.Op]
	if !ok {
		return nil, b.src.Unsupported(e.Pos(), "use =, <>, <, <=, > or >=", "%s before ANY or ALL is not supported", e.Op)
	}
	left, err := b.Bind(e.Left)
	if err != nil {
		return nil, err
	}
	right, err := b.Bind(e.Right)
	if err != nil {
		return nil, err
	}
	if right.Type == record.Unknown {
		elem := left.Type
		if elem == record.Unknown {
			elem = record.Text
		}
		b.Typer().ShareWidth([]*tree.Node{left, right})
		if right, err = b.Typer().Coerce(right, record.ArrayOf(elem)); err != nil {
			return nil, err
		}
	}
	if !right.Type.IsArray() {
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "ANY and ALL need an array on the right side, not %s", right.Type)
	}
	elem := right.Type.Elem()
	switch {
	case tree.Implicit(left.Type, elem):
		left, err = b.Typer().Coerce(left, elem)
	case tree.Implicit(elem, left.Type):
		right = tree.New(plan.ExprCast, record.ArrayOf(left.Type), right.Pos, right)
	}
	if err == nil {
		left, right, err = b.Typer().CharElements(left, right)
	}
	if err != nil {
		return nil, err
	}
	prefix := "all_"
	if e.Any {
		prefix = "any_"
	}
	return b.Typer().Operator(prefix+name, e.Op, e.Pos(), []*tree.Node{left, right})
}

// elementsOf casts an array's elements one by one to the type that the array is cast to, where only some are bare literals: ARRAY[1, 'NaN']::float8[].
func elementsOf(e *syntax.ArrayOf, elem record.Type) *syntax.ArrayOf {
	literal := func(x syntax.Expr) bool {
		c, ok := x.(*syntax.Constant)
		return ok && c.Kind == syntax.LitString
	}
	if leaves := leavesOf(nil, e); !slices.ContainsFunc(leaves, literal) || !slices.ContainsFunc(leaves, func(x syntax.Expr) bool { return !literal(x) }) {
		return e
	}
	return castLeaves(e, elem)
}

func castLeaves(e *syntax.ArrayOf, elem record.Type) *syntax.ArrayOf {
	out := &syntax.ArrayOf{At: e.At}
	for _, x := range e.Elems {
		if inner, ok := x.(*syntax.ArrayOf); ok && ofArrays(e) {
			x = castLeaves(inner, elem)
		} else {
			x = &syntax.CastTo{At: syntax.At(x.Pos()), Arg: x, Type: elem}
		}
		out.Elems = append(out.Elems, x)
	}
	return out
}
