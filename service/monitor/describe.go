package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/health"
)

// Describe returns the cluster's nodes and partitions. A brief description omits what only other nodes know: sizes, moves and notices.
func (mon *Monitor) Describe(ctx context.Context, brief bool) (*millracev1.DescribeResponse, error) {
	c := mon.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	// Ask concurrently, so that an unreachable node is waited for only once.
	var endBytes map[uint32]uint64
	var silent []string
	var others *internalv1.ClusterOverview
	var unseen error
	var reports []*internalv1.HealthResponse
	if !brief {
		var g errgroup.Group
		g.Go(func() error { endBytes, silent = mon.endBytes(ctx); return nil })
		g.Go(func() error { others, unseen = mon.overviewOf(ctx); return nil })
		g.Go(func() error { reports, _ = mon.allHealth(ctx, c); return nil })
		_ = g.Wait() // the goroutines return no errors
	}
	tick, _ := mon.Coord.LastTick()
	resp := &millracev1.DescribeResponse{
		Cluster: c.State.ClusterId, Tick: uint64(tick), TargetReplicas: c.State.Replicas, ClusterVersion: c.State.Version, Zones: health.Zones(c.State),
	}
	resp.Leader, _ = mon.Coord.Leader()
	replicas, primaries := map[string]uint32{}, map[string]uint32{}
	for _, p := range c.State.Partitions {
		out := &millracev1.Partition{Id: p.Id, Epoch: p.Epoch, Replicas: []string{}, InSync: []string{}, EndBytes: endBytes[p.Id]}
		if p.Primary != "" {
			out.Primary = c.Name(p.Primary)
			primaries[p.Primary]++
		}
		for _, r := range p.Replicas {
			out.Replicas = append(out.Replicas, c.Name(r))
			replicas[r]++
		}
		for _, r := range p.InSync {
			out.InSync = append(out.InSync, c.Name(r))
		}
		resp.Partitions = append(resp.Partitions, out)
	}
	for _, m := range c.State.Members {
		resp.Nodes = append(resp.Nodes, &millracev1.Node{
			Name: m.Name, Id: m.Id, Grpc: m.Grpc, Gossip: m.Gossip, Http: m.Http, Pg: m.Pg, Zone: m.Zone, State: stateName(m.State),
			Voter: m.Voter, Replicas: replicas[m.Id], Primaries: primaries[m.Id], Version: mon.Versions.NodeVersion(ids.NodeID(m.Id)),
			Weight: cmp.Or(m.Weight, 1), MaintenanceUntilUs: maintenanceUntil(c, m),
		})
		if until := maintenanceUntil(c, m); until != 0 {
			resp.Notices = append(resp.Notices, fmt.Sprintf("%s is in maintenance until %s", m.Name, time.UnixMicro(until).UTC().Format(time.RFC3339)))
		}
	}
	if c.State.ClusterId == "" {
		resp.Notices = append(resp.Notices, mon.Readiness.noCluster())
	}
	if blocker := mon.Versions.UpgradeBlocker(); blocker != "" {
		resp.Notices = append(resp.Notices, "the upgrade is not finished: "+blocker)
	}
	if !brief {
		if unseen != nil {
			mon.leaderless(c, resp, silent)
		} else {
			overview(c, resp, others)
		}
		resp.Notices = append(resp.Notices, damageNotices(reports)...)
		full, conflicts := mon.explainAbsences(ctx, c, func(m *internalv1.Member) bool {
			return slices.Contains(silent, m.Id) || slices.ContainsFunc(resp.Nodes, func(n *millracev1.Node) bool { return n.Id == m.Id && (n.State == "suspect" || n.State == "dead") })
		})
		for _, p := range conflicts {
			resp.Notices = append(resp.Notices, p.Text+"; "+p.Advice)
		}
		for _, name := range full {
			resp.Notices = append(resp.Notices, fmt.Sprintf("the disk of %s is full: the node is not serving, and resumes automatically once space is freed", name))
		}
	}
	return resp, nil
}

// maintenanceUntil returns when a member's maintenance ends, in microseconds since 1970, or 0 if it is not in maintenance.
func maintenanceUntil(c *catalogcache.Snapshot, m *internalv1.Member) int64 {
	if m.MaintenanceUntilUs == 0 || m.State == internalv1.MemberState_MEMBER_STATE_REMOVED || m.MaintenanceUntilUs <= c.Time().UnixMicro() {
		return 0
	}
	return m.MaintenanceUntilUs
}

