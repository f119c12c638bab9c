package tree

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// maxFactored bounds the conditions of an OR's first branch that are searched for in the other branches.
const maxFactored = 64

// Conditions appends the conjuncts of a WHERE or ON clause. (a AND b) OR (a AND c) has the conjuncts a and b OR c, so that a can
// become the key of a join or of a correlated subquery.
func (a *Analysis) Conditions(n *Node, out []*Node) []*Node {
	for _, c := range Conjuncts(n, nil) {
		if c.Kind == plan.ExprOr {
			out = append(out, a.factor(c)...)
		} else {
			out = append(out, c)
		}
	}
	return out
}

// factor returns the conjuncts of an OR.
func (a *Analysis) factor(or *Node) (common []*Node) {
	branches := make([][]*Node, len(or.Args))
	for i, arg := range or.Args {
		branches[i] = a.Conditions(arg, nil)
	}
	for _, c := range slices.Clone(branches[0][:min(len(branches[0]), maxFactored)]) {
		same := func(n *Node) bool { return sameCondition(c, n) }
		// The rest of a branch may guard a condition that can fail. Only a possible join key is worth evaluating without it.
		if CanFail(c) && !comparesColumns(c) || slices.ContainsFunc(branches, func(b []*Node) bool { return !slices.ContainsFunc(b, same) }) {
			continue
		}
		common = append(common, c)
		for i := range branches {
			branches[i] = slices.DeleteFunc(branches[i], same)
		}
	}
	if len(common) == 0 {
		return []*Node{or}
	}
	if rest := anyBranch(branches, or.Pos); rest != nil {
		return append(common, rest)
	}
	return common
}

func isEquality(n *Node) bool { return n.Kind == plan.ExprCall && n.Func == "eq" }

// sameCondition is Same, except that the sides of an equality may be swapped.
func sameCondition(x, y *Node) bool {
	return Same(x, y) || isEquality(x) && isEquality(y) && Same(x.Args[0], y.Args[1]) && Same(x.Args[1], y.Args[0])
}

// comparesColumns reports whether n is an equality with a column on each side.
func comparesColumns(n *Node) bool {
	return isEquality(n) && !slices.ContainsFunc(n.Args, IDSet{}.Within)
}

// anyBranch returns the OR of lists of conjuncts, or nil if an empty list makes it always true.
func anyBranch(branches [][]*Node, pos int) *Node {
	args := make([]*Node, len(branches))
	for i, b := range branches {
		if len(b) == 0 {
			return nil
		}
		if args[i] = b[0]; len(b) > 1 {
			args[i] = New(plan.ExprAnd, record.Boolean, pos, b...)
		}
	}
	return New(plan.ExprOr, record.Boolean, pos, args...)
}

// Restriction returns a condition on some columns alone that n implies and that cannot fail, or nil if it finds none.
func Restriction(n *Node, cols IDSet) *Node {
	if cols.Within(n) && !CanFail(n) && !UsesNow(n) {
		return n
	}
	if n.Kind != plan.ExprOr {
		return nil
	}
	branches := make([][]*Node, len(n.Args))
	for i, arg := range n.Args {
		for _, c := range Conjuncts(arg, nil) {
			if implied := Restriction(c, cols); implied != nil {
				branches[i] = append(branches[i], implied)
			}
		}
	}
	return anyBranch(branches, n.Pos)
}
