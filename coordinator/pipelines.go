package coordinator

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/ids"
)

// raftTransport is hashicorp/raft's network transport with pipelines that end although nobody takes their answers. A pipeline's sender
// waits for whoever does; when that one has ended first, as it does once it hears of a newer term or that a follower
// couldn't store an entry, the sender would wait for good: the follower gets no entry any more from this leader, and Raft never stops.
// It also lets whoever is a voter ask for votes (votes.go), and sends entries as soon as a follower is back (resume.go).
type raftTransport struct {
	*raft.NetworkTransport
	member atomic.Pointer[raft.Raft] // set once it has started
	gate   raftGate
	ended  chan struct{}
	end    sync.Once

	heartbeats chan raft.RPC // that have passed the gate, and wait for Raft's main loop; at most one

	// Set before Raft starts, or nil: the leader's heartbeat has come; a member has answered this node's.
	heard    func()
	answered func(ids.NodeID)

	mu       sync.Mutex
	closed   bool
	open     map[*pipeline]struct{}
	contacts map[raft.ServerID]chan struct{} // closed at the next sign of a follower, see resume.go

	// See confirm.go.
	accepted       map[raft.ServerID]acceptance
	nextAcceptance chan struct{} // nil if nobody waits
}

func trackPipelines(t *raft.NetworkTransport, gate raftGate) *raftTransport {
	return &raftTransport{NetworkTransport: t, gate: gate, ended: make(chan struct{}), heartbeats: make(chan raft.RPC, 1),
		open: map[*pipeline]struct{}{}, contacts: map[raft.ServerID]chan struct{}{}, accepted: map[raft.ServerID]acceptance{}}
}

// pipeline takes itself out of its transport's list when it is closed.
type pipeline struct {
	raft.AppendPipeline
	t *raftTransport
}

// AppendEntriesPipeline implements raft.Transport.
func (t *raftTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{inner, t}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		_ = inner.Close()
		return nil, raft.ErrPipelineShutdown
	}
	t.open[p] = struct{}{}
	return p, nil
}

// answerPatience is how long a pipeline's sender waits for answers to be taken. Raft goes on with single calls then, and a new
// pipeline: so nothing is lost where the follower was only slow.
const answerPatience = 2 * time.Second

// AppendEntries implements raft.AppendPipeline.
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	timer := time.AfterFunc(answerPatience, func() { _ = p.Close() })
	defer timer.Stop()
	return p.AppendPipeline.AppendEntries(stamped(p.t, req, false), resp)
}

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.t.mu.Lock()
	delete(p.t.open, p)
	p.t.mu.Unlock()
	return p.AppendPipeline.Close()
}

// closePipelines ends all pipelines, and those that come later at once, and lets go who waits for a follower.
func (t *raftTransport) closePipelines() {
	t.end.Do(func() { close(t.ended) })
	t.mu.Lock()
	t.closed = true
	open := make([]*pipeline, 0, len(t.open))
	for p := range t.open {
		open = append(open, p)
	}
	t.mu.Unlock()
	for _, p := range open {
		_ = p.Close()
	}
}
