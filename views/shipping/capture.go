package shipping

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// This file is the follower's side of a comparison of replicas.

// maxCaptured bounds the snapshots that a comparison keeps until the primary has named its tick. The oldest is released first.
const maxCaptured = 16

// capture keeps a snapshot of each state that a shard reaches, because a busy shard may pass the primary's tick before the request that names
// it arrives. inPart.mu guards it.
type capture struct {
	key     Key
	part    *inPart
	changed chan struct{} // buffered
	states  []capturedState
	wanted  func(Mark) bool // nil until the primary has named its tick
	newest  Mark
}

type capturedState struct {
	mark Mark
	snap *storage.Snapshot
}

// offer reports the shard's current state.
func (c *capture) offer(store Store, m Mark) {
	if c.newest = m; m.Live() && !m.Copying && (c.wanted == nil || c.wanted(m) && len(c.states) == 0) {
		if len(c.states) == maxCaptured {
			c.keep(func(s capturedState) bool { return s.mark.Tick > c.states[0].mark.Tick })
		}
		c.states = append(c.states, capturedState{m, store.Snapshot()})
	}
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// keep releases all other snapshots.
func (c *capture) keep(needed func(capturedState) bool) {
	var kept []capturedState
	for _, s := range c.states {
		if needed(s) {
			kept = append(kept, s)
		} else {
			_ = s.snap.Close() // fails only if the store is closed, which has released it
		}
	}
	c.states = kept
}

// startCapture begins to keep snapshots of a shard for its primary. The caller must call stop.
func (in *Follower) startCapture(from ids.NodeID, k Key, epoch ids.Epoch) (*capture, error) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	part, err := in.enter(from, k, epoch)
	if err != nil {
		return nil, err
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	l, err := in.shard(k, part)
	if err != nil {
		return nil, err
	}
	c := &capture{key: k, part: part, changed: make(chan struct{}, 1)}
	c.offer(in.s.deps.Store, l.mark)
	part.captures = append(part.captures, c)
	return c, nil
}

func (c *capture) stop() {
	c.part.mu.Lock()
	defer c.part.mu.Unlock()
	c.part.captures = slices.DeleteFunc(c.part.captures, func(other *capture) bool { return other == c })
	c.keep(func(capturedState) bool { return false })
}

// await returns the state at a tick from the primary's mark up to through. The snapshot is valid until stop.
func (c *capture) await(ctx context.Context, primary Mark, through ids.Tick, wait time.Duration) (capturedState, error) {
	timeout := time.After(wait)
	for {
		c.part.mu.Lock()
		c.wanted = func(m Mark) bool { return m.Created == primary.Created && m.Tick >= primary.Tick && m.Tick <= through }
		c.keep(func(s capturedState) bool { return c.wanted(s.mark) })
		states, newest := c.states, c.newest
		c.part.mu.Unlock()
		if len(states) > 0 {
			return states[len(states)-1], nil
		}
		if newest.Tick > through && !newest.Copying {
			return capturedState{}, fault.New(fault.Stale, "it is ahead of the primary")
		}
		select {
		case <-c.changed:
		case <-ctx.Done():
			return capturedState{}, ctx.Err()
		case <-timeout:
			if newest.Copying {
				return capturedState{}, fault.New(fault.Stale, "it is receiving a copy of the state")
			}
			return capturedState{}, fault.New(fault.Stale, "it is lagging")
		}
	}
}

// Compare implements internalv1.ShippingServer.
func (x server) Compare(stream internalv1.Shipping_CompareServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := x.checkHello(first.Hello); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	defer context.AfterFunc(x.s.ctx, cancel)()
	o := first.Open
	k := Key{ids.StreamID(o.GetView()), ids.PartitionID(o.GetPartition()), uint8(o.GetStage())}
	c, err := x.s.in.startCapture(ids.NodeID(first.Hello.From), k, ids.Epoch(o.GetEpoch()))
	if err != nil {
		return err
	}
	defer c.stop()
	var state capturedState
	for resp := (&internalv1.CompareResponse{}); ; {
		if err := stream.Send(resp); err != nil {
			return err
		}
		req, err := stream.Recv()
		if err == nil && state.snap == nil {
			state, err = c.await(ctx, markOf(req.Mark), ids.Tick(req.Digest.GetTick()), time.Duration(req.WaitUs)*time.Microsecond)
		}
		if err != nil {
			return err
		}
		resp = &internalv1.CompareResponse{StateId: state.mark.stateID}
		if resp.Digest, err = x.s.deps.Digest(ctx, state.snap, k, req.Digest); err != nil {
			return err
		}
	}
}
