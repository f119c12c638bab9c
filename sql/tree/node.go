package tree

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Node is a checked expression. Nodes are shared (x in x BETWEEN a AND b is one node) and never changed.
type Node struct {
	Kind  plan.ExprKind
	Type  record.Type // Unknown: a bare string or NULL that takes the type which its place asks for
	Col   int         // number of the column
	Value record.Value
	Func  string
	Args  []*Node
	Pos   int
	// Declared is of a row, or an array of rows, what its fields are, where its arguments don't tell; of a field, how it is declared; of a number its
	// width.
	Declared record.Declared
	Size     int  // nodes of the tree, a shared one counted each time
	Kept     bool // it is of a text that is kept, and computes as for everybody
	// TextKind is the target of a cast between TEXT, VARCHAR and CHAR, which may leave no other trace. It decides how trailing spaces compare.
	TextKind *record.DeclaredKind
}

// MaxExprNodes bounds one expression: IN, BETWEEN, NULLIF and CASE repeat an operand, so that a short text can mean
// a very large tree.
const MaxExprNodes = 1 << 17

// Column is the value of a column.
func Column(col int, t record.Type, pos int) *Node {
	return &Node{Kind: plan.ExprCol, Type: t, Col: col, Pos: pos, Size: 1}
}

// Constant is a literal, or what stands for one.
func Constant(v record.Value, pos int) *Node {
	return &Node{Kind: plan.ExprConst, Type: v.Type, Value: v, Pos: pos, Size: 1}
}

// Null is NULL of a type.
func Null(t record.Type, pos int) *Node { return Constant(record.Value{Type: t, Null: true}, pos) }

// Boolean is true or false.
func Boolean(v bool, pos int) *Node {
	val := record.Value{Type: record.Boolean}
	if v {
		val.Int = 1
	}
	return Constant(val, pos)
}

// BigInt is a whole number.
func BigInt(v int64, pos int) *Node { return Constant(record.Value{Type: record.BigInt, Int: v}, pos) }

// Text is a text.
func Text(s string, pos int) *Node {
	return Constant(record.Value{Type: record.Text, Bytes: []byte(s)}, pos)
}

// New is an expression of a kind over args, of type t.
func New(kind plan.ExprKind, t record.Type, pos int, args ...*Node) *Node {
	return &Node{Kind: kind, Type: t, Args: args, Pos: pos, Size: sizeOver(args)}
}

// sizeOver is the size of a node with these arguments.
func sizeOver(args []*Node) int {
	size := 1
	for _, a := range args {
		size = min(size+a.Size, 1<<40)
	}
	return size
}

// Not returns NOT n, without a double one.
func Not(n *Node) *Node {
	if n.Kind == plan.ExprNot {
		return n.Args[0]
	}
	return New(plan.ExprNot, record.Boolean, n.Pos, n)
}

// IsNull is n IS NULL.
func IsNull(n *Node) *Node { return New(plan.ExprIsNil, record.Boolean, n.Pos, n) }

// Same tells whether a and b are the same expression, wherever they stand.
func Same(a, b *Node) bool {
	if a == b {
		return true
	}
	if a.Kind != b.Kind || a.Type != b.Type || a.Size != b.Size || a.Col != b.Col || a.Func != b.Func || !SameValue(a.Value, b.Value) {
		return false
	}
	return slices.EqualFunc(a.Args, b.Args, Same)
}

// SameValue tells whether two constants are the same, not merely equal.
func SameValue(a, b record.Value) bool {
	return a.Type == b.Type && a.Null == b.Null && a.Int == b.Int && a.Float == b.Float && string(a.Bytes) == string(b.Bytes) && a.Interval == b.Interval
}

// NodeSet holds expressions by their hash: an IN list makes many.
type NodeSet map[uint64][]*Node

// Add tells whether n wasn't there yet.
func (s NodeSet) Add(n *Node) bool {
	h := n.hash()
	if slices.ContainsFunc(s[h], func(o *Node) bool { return Same(o, n) }) {
		return false
	}
	s[h] = append(s[h], n)
	return true
}

// hash is equal for expressions that are the same. It looks at the upper levels alone, in which the conditions of a list differ.
func (n *Node) hash() uint64 {
	h := fnv.New64a()
	var visit func(n *Node, levels int)
	visit = func(n *Node, levels int) {
		fmt.Fprint(h, n.Kind, n.Type, n.Size, n.Col, n.Func, n.Value.Null, n.Value.Int, n.Value.Float+0, n.Value.Interval) // -0+0 is 0
		h.Write(n.Value.Bytes)
		if levels == 0 {
			return
		}
		for _, a := range n.Args {
			visit(a, levels-1)
		}
	}
	visit(n, 3)
	return h.Sum64()
}

// Walk calls fn for each distinct node of the tree, and goes into its arguments when fn returns true.
func (n *Node) Walk(fn func(*Node) bool) {
	seen := map[*Node]bool{}
	var visit func(*Node)
	visit = func(n *Node) {
		if len(n.Args) > 0 {
			if seen[n] {
				return
			}
			seen[n] = true
		}
		if fn(n) {
			for _, a := range n.Args {
				visit(a)
			}
		}
	}
	visit(n)
}

