package monitor

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// busyCores is the CPU use below which a node has no saturated object, and need not look at its views.
	busyCores = 0.5
	// maxBusyViews bounds the views that a node reports.
	maxBusyViews = 16
)

// addCPUUse adds what the node and its busiest views use.
func (mon *Monitor) addCPUUse(out *internalv1.HealthResponse) {
	cores := mon.cpu.read(mon.Started)
	if cores == nil {
		return
	}
	if out.Cores, out.Processors = float32(*cores), uint32(processors); *cores >= busyCores {
		views := mon.Governor.LocalUsage().Views
		slices.SortFunc(views, func(a, b *internalv1.Usage) int { return cmp.Compare(b.Cores, a.Cores) })
		out.BusyViews = views[:min(len(views), maxBusyViews)]
	}
}

// workloadFacts describes the objects that are busy on some node, and that could have more partitions. answers is by member.
func workloadFacts(c *catalogcache.Snapshot, answers []*internalv1.HealthResponse, troubled []health.View) (out []health.Workload) {
	busy := busyNodes{c, map[string]*internalv1.HealthResponse{}}
	objects := map[uint64]bool{}
	for i, h := range answers {
		if len(h.GetBusyViews()) == 0 {
			continue
		}
		busy.reports[c.State.Members[i].Id] = h
		for _, u := range h.BusyViews {
			objects[u.Id] = true
		}
		for _, s := range h.Streams {
			objects[s.Stream] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(objects)) {
		o := c.ByName[c.NameOf(id)]
		// A backfill takes all that it can get, however wide the view is.
		if o == nil || o.ID != id || c.Internal(o) || slices.ContainsFunc(troubled, func(v health.View) bool { return v.Name == o.Name && v.State != "live" }) {
			continue
		}
		switch def := c.Streams[ids.StreamID(id)]; {
		case o.Kind == syntax.ObjectStream && catalogcache.IsWidenable(def) && c.Width(o) < c.Partitions():
			out = append(out, busy.stream(def))
		case (o.Kind == syntax.ObjectTable || o.Kind == syntax.ObjectView) && 2*c.Width(o) <= c.Partitions():
			out = append(out, busy.view(c.Views[ids.StreamID(id)], o.Kind))
		}
	}
	return out
}

// busyNodes has the reports of the nodes that use at least busyCores.
type busyNodes struct {
	catalog *catalogcache.Snapshot
	reports map[string]*internalv1.HealthResponse // by the node's ID
}

func (b busyNodes) stream(def *internalv1.StreamDef) health.Workload {
	c, s := b.catalog, def.Stream
	parts := make([]ids.PartitionID, c.PartitionsOf(s))
	for i := range parts {
		parts[i], _, _ = c.Place(s, i)
	}
	// A reader that is no wider than the stream is widened first.
	limits := func(view uint64) bool {
		return c.ViewWidth(view) > len(parts) && slices.Contains(c.Graph.Inputs(view), s.Id)
	}
	return health.Workload{
		Kind: "stream", Name: s.Name, Partitions: len(parts), Shares: b.shares(parts, s.Id, limits),
		Statement: syntax.PartitionsStatement(syntax.ObjectStream, s.Name, min(2*len(parts), c.Partitions())),
	}
}

func (b busyNodes) view(def *internalv1.ViewDef, kind syntax.ObjectKind) health.Workload {
	parts := b.catalog.ViewPartitions(def.Id)
	w := health.Workload{
		Kind: "view", Name: def.Name, Partitions: len(parts), Statement: syntax.PartitionsStatement(kind, def.Name, 2*len(parts)),
		Shares: b.shares(parts, def.Table, func(view uint64) bool { return view == def.Id }),
	}
	if def.Table != 0 {
		w.Kind = "table"
	} else if b.catalog.HasTopic(def.Id) {
		w.Obstacle = catalog.TopicObstacle
	}
	for _, h := range b.reports {
		if at := slices.IndexFunc(h.BusyViews, func(u *internalv1.Usage) bool { return u.Id == def.Id }); at >= 0 {
			w.Bytes += uint64(h.BusyViews[at].DiskBytes)
		}
	}
	return w
}

// shares returns what the primaries of some partitions spend on a log, and on the busiest of the views that count.
func (b busyNodes) shares(parts []ids.PartitionID, log uint64, counts func(view uint64) bool) map[string]health.Share {
	led := map[string]int{}
	for _, p := range parts {
		led[b.catalog.State.Partitions[p].Primary]++
	}
	out := make(map[string]health.Share, len(led))
	for node, partitions := range led {
		share, h := health.Share{Partitions: partitions}, b.reports[node]
		for _, u := range h.GetBusyViews() {
			if counts(u.Id) {
				share.Cores = max(share.Cores, u.Cores)
			}
		}
		var own, all uint64
		for _, s := range h.GetStreams() {
			if all += s.Appended; s.Stream == log {
				own = s.Appended
			}
		}
		share.Appends = float64(own) / float64(max(all, 1))
		out[b.catalog.Name(node)] = share
	}
	return out
}
