package depgraph

import (
	"slices"
	"sync"
)

// maxScans is the number of objects for which a graph scans the definitions before it builds the reverse indexes. Most graphs serve one command,
// which asks about one or two objects, and a scan costs a tenth as much as an index.
const maxScans = 8

// scanResults caches the results of Graph.scanFor.
type scanResults struct {
	mu    sync.Mutex
	found map[uint64][]any
}

// referrers returns at least the definitions that have an edge to an object. ok is false if the caller must use the reverse indexes.
func (g *Graph) referrers(id uint64) (defs []any, ok bool) {
	switch g.Node(id).Class {
	case View, Alert, Stream, ChangeStream, Lane, TableLog, TableRows:
	default: // streams and views refer to most other classes by name
		return nil, false
	}
	s := &g.scans
	s.mu.Lock()
	defer s.mu.Unlock()
	if defs, ok = s.found[id]; ok || len(s.found) == maxScans {
		return defs, ok
	}
	if s.found == nil {
		s.found = map[uint64][]any{}
	}
	s.found[id] = g.scanFor(id)
	return s.found[id], true
}

// scanFor returns all definitions except the streams and views that do not have an ID in any field from which edgesOf derives an edge.
func (g *Graph) scanFor(id uint64) (defs []any) {
	for _, s := range g.streams {
		if s.ChangelogOf == id || len(s.References) > 0 || s.Stream.Log == id || s.Stream.Topic.GetLaneOf() == id {
			defs = append(defs, s)
		}
	}
	for _, v := range g.views {
		if v.Table == id || v.Replaces == id || v.ReplacedBy == id || slices.Contains(v.DependsOn, id) {
			defs = append(defs, v)
		}
	}
	others := g.definitions
	others.streams, others.views = nil, nil
	others.eachDefinition(func(def any) { defs = append(defs, def) })
	return defs
}
