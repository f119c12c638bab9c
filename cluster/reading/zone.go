package reading

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/progress"
)

// zonePatience is how long the replicas in the zone have to report their ticks, before the primaries are read instead.
const zonePatience = time.Second

// zoneCounts counts the calls of ReadableInZone by their outcome.
type zoneCounts struct{ same, other atomic.Uint64 }

// ZoneQueries returns how many snapshots of ReadableInZone stayed within the zone, and how many did not.
func (gw *Gateway) ZoneQueries() (same, other uint64) {
	return gw.zoned.same.Load(), gw.zoned.other.Load()
}

// ReadableInZone is Readable for a plan that prefers the replicas in this node's zone. It chooses the newest tick that all of them have, and ignores
// wanted. If they cannot serve a tick within minTick and maxStaleness, it chooses the primaries.
func (gw *Gateway) ReadableInZone(ctx context.Context, p *plan.Plan, minTick, wanted ids.Tick, maxStaleness time.Duration) (*Snapshot, error) {
	c, inputs := gw.catalog(), InputsOf(p)
	near := nearestReplicas(c.State, gw.self)
	var tick ids.Tick
	var why error // the zone's followers cannot be read
	if near.followers > 0 {
		if tick, why = gw.zoneTick(ctx, c, inputs, near.nodes); why == nil && gw.applied.TickAge(tick) > maxStaleness {
			tick, why = 0, errors.New("the zone's replicas are older than max_staleness")
		}
	}
	switch {
	case tick == 0:
	case tick < minTick:
		why = fmt.Errorf("the zone's replicas have tick %d, but the statement needs %d", tick, minTick)
	case usesIndex(p):
		why = errors.New("only primaries have indexes")
	default:
		return gw.placed(&Snapshot{Tick: tick, nodes: near.nodes, followers: true, maxStaleness: maxStaleness}, near), nil
	}
	if tick > 0 {
		minTick, wanted = progress.WholeTick(max(minTick, tick)), 0
	}
	snap, err := gw.Readable(ctx, inputs, minTick, wanted, maxStaleness)
	if err != nil {
		return nil, err
	}
	if why == nil {
		return gw.placed(snap, near), nil
	}
	// A session never returns to an older tick. If it read the newest one here, a busy session would stay ahead of the followers forever.
	if tick > 0 {
		snap.Tick = minTick
	}
	gw.zoned.other.Add(1)
	snap.Placement = "read from primaries: " + why.Error()
	return snap, nil
}

// placed describes and counts a snapshot that reads the nearest replicas.
func (gw *Gateway) placed(snap *Snapshot, near nearest) *Snapshot {
	if near.outside == 0 {
		gw.zoned.same.Add(1)
	} else {
		gw.zoned.other.Add(1)
	}
	snap.Placement = fmt.Sprintf("read from the zone: %d of %d partitions, %d of them on followers", near.total-near.outside, near.total, near.followers)
	return snap
}

// nearest assigns each partition to a replica in a zone, or to its primary if the zone has none.
type nearest struct {
	nodes                     map[ids.NodeID][]ids.PartitionID
	total, followers, outside int // partitions
}

// nearestReplicas prefers a primary in self's zone, because it does not lag, and then self.
func nearestReplicas(st *internalv1.ClusterState, self ids.NodeID) nearest {
	zone := ""
	if i := slices.IndexFunc(st.Members, func(m *internalv1.Member) bool { return m.Id == string(self) }); i >= 0 {
		zone = st.Members[i].Zone
	}
	inZone := map[string]bool{}
	for _, m := range st.Members {
		inZone[m.Id] = m.Zone == zone && (m.State == internalv1.MemberState_MEMBER_STATE_ALIVE || m.State == internalv1.MemberState_MEMBER_STATE_DRAINING)
	}
	out := nearest{nodes: map[ids.NodeID][]ids.PartitionID{}, total: len(st.Partitions)}
	for _, p := range st.Partitions {
		node := p.Primary
		switch i := slices.IndexFunc(p.InSync, func(id string) bool { return inZone[id] }); {
		case inZone[node]:
		case slices.Contains(p.InSync, string(self)):
			node = string(self)
		case i >= 0:
			node = p.InSync[i]
		default:
			out.outside++
		}
		if node != p.Primary {
			out.followers++
		}
		out.nodes[ids.NodeID(node)] = append(out.nodes[ids.NodeID(node)], ids.PartitionID(p.Id))
	}
	return out
}

// zoneTick returns the newest tick at which the nodes can read all inputs in their partitions.
func (gw *Gateway) zoneTick(ctx context.Context, c *catalogcache.Snapshot, inputs []Input, nodes map[ids.NodeID][]ids.PartitionID) (ids.Tick, error) {
	ctx, cancel := context.WithTimeout(ctx, zonePatience)
	defer cancel()
	var mu sync.Mutex
	var ticks []ids.Tick
	g, ctx := errgroup.WithContext(ctx)
	for _, in := range inputs {
		for node, parts := range WithinView(c, nodes, in.Object) {
			g.Go(func() error {
				resp, err := gw.AskProgress(ctx, node, &internalv1.ProgressRequest{Object: in.Object, View: in.View, Replicas: PartitionNumbers(parts)})
				if err != nil {
					return fmt.Errorf("node %s: %w", c.Name(string(node)), err)
				}
				if int(resp.PartitionCount) > c.Partitions() {
					return errors.New("the cluster has just grown")
				}
				mu.Lock()
				defer mu.Unlock()
				ticks = append(ticks, ids.Tick(resp.Tick))
				return nil
			})
		}
	}
	if err := g.Wait(); err != nil {
		return 0, err
	}
	tick := ids.Tick(least(ticks))
	return tick - tick%progress.TickStep, nil
}

// usesIndex reports whether a plan reads an index. A follower would have to scan all rows instead.
func usesIndex(p *plan.Plan) bool {
	return slices.ContainsFunc(p.Stages, func(s plan.Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Scan != nil && op.Scan.Index != nil })
	})
}

// replicaProgress reports the newest tick at which this node's replicas of some partitions can be read.
func (pr *Partitions) replicaProgress(req *internalv1.ProgressRequest) (*internalv1.ProgressResponse, error) {
	parts, err := pr.Requested(req.Replicas)
	if err != nil {
		return nil, err
	}
	c, object := pr.catalog(), ids.StreamID(req.Object)
	if c.Streams[object] == nil && c.Views[object] == nil {
		return nil, fault.New(fault.Unavailable, "the relation is not known there")
	}
	tick, err := pr.views.ReplicaTick(object, req.View, parts)
	if last, replaced := pr.applied.LastReadable(object); req.View && replaced && tick > last {
		return nil, WasReplaced(c.Views[object].GetName())
	}
	return &internalv1.ProgressResponse{Tick: uint64(tick), PartitionCount: pr.grownCount()}, err
}

// checkReached fails unless a follower's log is complete up to a tick. A follower that has restarted since it reported its tick knows less to be
// committed, and would silently omit records.
func (pr *Partitions) checkReached(snap *Snapshot, p ids.PartitionID, tick ids.Tick) error {
	if !snap.followers {
		return nil
	}
	if _, primary := pr.host.Closed(p); primary {
		return nil
	}
	reached, err := pr.views.ReplicaTick(0, false, []ids.PartitionID{p})
	if err == nil && reached < tick {
		err = fault.New(fault.Unavailable, "this node's replica of partition %d has not reached tick %d; retry", p, tick)
	}
	return err
}
