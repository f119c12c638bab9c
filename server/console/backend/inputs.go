package backend

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/parser"
)

// directInputs finds the relations that each object reads directly. The catalog's dependencies are not enough, because they include
// the relations behind plain views; only the statement shows whether an object also names one of these.
type directInputs struct {
	mu    sync.Mutex
	named map[string][]string // by statement, for the statements of the last catalog
}

// of returns the names of the inputs of each view, alert, sink, changelog and stream over a topic.
func (d *directInputs) of(c *catalogcache.Snapshot) map[string][]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	previous := d.named
	d.named = map[string][]string{}
	namedIn := func(statement string) []string {
		names, ok := previous[statement]
		if !ok {
			names, _ = parser.RelationsRead(statement) // after an error, the path through the plain view is still shown
		}
		d.named[statement] = names
		return names
	}

	out := map[string][]string{}
	add := func(id uint64, statement string, renamed []*internalv1.Former) {
		reader, inputs := c.Graph.Node(id).Name, c.Graph.Inputs(id)
		behind := c.BehindPlainViews(inputs)
		var named []string
		if len(behind) > 0 {
			named = namedIn(statement)
		}
		for _, id := range inputs {
			id = c.Newest(id)
			name := c.Graph.Node(id).Name
			written := name
			if i := slices.IndexFunc(renamed, func(f *internalv1.Former) bool { return f.Object == id }); i >= 0 {
				written = renamed[i].Name
			}
			if (!behind[id] || slices.Contains(named, written)) && name != reader && c.Known(name) && !slices.Contains(out[reader], name) {
				out[reader] = append(out[reader], name)
			}
		}
	}
	for _, s := range c.State.Streams {
		add(s.Stream.Id, "", nil)
	}
	for _, v := range c.State.Views {
		if v.Table == 0 && !catalogcache.Hidden(v) {
			add(v.Id, v.Sql, v.Reads)
		}
	}
	for _, v := range c.State.PlainViews {
		if v.Policy == nil {
			add(v.Id, v.Sql, v.Reads)
		}
	}
	for _, s := range c.State.Sinks {
		add(s.Id, s.Sql, nil)
	}
	return out
}
