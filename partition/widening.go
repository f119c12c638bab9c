package partition

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/compaction"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// This file has both sides of the calls between nodes during a table's widening.

// movedPatience is how long a new partition waits for a response. A node that hangs must not hold up the copying.
const movedPatience = 10 * time.Second

// WideningClient calls the primaries of a table's log, including those on this node. It has no state of its own.
type WideningClient struct {
	node    ids.NodeID
	cluster *clusterView
	peers   Peers
	local   *wideningService
}

// CheckWidening succeeds if all partitions of a table's log have completed the phase that def is in, and returns the highest tick in the log. Otherwise
// the error names a partition that has not. It has ReasonInUse if the obstacle is an open transaction.
func (wc *WideningClient) CheckWidening(ctx context.Context, def *internalv1.StreamDef) (ids.Tick, error) {
	w, copying := def.Widening, catalog.CopiesRows(def)
	requests := map[ids.NodeID]*internalv1.WideningCheckRequest{}
	layout := wc.cluster.widenedLayout(def)
	for slot := range layout.Partitions { // a fenced table's new partitions are asked too, so that it does not switch to one that is unavailable
		if copying && slot < int(w.From) {
			continue
		}
		p, _ := layout.Place(slot)
		node, err := wc.cluster.primaryOf(p)
		if err != nil {
			return 0, err
		}
		if requests[node] == nil {
			requests[node] = &internalv1.WideningCheckRequest{Log: def.Stream.Id, Attempt: w.Attempt, Copying: copying}
		}
		requests[node].Partitions = append(requests[node].Partitions, uint32(p))
	}
	var mu sync.Mutex
	var last ids.Tick
	all, ctx := errgroup.WithContext(ctx)
	for node, req := range requests {
		all.Go(func() error {
			resp, err := wc.askCheck(ctx, node, req)
			mu.Lock()
			defer mu.Unlock()
			last = max(last, ids.Tick(resp.GetLastTick()))
			return err
		})
	}
	err := all.Wait()
	return last, err
}

func (wc *WideningClient) askCheck(ctx context.Context, node ids.NodeID, req *internalv1.WideningCheckRequest) (*internalv1.WideningCheckResponse, error) {
	if node == wc.node {
		return wc.local.Check(ctx, req)
	}
	conn, err := wc.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	resp, err := internalv1.NewWideningClient(conn).Check(ctx, req)
	return resp, fault.FromGRPC(err)
}

// AskMovedRecords reads moved records from the primary of the old partition.
func (wc *WideningClient) AskMovedRecords(ctx context.Context, parent ids.PartitionID, req *internalv1.MovedRecordsRequest, fn func(*internalv1.MovedRecordsResponse) error) error {
	node, err := wc.cluster.primaryOf(parent)
	if err != nil {
		return err
	}
	if node == wc.node {
		return wc.local.compactor.MovedRecords(ctx, req, fn)
	}
	conn, err := wc.peers.Conn(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(movedPatience, cancel)
	defer silent.Stop()
	stream, err := internalv1.NewWideningClient(conn).MovedRecords(ctx, req)
	if err != nil {
		return fault.FromGRPC(err)
	}
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fault.FromGRPC(err)
		}
		silent.Stop()
		if err := fn(resp); err != nil {
			return err
		}
		silent.Reset(movedPatience)
	}
}

// wideningService answers the calls of a WideningClient.
type wideningService struct {
	internalv1.UnimplementedWideningServer
	replicas  *replicaTable
	compactor *compaction.Compactor
}

// Check implements internalv1.WideningServer.
func (s *wideningService) Check(_ context.Context, req *internalv1.WideningCheckRequest) (*internalv1.WideningCheckResponse, error) {
	resp := &internalv1.WideningCheckResponse{}
	for _, p := range req.Partitions {
		hd := s.replicas.slot(ids.PartitionID(p))
		if hd == nil {
			return nil, fault.New(fault.NotPrimary, "partition %d is not on this node", p)
		}
		hd.mu.Lock()
		last, err := hd.r.Sequencer().CheckWidening(ids.StreamID(req.Log), req.Attempt, req.Copying)
		hd.mu.Unlock()
		if err != nil {
			return nil, err
		}
		resp.LastTick = max(resp.LastTick, uint64(last))
	}
	return resp, nil
}

// MovedRecords implements internalv1.WideningServer.
func (s *wideningService) MovedRecords(req *internalv1.MovedRecordsRequest, stream internalv1.Widening_MovedRecordsServer) error {
	return s.compactor.MovedRecords(stream.Context(), req, stream.Send)
}
