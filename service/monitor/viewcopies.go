package monitor

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
)

// viewCopyFacts returns the views that in-sync replicas lack, according to their primaries.
func viewCopyFacts(c *catalogcache.Snapshot, o *internalv1.ClusterOverview) []health.ViewCopies {
	reports := map[string]*internalv1.ReplicaNeeds{}
	for _, m := range o.GetMembers() {
		reports[m.Id] = m.Report.GetNeeds()
	}
	worst := map[string]health.ViewCopies{}
	for _, p := range c.State.Partitions {
		var views, nodes []string
		for _, l := range reports[p.Primary].GetLagging() {
			if def := c.Views[ids.StreamID(l.Lacks)]; def != nil && l.Partition == p.Id && l.Lasting && slices.Contains(p.InSync, l.Node) {
				views, nodes = append(views, def.Name), append(nodes, c.Name(l.Node))
			}
		}
		slices.Sort(nodes)
		for _, name := range views {
			copies := len(p.InSync) - len(nodes)
			if known, ok := worst[name]; !ok || copies < known.Copies {
				worst[name] = health.ViewCopies{View: name, Partition: p.Id, Copies: copies, Lacking: nodes}
			}
		}
	}
	return slices.Collect(maps.Values(worst))
}
