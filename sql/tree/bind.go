package tree

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A call of a function that somebody has made is the function's expression, with what it is called with in the place of its arguments. What that would compute
// several times is an ExprBind: see there.

// Argument stands for argument i in the expression of a function.
func Argument(i int, f record.Field, pos int) *Node {
	return &Node{Kind: plan.ExprArg, Type: f.Type, Declared: f.Declared, Col: i, Pos: pos, Size: 1}
}

// Bind is body with args in the place of its arguments, each of which is computed once at most.
func Bind(body *Node, pos int, args ...*Node) *Node {
	uses := make([]int, len(args))
	countArguments(body, uses)
	once := make([]bool, len(args))
	for i, arg := range args {
		once[i] = uses[i] > 1 && !atHand(arg)
	}
	bound := slices.Contains(once, true)
	var values []*Node
	in := make([]*Node, len(args)) // what stands in the body
	for i, arg := range args {
		// What is itself over the arguments of a function would be taken for those of this one.
		if in[i] = arg; once[i] || bound && uses[i] > 0 && hasArguments(arg) {
			in[i] = &Node{Kind: plan.ExprArg, Type: arg.Type, Declared: arg.Declared, Col: len(values), Pos: arg.Pos, Size: 1}
			values = append(values, arg)
		}
	}
	out := replaceArguments(body, in)
	if len(values) == 0 {
		return out
	}
	n := New(plan.ExprBind, out.Type, pos, append(values, out)...)
	n.Declared = out.Declared
	return n
}

// atHand tells whether n needn't be computed.
func atHand(n *Node) bool {
	if n.Kind == plan.ExprCast && n.Type == n.Args[0].Type {
		return atHand(n.Args[0])
	}
	return len(n.Args) == 0 && n.Kind != plan.ExprCall // as random() is
}

// Unbound is n with everything computed where it is used, for who takes expressions apart.
func Unbound(n *Node) *Node {
	if len(n.Args) == 0 {
		return n
	}
	c := *n
	c.Args = make([]*Node, len(n.Args))
	for i, a := range n.Args {
		c.Args[i] = Unbound(a)
	}
	c.Size = sizeOver(c.Args)
	if last := len(c.Args) - 1; n.Kind == plan.ExprBind {
		return replaceArguments(c.Args[last], c.Args[:last])
	}
	return &c
}

// own are the arguments of n that are in the same function's expression as n: not the body of an ExprBind.
func (n *Node) own() []*Node {
	if n.Kind == plan.ExprBind {
		return n.Args[:len(n.Args)-1]
	}
	return n.Args
}

// countArguments counts how often each argument is computed, up to twice.
func countArguments(n *Node, uses []int) {
	if n.Kind == plan.ExprArg {
		uses[n.Col]++
		return
	}
	for _, a := range n.own() {
		if !slices.ContainsFunc(uses, func(u int) bool { return u < 2 }) {
			return
		}
		countArguments(a, uses)
	}
}

func hasArguments(n *Node) bool {
	return n.Kind == plan.ExprArg || slices.ContainsFunc(n.own(), hasArguments)
}

func replaceArguments(n *Node, with []*Node) *Node {
	done := map[*Node]*Node{}
	var visit func(n *Node) *Node
	visit = func(n *Node) *Node {
		if n.Kind == plan.ExprArg {
			return with[n.Col]
		}
		if len(n.Args) == 0 {
			return n
		}
		if out, ok := done[n]; ok {
			return out
		}
		c := *n
		c.Args = slices.Clone(n.Args)
		for i, a := range n.own() {
			c.Args[i] = visit(a)
		}
		c.Size = sizeOver(c.Args)
		done[n] = &c
		return &c
	}
	return visit(n)
}

// NullWithArgument tells whether the expression of a function is NULL whenever argument i is.
func NullWithArgument(n *Node, i int) bool {
	switch n.Kind {
	case plan.ExprArg:
		return n.Col == i
	case plan.ExprCast, plan.ExprField:
		return NullWithArgument(n.Args[0], i)
	case plan.ExprCall:
		return !NullCall(n.Func) && slices.ContainsFunc(n.Args, func(a *Node) bool { return NullWithArgument(a, i) })
	}
	return false
}
