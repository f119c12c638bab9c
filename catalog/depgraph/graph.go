// Package depgraph derives the dependencies between the objects of a cluster state. It is the only code that knows in which fields a definition refers
// to another object. It never changes a state, and stores nothing in one.
//
// "Dependencies" in catalog/DESIGN.md lists the edges and what each of them means for DROP and RENAME.
package depgraph

import (
	"cmp"
	"slices"
	"sync"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Kind is a type of edge, or a set of types.
type Kind uint16

// The types of edges. Each comment names the dependent object first.
const (
	Query   Kind = 1 << iota // a view, alert, sink or atomic function reads a relation
	Topic                    // a stream decodes the records of another one
	Changes                  // a change stream records a view or table
	Log                      // a table's rows are computed from its log

	Part    // rows, a lane, a change stream, a sequence, a policy or a silence belongs to a relation
	Version // a hidden view is the pending replacement of a view, or has been replaced by it

	ForeignKey // a table's log refers to columns of another one
	Nextval    // a column's default draws from a sequence
	ColumnType // a column has an enum or a domain
	Option     // an option names a connection, a secret or a receiver
	Panel      // a dashboard reads a relation

	BoundCall   // a view, alert, sink or atomic function was bound to a function
	StoredCall  // a generated column, a CHECK or an index predicate calls a function
	DefaultCall // a column's default calls a function
	BodyCall    // the text of a function's body calls a function
)

// The four families of edges, and other common sets.
const (
	Reads      = Query | Topic | Changes | Log
	Owns       = Part | Version
	References = ForeignKey | Nextval | ColumnType | Option | Panel
	Calls      = BoundCall | textCalls
	All        = Reads | Owns | References | Calls

	// Input edges block a DROP, and CASCADE drops their dependents.
	Input = Query | Topic | Changes | BoundCall
	// Weak edges are resolved at each use, so their targets may be dropped.
	Weak = Panel | BodyCall

	textCalls = StoredCall | DefaultCall | BodyCall
)

// Edge leads from an object to one that it depends on. For Owns, the target is the owner.
type Edge struct {
	Dependent uint64
	Target    uint64 // 0 if no object has Name
	Kind      Kind
	// From is the column, constraint, index or panel of the dependent that has the reference. It is empty for the object as a whole.
	From Element
	// Columns are the columns of the target that the dependent needs. They are not known for Query.
	Columns []string
	// Name is the text of a reference by name.
	Name string
}

// Element is a named element of a definition.
type Element struct{ Noun, Name string }

// Graph is the dependency graph of one state. It is safe for concurrent use.
//
// The edges that leave an object are read from its definition. The reverse indexes are built on first use, separately for the edges that need only IDs,
// those that need names, and those that need expressions.
type Graph struct {
	definitions
	names     func() *names
	relations func() map[string]uint64
	alerts    func() map[string]uint64
	functions func() *functionIndex
	reverse   [len(indexed)]func() map[uint64][]Edge
	scans     scanResults
}

var indexed = [...]Kind{Reads | Owns | BoundCall, References, textCalls}

// Of returns the graph of a state in constant time. The caller may assign other lists to the state afterwards, but must not modify their elements.
func Of(st *internalv1.ClusterState) *Graph {
	g := &Graph{definitions: definitionsOf(st)}
	g.names, g.functions = sync.OnceValue(g.indexNames), sync.OnceValue(g.indexFunctions)
	g.relations, g.alerts = sync.OnceValue(g.indexRelations), sync.OnceValue(g.indexAlerts)
	for i, kinds := range indexed {
		g.reverse[i] = sync.OnceValue(func() map[uint64][]Edge { return g.indexEdges(kinds) })
	}
	return g
}

// Next returns the graph of a later state. That is g itself, with the indexes that it has built, if no definition has changed.
func (g *Graph) Next(st *internalv1.ClusterState) *Graph {
	if g.definitions.equal(definitionsOf(st)) {
		return g
	}
	return Of(st)
}

func (g *Graph) indexEdges(kinds Kind) map[uint64][]Edge {
	index := map[uint64][]Edge{}
	add := func(e Edge) { index[e.Target] = append(index[e.Target], e) }
	g.eachDefinition(func(def any) { g.edgesOf(def, kinds, add) })
	return index
}

// From returns the edges of some kinds that leave an object, in the order of its definition.
func (g *Graph) From(id uint64, kinds Kind) (out []Edge) {
	g.edgesOf(g.definition(id), kinds, func(e Edge) { out = append(out, e) })
	return out
}

// To returns the edges of some kinds that lead to an object, ordered by dependent.
func (g *Graph) To(id uint64, kinds Kind) (out []Edge) {
	if id == 0 {
		return nil
	}
	if _, isFunction := find(g.functionDefs, id); !isFunction {
		kinds &^= textCalls
	}
	add := func(e Edge) {
		if e.Target == id && e.Kind&kinds != 0 {
			out = append(out, e)
		}
	}
	referrers, scanned := g.referrers(id)
	for i, covered := range indexed {
		switch {
		case kinds&covered == 0:
		case scanned:
			for _, def := range referrers {
				g.edgesOf(def, kinds&covered, add)
			}
		default:
			for _, e := range g.reverse[i]()[id] {
				add(e)
			}
		}
	}
	slices.SortStableFunc(out, func(a, b Edge) int { return cmp.Compare(a.Dependent, b.Dependent) })
	return out
}

// Dependents returns the objects that have an edge of some kinds to any of the targets, in the order of their IDs.
func (g *Graph) Dependents(kinds Kind, targets ...uint64) []Node {
	var found []uint64
	for _, id := range targets {
		for _, e := range g.To(id, kinds) {
			found = append(found, e.Dependent)
		}
	}
	return g.nodes(found)
}

// Readers returns the objects that have a relation or function as an Input. For a table, they may read any version of its rows.
func (g *Graph) Readers(id uint64) []Node { return g.Dependents(Input, g.versionsOfRows(id)...) }

// versionsOfRows returns all rows of the table that has some rows. For any other object, it returns that object.
func (g *Graph) versionsOfRows(id uint64) (out []uint64) {
	for _, e := range g.To(g.Node(id).Log, Log) {
		out = append(out, e.Dependent)
	}
	if out == nil {
		return []uint64{id}
	}
	return out
}

// Belongings returns some objects and everything that belongs to them, in the order of their IDs. kinds is Owns, or Part to leave out the hidden
// versions of views. A table may be given by its log or by any version of its rows.
func (g *Graph) Belongings(kinds Kind, of ...uint64) []Node {
	roots := slices.Clone(of)
	for _, id := range of {
		roots = append(roots, g.Node(id).Log)
	}
	return g.Affected(kinds&Owns, roots...)
}

// Affected returns some objects and everything that depends on them through edges of some kinds, directly or indirectly, in the order of their IDs.
func (g *Graph) Affected(kinds Kind, by ...uint64) []Node {
	return g.nodes(closure(by, func(id uint64, visit func(uint64)) {
		for _, e := range g.To(id, kinds) {
			visit(e.Dependent)
		}
	}))
}

// Required returns some objects and everything that they depend on through edges of some kinds, directly or indirectly, in the order of their IDs.
func (g *Graph) Required(kinds Kind, by ...uint64) []Node {
	return g.nodes(closure(by, func(id uint64, visit func(uint64)) {
		g.edgesOf(g.definition(id), kinds, func(e Edge) { visit(e.Target) })
	}))
}

// Scanned returns the relations that an object reads directly or through plain views, which are included. A table's rows read its log.
func (g *Graph) Scanned(id uint64) []uint64 {
	found := closure([]uint64{id}, func(from uint64, visit func(uint64)) {
		if from == id || g.Node(from).Class == PlainView {
			g.edgesOf(g.definition(from), Query|Log, func(e Edge) { visit(e.Target) })
		}
	})
	return found[min(1, len(found)):]
}

func closure(roots []uint64, neighbors func(id uint64, visit func(uint64))) (found []uint64) {
	seen := map[uint64]bool{0: true}
	visit := func(id uint64) {
		if !seen[id] {
			seen[id], found = true, append(found, id)
		}
	}
	for _, id := range roots {
		visit(id)
	}
	for i := 0; i < len(found); i++ {
		neighbors(found[i], visit)
	}
	return found
}

// nodes sorts IDs, and returns those of their objects that exist.
func (g *Graph) nodes(ids []uint64) (out []Node) {
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if n := g.Node(id); n.ID != 0 {
			out = append(out, n)
		}
	}
	return out
}

// InputsFirst returns some objects and their direct and indirect inputs, each after its inputs. Otherwise it keeps the given order. IDs do not give
// this order, because replacement and widening can make an object read a newer one.
func (g *Graph) InputsFirst(ids []uint64) []uint64 {
	out, seen := make([]uint64, 0, len(ids)), make(map[uint64]bool, len(ids))
	var visit func(uint64)
	visit = func(id uint64) {
		if seen[id] {
			return
		}
		seen[id] = true
		for _, input := range g.Inputs(id) {
			visit(input)
		}
		out = append(out, id)
	}
	for _, id := range ids {
		visit(id)
	}
	return out
}
