package rowlocks

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// acquireTimeout bounds Acquire.
const acquireTimeout = 5 * time.Second

// Service is a node's part of the row locks. It is safe for concurrent use.
type Service struct {
	registry
	self    ids.NodeID
	applied *catalogcache.Applied
	peers   *peers.Pool
	turns   [16]chan struct{} // by table; each admits one request at a time
}

// New returns the service of a node.
func New(self ids.NodeID, applied *catalogcache.Applied, pool *peers.Pool) *Service {
	s := &Service{self: self, applied: applied, peers: pool}
	for i := range s.turns {
		s.turns[i] = make(chan struct{}, 1)
	}
	return s
}

// Register adds the service for other nodes.
func (s *Service) Register(to grpc.ServiceRegistrar) {
	internalv1.RegisterRowLocksServer(to, server{svc: s})
}

// Acquire locks the first free rows of a request for a transaction, and returns their positions. One node decides for each table. Otherwise two
// requests could each see the other's lock on a row, and both skip it.
func (s *Service) Acquire(ctx context.Context, h *Holder, req *internalv1.RowLockRequest) ([]uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, acquireTimeout)
	defer cancel()
	req.Node, req.Transaction = string(s.self), h.id
	return retry.Call(ctx, retry.Promptly, func(int) ([]uint32, bool, error) {
		c := s.applied.Snapshot()
		arbiter := c.State.Partitions[req.Table%uint64(c.OriginalPartitions())].Primary
		resp, err := peers.Call(ctx, s.peers, ids.NodeID(arbiter), req, server{svc: s}.Acquire, internalv1.NewRowLocksClient, internalv1.RowLocksClient.Acquire)
		return resp.GetRows(), fault.Retryable(err), err
	})
}

// server implements internalv1.RowLocksServer.
type server struct {
	internalv1.UnimplementedRowLocksServer
	svc *Service
}

var errNoKeys = fault.New(fault.Invalid, "a request for row locks has no keys")

func (v server) Acquire(ctx context.Context, req *internalv1.RowLockRequest) (*internalv1.RowLockResponse, error) {
	if req.KeysPerRow == 0 {
		return nil, errNoKeys
	}
	turn := v.svc.turns[req.Table%uint64(len(v.svc.turns))]
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return nil, fault.Wrap(fault.Unavailable, ctx.Err(), "timed out waiting for other requests for row locks")
	}
	busy, resp := v.probeAll(ctx, req), &internalv1.RowLockResponse{}
	grant := &internalv1.RowLockRequest{Transaction: req.Transaction, Shared: req.Shared}
	for row := range uint32(len(req.Keys)) / req.KeysPerRow {
		if !busy[row] && uint64(len(resp.Rows)) < req.Limit {
			resp.Rows, grant.Keys = append(resp.Rows, row), append(grant.Keys, req.Keys[row*req.KeysPerRow:][:req.KeysPerRow]...)
		}
	}
	_, err := peers.Call(ctx, v.svc.peers, ids.NodeID(req.Node), grant, v.Grant, internalv1.NewRowLocksClient, internalv1.RowLocksClient.Grant)
	return resp, err
}

// probeAll returns the rows that are locked on any node. A node that does not answer is assumed to have failed, and to have no locks.
func (v server) probeAll(ctx context.Context, req *internalv1.RowLockRequest) map[uint32]bool {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	busy := map[uint32]bool{}
	for _, m := range v.svc.applied.State().GetMembers() {
		if m.State == internalv1.MemberState_MEMBER_STATE_REMOVED || m.State == internalv1.MemberState_MEMBER_STATE_DEAD {
			continue
		}
		calls.Go(func() {
			resp, _ := peers.Call(ctx, v.svc.peers, ids.NodeID(m.Id), req, v.Probe, internalv1.NewRowLocksClient, internalv1.RowLocksClient.Probe)
			mu.Lock()
			defer mu.Unlock()
			for _, row := range resp.GetRows() {
				busy[row] = true
			}
		})
	}
	calls.Wait()
	return busy
}

func (v server) Probe(_ context.Context, req *internalv1.RowLockRequest) (*internalv1.RowLockResponse, error) {
	if req.KeysPerRow == 0 {
		return nil, errNoKeys
	}
	return &internalv1.RowLockResponse{Rows: v.svc.locked(req)}, nil
}

func (v server) Grant(_ context.Context, req *internalv1.RowLockRequest) (*internalv1.RowLockResponse, error) {
	v.svc.grant(req)
	return &internalv1.RowLockResponse{}, nil
}
