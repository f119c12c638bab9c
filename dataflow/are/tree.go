package are

import (
	"regexp/syntax"
)

// greed says what a part of an expression prefers, and what is in it.
type greed uint8

const (
	longest  greed = 1 << iota // the longest match
	shortest                   // the shortest match
	mixed                      // it has parts that prefer the one, and parts that prefer the other
	captures                   // it has groups that are asked for
	refers                     // it has back references
)

const prefers = longest | shortest

// above returns what the parts' greed means for what is made of them, but for its own preference.
func above(parts greed) greed {
	g := parts &^ prefers
	if parts&prefers == prefers {
		g |= mixed
	}
	return g
}

// joined returns the greed of a and what follows it: the first that has a preference decides.
func joined(a, b greed) greed {
	prefer := a & prefers
	if prefer == 0 {
		prefer = b & prefers
	}
	return above(a|b) | prefer
}

// simple tells whether an automaton alone can say what matches.
func (g greed) simple() bool { return g&(mixed|captures|refers) == 0 }

type kind uint8

const (
	leaf      kind = iota // text alone
	concat                // parts one after the other
	alternate             // one of parts
	iterate               // parts[0], up to most times, or none
	group                 // parts[0], where a group has another one around it
	reference             // the text of the group target, from least to most times
)

// node is a part of an expression. Parts that needn't be told apart are one leaf: where a match is cut into parts is
// defined by that, as the expression's greed is.
type node struct {
	kind      kind
	greed     greed
	text      string // in Go's syntax, without groups
	grouped   string // the same with them
	parts     []*node
	least     int // times at the least, of a node with back references
	target    int
	most      int // times at the most; -1: any number
	group     int // that it captures; 0: none
	automaton *automaton
}

func newConcat(g greed, left, right *node) *node {
	return &node{kind: concat, greed: g, text: left.text + right.text, grouped: left.grouped + right.grouped, parts: []*node{left, right}}
}

// compiled returns the node's automaton.
func (re *Regexp) compiled(n *node) *automaton {
	if n.automaton == nil {
		// The text is part of what Compile has compiled, so there is no error.
		var err error
		if n.automaton, err = re.newAutomaton(n.text, false); err != nil {
			panic("are: " + err.Error())
		}
	}
	return n.automaton
}

// newAutomaton compiles the text of a node. The automaton of a backward one reads a text from its end.
func (re *Regexp) newAutomaton(text string, backward bool) (*automaton, error) {
	tree, err := syntax.Parse(re.flags+"(?:"+text+")", syntax.Perl)
	if err != nil {
		return nil, err
	}
	if backward {
		reverse(tree)
	}
	prog, err := syntax.Compile(tree.Simplify())
	if err != nil {
		return nil, err
	}
	a := newAutomaton(prog)
	if a.unicode = re.unicodeBoundaries; re.extended {
		a.looks, a.spent = re.marked(tree), &re.steps
	}
	return a, nil
}

// walk visits a node and its descendants.
func (n *node) walk(visit func(*node)) {
	visit(n)
	for _, part := range n.parts {
		part.walk(visit)
	}
}
