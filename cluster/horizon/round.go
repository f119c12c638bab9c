package horizon

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// roundTimeout is how long a round waits before the next one asks again. It affects only availability.
const roundTimeout = 2 * time.Second

var errNoLeader = fault.New(fault.Unavailable, "this node cannot reach the cluster's leader and a majority of the voters; "+
	"use another node, or run millrace cluster status to see which nodes are reachable").WithReason("NO_LEADER")

// round asks the primaries and the voters once, and waits until this node has the newest state that they report.
func (f *Finder) round(ctx context.Context, req *internalv1.HorizonRequest) (_ *Horizon, kafkaOpen bool, _ error) {
	f.rounds.Add(1)
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	all, leader, err := f.collect(ctx, req)
	if err != nil {
		return nil, false, err
	}
	index := all.index()
	var inEffect ids.Tick
	if err = f.Catalog.Reached(ctx, index); err == nil {
		inEffect, err = f.Catalog.InEffect(ctx, index)
	}
	if err != nil {
		return nil, false, fault.New(fault.Unavailable, "this node has not received the newest catalog from the leader; use another node").WithReason(catalogcache.ReasonTooStale)
	}
	h, err := all.horizon(f.Catalog.Snapshot(), leader, inEffect)
	return h, all.kafkaOpen(), err
}

// reply is the outcome of one call.
type reply struct {
	node string
	resp *internalv1.HorizonResponse
	err  error
}

// collect returns once all primaries have answered and a leader is confirmed. It does not wait for further voters.
func (f *Finder) collect(ctx context.Context, req *internalv1.HorizonRequest) (all answers, leader *internalv1.HorizonResponse, _ error) {
	changed, c := f.Catalog.NextState(), f.Catalog.Snapshot()
	nodes := append(f.Consensus.Voters(), string(f.Self))
	for _, p := range c.State.Partitions {
		if p.Primary != "" && !slices.Contains(nodes, p.Primary) {
			nodes = append(nodes, p.Primary)
		}
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)

	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := make(chan reply, len(nodes))
	for _, node := range nodes {
		if ids.NodeID(node) != f.Self {
			calls.Go(func() {
				resp, err := f.ask(ctx, ids.NodeID(node), req)
				replies <- reply{node, resp, err}
			})
		}
	}
	resp, err := f.Local(ctx, req)
	replies <- reply{string(f.Self), resp, err}

	all = answers{}
	failed := map[string]error{}
	for len(all)+len(failed) < len(nodes) {
		select {
		case r := <-replies: // every call ends with ctx
			if r.err != nil {
				failed[r.node] = r.err
			} else {
				all[r.node] = r.resp
			}
		case <-changed:
			if changed = f.Catalog.NextState(); !samePrimaries(c.State, f.Catalog.State()) { // the round may be waiting for a node that is down
				return nil, nil, fault.New(fault.Unavailable, "partitions are moving").WithReason(views.ReasonNotReadable)
			}
		}
		if leader = all.leader(); leader != nil && all.missingPrimary(c.State) == "" {
			return all, leader, nil
		}
	}
	node := all.missingPrimary(c.State)
	if leader == nil && !req.AwaitKafka || node == "" {
		return nil, nil, errNoLeader
	}
	return nil, nil, fault.New(fault.Unavailable, "node %s, which is the primary of some partitions, has not answered: %v", c.Name(node), failed[node]).
		WithReason(views.ReasonNotReadable)
}

func (f *Finder) ask(ctx context.Context, node ids.NodeID, req *internalv1.HorizonRequest) (*internalv1.HorizonResponse, error) {
	client, err := f.Peers.QueryClient(node)
	if err != nil {
		return nil, err
	}
	resp, err := client.Horizon(ctx, req)
	return resp, fault.FromGRPC(err)
}

func samePrimaries(a, b *internalv1.ClusterState) bool {
	return slices.EqualFunc(a.Partitions, b.Partitions, func(p, q *internalv1.PartitionConfig) bool { return p.Primary == q.Primary })
}
