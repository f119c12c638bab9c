package commits

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// A relay carries the small calls of all transactions to one node on one stream, which costs less than a gRPC call for each. It never delays a call
// that a client waits for; only Groups does that. The outcome of a committed transaction may wait for the next write, whose message and round of
// replication it then shares. Relays change no step of the protocol.

const (
	// Outside groups, an outcome waits for at most twice the time that recent writes took, within these bounds.
	minOutcomeDelay = time.Millisecond
	maxOutcomeDelay = 20 * time.Millisecond
	// relayedBytes bounds a relayed write. A larger one gains nothing from sharing a round.
	relayedBytes = 8 << 10
	// maxRelayed bounds the calls that are queued for a node or await their results. Further calls are made one by one.
	maxRelayed = 128
)

// relay carries calls to one node, which may be this one. It lasts as long as its stream.
type relay struct {
	srv   *Server
	node  ids.NodeID
	calls *outbox[*internalv1.CommitCall]
	ctx   context.Context
	fail  context.CancelCauseFunc

	mu      sync.Mutex
	lastID  uint64
	waiting map[uint64]*relayedCall // by ID
	round   time.Duration           // a moving average of the time from sending a write to its result
}

type relayedCall struct {
	result chan *internalv1.CommitResult
	sent   time.Time
}

// relays holds the relay to each node.
type relays struct {
	mu sync.Mutex
	to map[ids.NodeID]*relay
}

// relayTo returns the relay to a node, or nil if calls must be made one by one.
func (s *Server) relayTo(node ids.NodeID) *relay {
	if s.ctx.Err() != nil {
		return nil
	}
	s.relays.mu.Lock()
	defer s.relays.mu.Unlock()
	if r := s.relays.to[node]; r != nil {
		return r
	}
	r := &relay{srv: s, node: node, calls: newOutbox[*internalv1.CommitCall](), waiting: map[uint64]*relayedCall{}}
	r.ctx, r.fail = context.WithCancelCause(s.ctx)
	if s.relays.to == nil {
		s.relays.to = map[ids.NodeID]*relay{}
	}
	s.relays.to[node] = r
	s.tasks.Go(func() {
		err := r.run()
		s.relays.mu.Lock()
		delete(s.relays.to, node)
		s.relays.mu.Unlock()
		r.fail(err)
	})
	return r
}

// relayed makes a call through the relay to a node. If ok is false, the call was not made.
func (s *Server) relayed(ctx context.Context, node ids.NodeID, call *internalv1.CommitCall) (res *internalv1.CommitResult, ok bool, err error) {
	r := s.relayTo(node)
	if r == nil {
		return nil, false, nil
	}
	result := r.submit(call)
	if result == nil {
		return nil, false, nil
	}
	select {
	case res = <-result:
		return res, true, nil
	case <-ctx.Done():
		err = fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "node %s did not respond to a transaction in time", node)
	case <-r.ctx.Done():
		err = fault.New(fault.Unavailable, "a transaction lost its connection to node %s: %v; retry", node, context.Cause(r.ctx))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, call.Id)
	return nil, true, err
}

// submit queues a call, and returns the channel for its result. It returns nil if the relay is full.
func (r *relay) submit(call *internalv1.CommitCall) chan *internalv1.CommitResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) >= maxRelayed || r.calls.len() >= maxRelayed {
		return nil
	}
	r.lastID++
	call.Id = r.lastID
	result := make(chan *internalv1.CommitResult, 1)
	r.waiting[call.Id] = &relayedCall{result: result, sent: time.Now()}
	r.calls.add(call, r.delayOf(call))
	return result
}

// delayOf returns how long a call may wait for the next write. The lock is held.
func (r *relay) delayOf(call *internalv1.CommitCall) time.Duration {
	if call.End.GetTick() == 0 { // a client waits for a write or an abort
		return 0
	}
	// Ticks wait for the outcome, so it waits only if a write is likely to follow: that of the next group, or of a concurrent transaction.
	delay := time.Duration(r.srv.holdOutcomes.Load())
	if r.srv.committing.Load() > 1 {
		delay = max(delay, min(max(2*r.round, minOutcomeDelay), maxOutcomeDelay))
	}
	return delay
}

// flushOutcomes sends the outcomes that wait for a write.
func (s *Server) flushOutcomes() {
	s.relays.mu.Lock()
	defer s.relays.mu.Unlock()
	for _, r := range s.relays.to {
		r.calls.flush()
	}
}

// run sends batches until the stream fails or the server stops.
func (r *relay) run() error {
	send, err := r.open()
	for err == nil {
		calls := r.calls.take(r.ctx)
		if calls == nil {
			return context.Cause(r.ctx)
		}
		if calls = r.withoutAbandoned(calls); len(calls) > 0 {
			err = send(&internalv1.CommitCalls{Calls: calls})
		}
	}
	return err
}

// open returns the function that sends a batch.
func (r *relay) open() (send func(*internalv1.CommitCalls) error, err error) {
	s := r.srv
	if r.node == s.Self {
		run := newCallRunner(s, &s.tasks, func(res *internalv1.CommitResult, _ bool) { r.resolve(res) })
		return func(m *internalv1.CommitCalls) error {
			run.start(m.Calls)
			return nil
		}, nil
	}
	conn, err := s.Peers.Conn(r.node)
	if err != nil {
		return nil, err
	}
	stream, err := internalv1.NewCommitsClient(conn).Relay(r.ctx)
	if err != nil {
		return nil, err
	}
	s.tasks.Go(func() {
		for {
			m, err := stream.Recv()
			if err != nil {
				r.fail(err)
				return
			}
			for _, res := range m.Results {
				r.resolve(res)
			}
		}
	})
	return stream.Send, nil
}

// withoutAbandoned drops the calls whose callers have given up.
func (r *relay) withoutAbandoned(calls []*internalv1.CommitCall) []*internalv1.CommitCall {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(calls, func(c *internalv1.CommitCall) bool { return r.waiting[c.Id] == nil })
}

// resolve passes a result to its caller.
func (r *relay) resolve(res *internalv1.CommitResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if call := r.waiting[res.Id]; call != nil {
		delete(r.waiting, res.Id)
		if call.result <- res; res.Write != nil {
			r.round += (min(time.Since(call.sent), maxOutcomeDelay) - r.round) / 8
		}
	}
}
