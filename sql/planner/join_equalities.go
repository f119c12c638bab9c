package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/sql/tree"
)

// This file derives a = c from a = b AND b = c, so that a view may join the relations of a and c before that of b.

// maxImpliedEdges bounds the work of each step of the search.
const maxImpliedEdges = 128

// columnClasses is a union-find structure of columns that are equal.
type columnClasses map[int]int

func (c columnClasses) find(id int) int {
	for parent, ok := c[id]; ok; parent, ok = c[id] {
		id = parent
	}
	return id
}

// unite reports whether two columns were in different classes.
func (c columnClasses) unite(pair [2]int) bool {
	a, b := c.find(pair[0]), c.find(pair[1])
	if a != b {
		c[a] = b
	}
	return a != b
}

// withoutRedundant adds the equalities among some conditions to the classes, and removes those that follow from earlier ones.
func (c columnClasses) withoutRedundant(preds []*tree.Node) []*tree.Node {
	return slices.DeleteFunc(slices.Clone(preds), func(n *tree.Node) bool {
		pair := equalColumns([]*tree.Node{n})
		return pair != nil && !c.unite(pair[0])
	})
}

// impliedEdges returns an edge for each pair of columns of different relations that some equalities make equal, up to maxImpliedEdges. Their order
// is that of the columns, so that it does not depend on the order of the conditions.
func (g *joinGraph) impliedEdges(equal [][2]int) (out []joinEdge) {
	classes, partOf, distinct := columnClasses{}, map[int]int{}, map[int]float64{}
	for _, e := range g.edges {
		if slices.Contains(equal, e.columns) {
			classes.unite(e.columns)
			for side, id := range e.columns {
				partOf[id], distinct[id] = e.parts[side], e.distinct
			}
		}
	}
	columns := slices.Sorted(maps.Keys(partOf))
	for i, x := range columns {
		for _, y := range columns[i+1:] {
			if len(out) < maxImpliedEdges && partOf[x] != partOf[y] && classes.find(x) == classes.find(y) {
				out = append(out, joinEdge{parts: [2]int{partOf[x], partOf[y]}, columns: [2]int{x, y}, distinct: distinct[x]})
			}
		}
	}
	return out
}

// impliedKey returns the implied edges by which a relation is joined with some others, one for each of its columns. It returns none if a written
// equality connects them. A replacement that adds a relation would otherwise change the keys of earlier joins, and could not keep their state.
func (s *joinSearch) impliedKey(have []int, next int) (key []joinEdge) {
	if _, written := s.graph.keys(s.graph.edges, have, next); written {
		return nil
	}
	var columns []int
	for _, e := range s.implied {
		if side := e.side(have, next); side >= 0 && !slices.Contains(columns, e.columns[side]) {
			key, columns = append(key, e), append(columns, e.columns[side])
		}
	}
	return key
}
