package backend

import (
	"cmp"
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

	plain := map[uint64]*internalv1.PlainViewDef{}
	for _, v := range c.State.PlainViews {
		plain[v.Id] = v
	}
	out := map[string][]string{}
	add := func(reader, statement string, renamed []*internalv1.Former, dependsOn []uint64) {
		behind := map[uint64]bool{}
		for _, id := range dependsOn {
			for _, indirect := range plain[id].GetDependsOn() {
				behind[indirect] = true
			}
		}
		var named []string
		if len(behind) > 0 {
			named = namedIn(statement)
		}
		for _, id := range dependsOn {
			id = c.Newest(id)
			name := cmp.Or(plain[id].GetName(), c.NameOf(id))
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
		if s.Stream.Log != 0 && !catalogcache.IsLane(s) {
			add(s.Stream.Name, "", nil, []uint64{s.Stream.Log})
		}
		if s.ChangelogOf != 0 {
			add(s.Stream.Name, "", nil, []uint64{s.ChangelogOf})
		}
	}
	for _, v := range c.State.Views {
		if v.Table == 0 && !catalogcache.Hidden(v) {
			add(v.Name, v.Sql, v.Reads, v.DependsOn)
		}
	}
	for _, v := range c.State.PlainViews {
		add(v.Name, v.Sql, v.Reads, v.DependsOn)
	}
	for _, s := range c.State.Sinks {
		add(s.Name, s.Sql, nil, append([]uint64{s.Reads}, s.DependsOn...))
	}
	return out
}
