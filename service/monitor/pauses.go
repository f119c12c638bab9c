package monitor

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/sql/syntax"
)

// addPauseFacts adds the paused and incomplete views, and the streams whose retention they hold. f.Views must be set, and loses the views that are reported as paused.
func addPauseFacts(f *health.Facts, c *catalogcache.Snapshot) {
	f.Downstream = incompleteReaders(c)
	held := map[string]bool{}
	for _, def := range c.State.Views {
		if def.ReplacedBy != 0 || def.Table != 0 {
			continue
		}
		if def.Incomplete != "" && def.Replaces == 0 {
			f.Incomplete = append(f.Incomplete, health.Incomplete{Name: def.Name, Reason: def.Incomplete})
		}
		failed := def.Replaces == 0 && slices.ContainsFunc(f.Views, func(v health.View) bool {
			return v.Name == def.Name && v.State == "failed" && v.Replacing == ""
		})
		if def.Pause == nil && !failed {
			continue
		}
		stopped, readers := []uint64{def.Id}, []string(nil)
		for _, n := range c.Graph.Readers(def.Id) {
			if n.IsMaterialized() && !n.Hidden() {
				stopped, readers = append(stopped, n.ID), append(readers, n.Name)
			}
		}
		if def.Pause != nil && def.Replaces == 0 {
			group := "ALTER RESOURCE GROUP " + syntax.NameText(c.GroupOfView(def))
			f.Paused = append(f.Paused, health.Paused{Name: def.Name, Alter: alterOf(def), Group: group, Pause: def.Pause, Readers: readers})
			f.Views = slices.DeleteFunc(f.Views, func(v health.View) bool {
				return v.Replacing == "" && (v.Name == def.Name || slices.Contains(readers, v.Name))
			})
		}
		if def.Pause.GetReleased() {
			continue
		}
		for _, id := range stopped {
			for _, input := range c.Graph.Scanned(id) {
				s := c.Streams[ids.StreamID(input)].GetStream()
				if s == nil {
					continue
				}
				if log := c.LogOf(s); (log.RetentionUs > 0 || log.RetentionBytes > 0) && !held[log.Name] {
					held[log.Name] = true
					f.Holds = append(f.Holds, health.Hold{Stream: log.Name, View: def.Name, Limit: c.Hold(def)})
				}
			}
		}
	}
}

func incompleteReaders(c *catalogcache.Snapshot) (out []health.IncompleteReader) {
	add := func(kind, name string, id uint64) {
		view := c.IncompleteCause(id)
		// A share group is listed for each of its topics.
		if view != nil && !slices.ContainsFunc(out, func(r health.IncompleteReader) bool { return r.Name == name }) {
			out = append(out, health.IncompleteReader{Kind: kind, Name: name, View: view.Name})
		}
	}
	for _, s := range c.State.Sinks {
		add("sink", s.Name, s.Id)
	}
	for _, q := range c.State.Queues {
		add("queue", cmp.Or(q.Name, q.ShareGroup), q.Stream)
	}
	return out
}

func alterOf(def *internalv1.ViewDef) string {
	if def.Alert != nil {
		return "ALTER ALERT " + def.Name
	}
	return "ALTER MATERIALIZED VIEW " + def.Name
}
