package reading

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// Two ticks that are not sub-ticks.
const closedTick, openTick = 7 * ids.TickStep, 9 * ids.TickStep

// latePeer ends the first call at its deadline, and answers the next one.
type latePeer struct {
	grpc.ClientConnInterface
	calls int
}

func (p *latePeer) QueryConn(ids.NodeID) (grpc.ClientConnInterface, error) { return p, nil }

func (p *latePeer) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	if p.calls++; p.calls == 1 {
		return status.Error(codes.DeadlineExceeded, "stream terminated by RST_STREAM with error code: CANCEL")
	}
	resp := reply.(*internalv1.ProgressResponse)
	resp.Partitions, resp.Tick = []uint32{0}, closedTick
	return nil
}

// behindPeer has acknowledged something in openTick, and has closed closedTick. openTick closes when it is asked for, unless it is stuck.
type behindPeer struct {
	grpc.ClientConnInterface
	stuck bool
	calls int
}

func (p *behindPeer) QueryConn(ids.NodeID) (grpc.ClientConnInterface, error) { return p, nil }

func (p *behindPeer) Invoke(ctx context.Context, _ string, args, reply any, _ ...grpc.CallOption) error {
	p.calls++
	resp := reply.(*internalv1.ProgressResponse)
	resp.Partitions, resp.Tick, resp.UnclosedTick = []uint32{0}, closedTick, openTick
	if args.(*internalv1.ProgressRequest).MinTick < openTick {
		return nil
	}
	if p.stuck {
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	resp.Tick, resp.UnclosedTick = openTick, 0
	return nil
}

type steadyLeader struct{}

func (steadyLeader) Barrier(context.Context) (uint64, error) { return 0, nil }
func (steadyLeader) LastTick() (ids.Tick, time.Time)         { return closedTick, time.Now() }
func (steadyLeader) WantTick()                               {}

// gatewayTo is that of a node that asks a peer, which leads the only partition.
func gatewayTo(p queryPeers) *Gateway {
	n := &catalogcache.Applied{}
	n.Follow(steadyLeader{}, time.Now())
	n.Current.Store(&catalogcache.Snapshot{State: &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{{Primary: "b"}}}})
	return &Gateway{applied: n, self: "a", peers: p, awaits: func() ids.Tick { return 0 }}
}

// TestSeesAcknowledged: a statement waits for the tick of what was acknowledged to others before it, but not for long.
func TestSeesAcknowledged(t *testing.T) {
	for stuck, want := range map[bool]ids.Tick{false: openTick, true: closedTick} {
		peer := &behindPeer{stuck: stuck}
		snap, err := gatewayTo(peer).Readable(t.Context(), []Input{{}}, 0, 0, time.Minute)
		if err != nil || snap.Tick != want {
			t.Errorf("stuck %v: %+v, %v after %d calls, want tick %d", stuck, snap, err, peer.calls, want)
		}
	}
}

// TestLateTry: a node that ends a try at its deadline is asked again, though the try's context may not have ended yet.
func TestLateTry(t *testing.T) {
	peer := &latePeer{}
	snap, err := gatewayTo(peer).Readable(t.Context(), []Input{{}}, 0, 0, time.Minute)
	if err != nil || snap.Tick != closedTick || peer.calls != 2 {
		t.Errorf("%+v, %v after %d calls", snap, err, peer.calls)
	}
}

// The snapshot of a statement by key gives the other nodes a second to answer. That must not limit a plan that asks none, such as the SELECT of an INSERT.
func TestSlowPlanWithoutInputs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows = 500_000 // several parts of the result
		number := func(n int64) plan.Expr {
			v := record.Value{Type: record.BigInt, Int: n}
			return plan.Expr{Kind: plan.ExprConst, Type: record.BigInt, Const: &v}
		}
		schema := record.Schema{{Name: "n", Type: record.BigInt}}
		p := &plan.Plan{Version: plan.AdHocVersion, Output: schema, Stages: []plan.Stage{{Ops: []plan.Op{
			{Kind: plan.OpValues, Values: &plan.Values{Rows: [][]plan.Expr{{}}}},
			{Kind: plan.OpUnnest, Inputs: []int{0}, Schema: schema, Unnest: &plan.Unnest{Func: "generate_series", Args: []plan.Expr{number(1), number(rows), number(1)}}},
		}}}}
		gw := gatewayTo(&behindPeer{})
		gw.cfg.StatementTimeout = time.Minute
		gw.queries = &Memory{Each: 4 << 20, Governor: resource.NewGovernor(resource.Config{QueryBytes: 1 << 30})}
		snap := &Snapshot{Tick: 7, nodes: map[ids.NodeID][]ids.PartitionID{"b": {0}}, unasked: true}
		got := 0
		err := gw.Query(t.Context(), p, snap, func(d *record.Delta) error {
			if got == 0 {
				time.Sleep(2 * catalogcache.StaleGrace)
			}
			got += d.N
			return nil
		})
		if err != nil || got != rows {
			t.Errorf("%d of %d rows: %v", got, rows, err)
		}
	})
}