// Rewrite returns n with fn's replacements: what fn returns stands instead of a node, nil means look inside.
func (n *Node) Rewrite(fn func(*Node) (*Node, error)) (*Node, error) {
	done := map[*Node]*Node{}
	var visit func(*Node) (*Node, error)
	visit = func(n *Node) (*Node, error) {
		if r, ok := done[n]; ok {
			return r, nil
		}
		r, err := fn(n)
		if err != nil {
			return nil, err
		}
		if r == nil {
			c := *n
			c.Args = make([]*Node, len(n.Args))
			for i, a := range n.Args {
				if c.Args[i], err = visit(a); err != nil {
					return nil, err
				}
			}
			c.Size = sizeOver(c.Args)
			r = &c
		}
		done[n] = r
		return r, nil
	}
	return visit(n)
}

// Expr makes n's expression over an operator's input, where pos says where a column is. It panics with a *fault.Error where one isn't there.
func (n *Node) Expr(pos map[int]int) plan.Expr {
	e := plan.Expr{Kind: n.Kind, Type: n.Type, Func: n.Func}
	if n.Kept {
		e.Locale = &record.Locale{}
	}
	switch n.Kind {
	case plan.ExprCol:
		at, ok := pos[n.Col]
		if !ok {
			panic(fault.New(fault.Internal, "an expression references column %d, which is not in its input", n.Col))
		}
		e.Col = at
	case plan.ExprField, plan.ExprArg:
		e.Col = n.Col
	case plan.ExprConst:
		v := n.Value
		e.Const = &v
	}
	if len(n.Args) > 0 {
		e.Args = make([]plan.Expr, len(n.Args))
		for i, a := range n.Args {
			e.Args[i] = a.Expr(pos)
		}
	}
	return e
}

// Conjuncts splits n at its ANDs.
func Conjuncts(n *Node, out []*Node) []*Node {
	if n.Kind == plan.ExprAnd {
		for _, a := range n.Args {
			out = Conjuncts(a, out)
		}
		return out
	}
	return append(out, n)
}

// Call calls a function of package plan whose result is of type t.
func Call(fn string, t record.Type, pos int, args ...*Node) *Node {
	n := New(plan.ExprCall, t, pos, args...)
	n.Func = fn
	return n
}

// FoldNegative turns - 5 into -5.
func FoldNegative(n *Node) *Node {
	if n.Kind == plan.ExprCall && n.Func == "neg" && n.Args[0].Kind == plan.ExprConst && n.Type == record.BigInt && !n.Args[0].Value.Null {
		return BigInt(-n.Args[0].Value.Int, n.Pos)
	}
	return n
}

// Cast is n as type t, to which it can be cast. Whole and exact numbers that are constants are converted at once.
func Cast(n *Node, t record.Type) *Node {
	switch {
	case n.Type == t:
		return n
	case n.Kind != plan.ExprConst:
	case n.Value.Null:
		return Null(t, n.Pos)
	case n.Type == record.BigInt && t == record.Numeric:
		return Constant(record.Value{Type: t, Bytes: strconv.AppendInt(nil, n.Value.Int, 10)}, n.Pos)
	case n.Type == record.BigInt && t == record.Double:
		return Constant(record.Value{Type: t, Float: float64(n.Value.Int)}, n.Pos)
	case n.Type == record.Numeric && t == record.Double:
		if f, err := strconv.ParseFloat(string(n.Value.Bytes), 64); err == nil {
			return Constant(record.Value{Type: t, Float: f}, n.Pos)
		}
	}
	return New(plan.ExprCast, t, n.Pos, n)
}

// Split divides conditions by what ok says of them.
func Split(preds []*Node, ok func(*Node) bool) (yes, no []*Node) {
	for _, p := range preds {
		if ok(p) {
			yes = append(yes, p)
		} else {
			no = append(no, p)
		}
	}
	return yes, no
}

// NullCall tells whether a function is called with NULLs.
func NullCall(fn string) bool {
	return slices.ContainsFunc(plan.Overloads(fn), func(f plan.Function) bool { return f.NullCall })
}

// IsSystemCall reports whether n calls a function of the session or of PostgreSQL's catalog.
func IsSystemCall(n *Node) bool { return n.Kind == plan.ExprSystem }

// IsLockCall reports whether n acquires or releases advisory locks.
func IsLockCall(n *Node) bool { return n.Kind == plan.ExprSystem && plan.IsLockFunction(n.Func) }

// UsesNow tells whether n looks at now().
func UsesNow(n *Node) bool {
	found := false
	n.Walk(func(n *Node) bool {
		found = found || n.Kind == plan.ExprNow
		return !found
	})
	return found
}

// WithWidth returns n with a width.
func WithWidth(n *Node, kind record.DeclaredKind) *Node {
	out := *n
	out.Declared.Kind = kind
	return &out
}

// CanFail reports whether n may fail for some row: all but comparisons and logic over columns and constants.
func CanFail(n *Node) bool {
	found := false
	n.Walk(func(n *Node) bool {
		switch n.Kind {
		case plan.ExprCall:
			switch n.Func {
			case "eq", "ne", "lt", "le", "gt", "ge", "distinct", "like", "ilike", "starts_with":
			default:
				found = true
			}
		case plan.ExprCast, plan.ExprJavaScript:
			found = true
		}
		return !found
	})
	return found
}

// Contains reports whether the predicate holds for any node of an expression.
func Contains(n *Node, predicate func(*Node) bool) bool {
	found := false
	n.Walk(func(n *Node) bool {
		found = found || predicate(n)
		return !found
	})
	return found
}