// DescribeStart is Describe for a client that a starting node cannot authenticate yet. It returns nothing of the catalog.
func (mon *Monitor) DescribeStart() *millracev1.DescribeResponse {
	return &millracev1.DescribeResponse{Notices: []string{
		mon.Readiness.noCluster(), "to see what this node last knew of its cluster, run millrace cluster status --data DIR on its machine",
	}}
}

// DescribeForClients returns only what clients need to find the nodes.
func DescribeForClients(c *catalogcache.Snapshot) *millracev1.DescribeResponse {
	resp := &millracev1.DescribeResponse{Cluster: c.State.ClusterId}
	for _, m := range c.State.Members {
		resp.Nodes = append(resp.Nodes, &millracev1.Node{Name: m.Name, Id: m.Id, Grpc: m.Grpc, State: stateName(m.State)})
	}
	return resp
}

// overviewOf asks the leader for its view of the cluster.
func (mon *Monitor) overviewOf(ctx context.Context) (*internalv1.ClusterOverview, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout)
	defer cancel()
	return mon.Coord.Overview(ctx)
}

// leaderless adds what this node can observe while the leader is unreachable: which members do not answer, and whether a quorum is possible.
func (mon *Monitor) leaderless(c *catalogcache.Snapshot, resp *millracev1.DescribeResponse, silent []string) {
	resp.Moves = []*millracev1.Move{}
	if c.State.ClusterId == "" {
		return // Describe adds the explanation
	}
	_, missing, noQuorum := mon.Coord.NoQuorum()
	for i, m := range c.State.Members {
		away := slices.Contains(silent, m.Id) || m.Voter && slices.Contains(missing, m.Name)
		if away && m.State != internalv1.MemberState_MEMBER_STATE_DEAD {
			resp.Nodes[i].State = stateName(internalv1.MemberState_MEMBER_STATE_SUSPECT)
		}
	}
	resp.Notices = append(resp.Notices, cmp.Or(noQuorum, "the leader is unreachable, so moves are not shown"))
}

// overview adds what only the leader knows: suspect members and moves.
func overview(c *catalogcache.Snapshot, resp *millracev1.DescribeResponse, o *internalv1.ClusterOverview) {
	resp.Moves = []*millracev1.Move{}
	resp.Notices = append(resp.Notices, o.Notices...)
	for _, m := range o.Moves {
		resp.Moves = append(resp.Moves, &millracev1.Move{
			Partition: m.Partition, From: c.Name(m.From), To: c.Name(m.To), Phase: m.Phase, DoneBytes: m.DoneBytes, TotalBytes: m.TotalBytes,
			BytesPerSecond: m.BytesPerSecond,
		})
	}
	sizeQueued(resp)
	suspects := map[string]internalv1.MemberState{}
	for _, m := range o.Members {
		suspects[m.Id] = m.State
	}
	for _, m := range resp.Nodes {
		if st, ok := suspects[m.Id]; ok {
			m.State = stateName(st)
		}
	}
}

// sizeQueued estimates the size of the copies that have not started.
func sizeQueued(resp *millracev1.DescribeResponse) {
	for _, m := range resp.Moves {
		if m.Phase == "queued" && m.TotalBytes == 0 && int(m.Partition) < len(resp.Partitions) {
			if p := resp.Partitions[m.Partition]; !slices.Contains(p.Replicas, m.To) {
				m.TotalBytes = p.EndBytes
			}
		}
	}
}

func stateName(s internalv1.MemberState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "MEMBER_STATE_"))
}

// endBytes returns the log size of each partition as its primary reports it, and the IDs of the nodes that do not answer.
func (mon *Monitor) endBytes(ctx context.Context) (map[uint32]uint64, []string) {
	out := map[uint32]uint64{}
	all, silent := mon.Stats.All(ctx, &internalv1.StatsRequest{}, peers.AskTimeout)
	for _, s := range all {
		for _, p := range s.Partitions {
			if p.Primary {
				out[p.Partition] = p.EndBytes
			}
		}
	}
	return out, silent
}
