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
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// This file has both sides of the calls between nodes during a table's widening.

// movedPatience is how long a new partition waits for a response. A node that hangs must not hold up the copying.
const movedPatience = 10 * time.Second

// CheckWidening succeeds if all partitions of a table's log have completed the phase that def is in, and returns the highest tick in the log. Otherwise
// the error names a partition that has not. It has ReasonInUse if the obstacle is an open transaction.
func (h *Host) CheckWidening(ctx context.Context, def *internalv1.StreamDef) (ids.Tick, error) {
	w, copying := def.Widening, catalog.CopiesRows(def)
	requests := map[ids.NodeID]*internalv1.WideningCheckRequest{}
	for p := range w.To { // a fenced table's new partitions are asked too, so that it does not switch to one that is unavailable
		if copying && p < w.From {
			continue
		}
		node, err := h.primaryOf(ids.PartitionID(p))
		if err != nil {
			return 0, err
		}
		if requests[node] == nil {
			requests[node] = &internalv1.WideningCheckRequest{Log: def.Stream.Id, Attempt: w.Attempt, Copying: copying}
		}
		requests[node].Partitions = append(requests[node].Partitions, p)
	}
	var mu sync.Mutex
	var last ids.Tick
	all, ctx := errgroup.WithContext(ctx)
	for node, req := range requests {
		all.Go(func() error {
			resp, err := h.askCheck(ctx, node, req)
			mu.Lock()
			defer mu.Unlock()
			last = max(last, ids.Tick(resp.GetLastTick()))
			return err
		})
	}
	err := all.Wait()
	return last, err
}

func (h *Host) primaryOf(p ids.PartitionID) (ids.NodeID, error) {
	h.confMu.Lock()
	defer h.confMu.Unlock()
	if all := h.state.GetPartitions(); int(p) < len(all) && all[p].Primary != "" {
		return ids.NodeID(all[p].Primary), nil
	}
	return "", fault.New(fault.Unavailable, "partition %d has no primary", p)
}

func (h *Host) askCheck(ctx context.Context, node ids.NodeID, req *internalv1.WideningCheckRequest) (*internalv1.WideningCheckResponse, error) {
	if node == h.cfg.Node {
		return (&wideningService{h: h}).Check(ctx, req)
	}
	conn, err := h.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	resp, err := internalv1.NewWideningClient(conn).Check(ctx, req)
	return resp, fault.FromGRPC(err)
}

// AskMovedRecords reads moved records from the primary of the old partition.
func (h compactionHost) AskMovedRecords(ctx context.Context, parent ids.PartitionID, req *internalv1.MovedRecordsRequest, fn func(*internalv1.MovedRecordsResponse) error) error {
	node, err := h.primaryOf(parent)
	if err != nil {
		return err
	}
	if node == h.cfg.Node {
		return h.compactor.MovedRecords(ctx, req, fn)
	}
	conn, err := h.peers.Conn(node)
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

type wideningService struct {
	internalv1.UnimplementedWideningServer
	h *Host
}

// Check implements internalv1.WideningServer.
func (s *wideningService) Check(_ context.Context, req *internalv1.WideningCheckRequest) (*internalv1.WideningCheckResponse, error) {
	resp := &internalv1.WideningCheckResponse{}
	for _, p := range req.Partitions {
		hd := s.h.slot(ids.PartitionID(p))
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
	return s.h.compactor.MovedRecords(stream.Context(), req, stream.Send)
}
