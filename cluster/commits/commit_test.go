package commits

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// hungPeer is a node that takes calls and answers none.
type hungPeer struct{}

func (p hungPeer) Conn(ids.NodeID) (grpc.ClientConnInterface, error) { return p, nil }

func (hungPeer) Invoke(ctx context.Context, _ string, _, _ any, _ ...grpc.CallOption) error {
	<-ctx.Done()
	return status.FromContextError(ctx.Err()).Err()
}

func (p hungPeer) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, p.Invoke(ctx, method, nil, nil)
}

// TestHungNode: a transaction is tried again when a partition's node hangs, at once where another has taken its place, and doesn't end with a deadline that isn't
// the statement's.
func TestHungNode(t *testing.T) {
	for _, moves := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			state, changed := &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{{Primary: "hung"}}}, make(chan struct{})
			s := New(Deps{
				Self: "me", Peers: hungPeer{},
				State:   func() *internalv1.ClusterState { mu.Lock(); defer mu.Unlock(); return state },
				Changed: func() <-chan struct{} { mu.Lock(); defer mu.Unlock(); return changed },
			})
			s.ctx = t.Context() // ends the relay
			begun, want := time.Now(), prepareTime
			if moves {
				want = time.Second
				time.AfterFunc(want, func() {
					mu.Lock()
					defer mu.Unlock()
					state = &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{{Primary: "next"}}}
					close(changed)
					changed = make(chan struct{})
				})
			}
			try := &attempt{srv: s, partitions: map[ids.PartitionID]ids.Epoch{}}
			err := try.prepare(t.Context(), []Write{{Log: 1, Batches: []Batch{{Batch: &millracev1.Batch{}}}}})
			if took := time.Since(begun); !fault.Retryable(err) || errors.Is(err, errMoved) != moves || took != want {
				t.Errorf("moves %v: %v after %v", moves, err, took)
			}
		})
	}
}

// flakyPeer is a node that cannot be reached until some time. It then receives relayed calls, and answers none.
type flakyPeer struct {
	hungPeer
	grpc.ClientStream
	ctx     context.Context
	until   time.Time
	reached chan *internalv1.CommitEndRequest
}

func (p flakyPeer) Conn(ids.NodeID) (grpc.ClientConnInterface, error) { return p, nil }

func (p flakyPeer) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	if p.ctx = ctx; time.Now().Before(p.until) {
		return nil, status.Error(codes.Unavailable, "connection reset")
	}
	return p, nil
}

func (p flakyPeer) SendMsg(m any) error {
	p.reached <- m.(*internalv1.CommitCalls).Calls[0].End
	return nil
}

func (p flakyPeer) RecvMsg(any) error {
	<-p.ctx.Done()
	return p.ctx.Err()
}

func TestAbortOutlastsBrokenConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer := flakyPeer{until: time.Now().Add(3 * time.Second), reached: make(chan *internalv1.CommitEndRequest, 1)}
		state := &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{{Primary: "flaky"}}}
		s := New(Deps{Self: "me", Peers: peer, State: func() *internalv1.ClusterState { return state }, Changed: func() <-chan struct{} { return nil }})
		s.ctx = t.Context()
		(&attempt{srv: s, id: 7}).abort([]Write{{Log: 1}})
		select {
		case req := <-peer.reached:
			if req.Transaction != 7 || req.Tick != 0 || len(req.Partitions) != 1 {
				t.Errorf("the partition received %v", req)
			}
		case <-time.After(abortWithin):
			t.Error("the partition still holds the transaction's keys")
		}
	})
}
