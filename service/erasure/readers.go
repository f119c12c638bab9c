package erasure

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/proto/internalv1"
)

// withReaders completes the last lines of the derivation with everything that is fed by a place which may keep the data. A view over such a
// place has the data again after its rebuild. Later lines replace earlier ones.
func (d *derivation) withReaders(lines []*internalv1.ErasurePlace) []*internalv1.ErasurePlace {
	r := &readers{c: d.c, lines: lines, listed: map[[2]string]bool{}, visited: map[uint64]bool{}}
	all := slices.Concat(d.e.Places, lines)
	for _, p := range all {
		r.listed[[2]string{p.Kind, p.Name}] = p.Remains && p.Kind != placeSink // its line assumes that its input is clean
	}
	for _, p := range all {
		switch q := d.c.Queue(p.Name); {
		case !p.Remains:
		case p.Kind == placeView || p.Kind == placeChangelog:
			r.visitNamed(p.Name)
		case p.Kind == placeAlertHistory:
			r.visitNamed(internaltable.AlertHistory)
		case p.Kind == placeQueue && q != nil:
			r.add(q.DeadLetters, q.Name)
		}
	}
	// The actions of foreign keys are ordinary changes, which the changelogs above those tables have recorded.
	for _, table := range d.c.Graph.Affected(depgraph.ForeignKey, d.e.Log) {
		for _, n := range d.c.Graph.Affected(depgraph.Reads, table.ID) {
			if n.Class == depgraph.ChangeStream && (table.ID != d.e.Log || refersToItself(d.c, table.ID)) {
				r.add(n.ID, table.Name)
			}
		}
	}
	return r.lines
}

func refersToItself(c *catalogcache.Snapshot, table uint64) bool {
	return slices.ContainsFunc(c.Graph.From(table, depgraph.ForeignKey), func(e depgraph.Edge) bool { return e.Target == table })
}

// readers collects the objects that receive data which may remain.
type readers struct {
	c       *catalogcache.Snapshot
	lines   []*internalv1.ErasurePlace
	listed  map[[2]string]bool // the kinds and names that already have a more specific line
	visited map[uint64]bool
}

var placeOfClass = map[depgraph.Class]string{
	depgraph.View: placeView, depgraph.Alert: placeView, depgraph.PlainView: placeView, depgraph.ChangeStream: placeChangelog,
	depgraph.Stream: "stream", depgraph.Queue: placeQueue, depgraph.Sink: placeSink,
}

func (r *readers) visitNamed(name string) {
	if o := r.c.ByName[name]; o != nil {
		r.add(o.ID, name)
	}
}

// add lists an object and its readers. origin names the place that keeps the data.
func (r *readers) add(id uint64, origin string) {
	n := r.c.Graph.Node(id)
	if r.visited[id] || placeOfClass[n.Class] == "" {
		return
	}
	r.visited[id] = true
	list := func(kind string) {
		if !r.listed[[2]string{kind, n.Name}] && !n.Hidden() && n.Name != origin {
			r.lines = append(r.lines, remains(kind, n.Name, fmt.Sprintf("it is derived from %q, which may keep the data", origin)))
		}
	}
	if list(placeOfClass[n.Class]); n.IsMaterialized() && r.c.HasTopic(id) {
		list(placeTopic)
	}
	for _, reader := range r.c.Graph.Readers(id) {
		r.add(reader.ID, origin)
	}
	for _, q := range r.c.State.Queues {
		if q.Stream == id {
			r.add(q.Id, origin)
			r.add(q.DeadLetters, origin)
		}
	}
}
