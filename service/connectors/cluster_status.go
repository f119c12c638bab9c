package connectors

import (
	"context"
	"strconv"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/sources"
)

// Members asks the cluster's nodes for their statistics.
type Members interface {
	// ByMember returns the responses in the order of the members, with nil for a node that did not respond.
	ByMember(context.Context, *catalogcache.Snapshot) []*internalv1.StatsResponse
}

// ClusterStatus returns all sources and sinks, each with the status that the node running it reports.
func ClusterStatus(ctx context.Context, applied *catalogcache.Applied, members Members) (sources, sinks []*Connected, err error) {
	if err := applied.Sync(ctx); err != nil {
		return nil, nil, err
	}
	c := applied.Snapshot()
	if sources, sinks = ConnectedIn(c); len(sources)+len(sinks) == 0 {
		return nil, nil, nil
	}
	reports := members.ByMember(ctx, c)
	withStatus(c, sources, reports)
	withStatus(c, sinks, reports)
	return sources, sinks, nil
}

// RunnerOf returns the node that runs a source or sink.
func RunnerOf(c *catalogcache.Snapshot, x *Connected) ids.NodeID {
	key := "sink/" + strconv.FormatUint(x.Status.Object, 10)
	if !x.Sink {
		key = sources.KeyOf(c.Streams[ids.StreamID(x.Status.Object)])
	}
	return c.Owner(key)
}

// withStatus fills in the status of sources or sinks from the reports of the members.
func withStatus(c *catalogcache.Snapshot, all []*Connected, reports []*internalv1.StatsResponse) {
	for _, x := range all {
		runner, from, held, tick := RunnerOf(c, x), "", uint64(0), uint64(0)
		for i, m := range c.State.Members {
			if i >= len(reports) || reports[i] == nil {
				continue
			}
			for _, s := range reports[i].Connectors {
				if s.Object != x.Status.Object {
					continue
				}
				held, tick = held+s.HeldBytes, max(tick, s.Tick)
				x.Pausing = x.Pausing || x.By.Paused && s.State != "" && s.State != connect.Paused
				// A node that only retains changes for a sink reports no state. Two nodes may report one while the task moves.
				if s.State != "" && (from == "" || m.Id == string(runner)) {
					x.Status, x.Node, from = s, m.Name, m.Id
				}
			}
		}
		x.Status.HeldBytes = held
		if x.Status.Tick == 0 {
			x.Status.Tick = tick
		}
		switch {
		case x.By.Paused:
			x.Status.State = connect.Paused
		case from == "":
			x.Status.State, x.Status.Behind, x.Status.BehindUs = connect.Starting, -1, -1
		}
	}
}
