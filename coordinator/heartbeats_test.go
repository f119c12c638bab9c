package coordinator

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/test/kit/poll"
)

// stalledStore is a log store whose writes wait while its lock is held.
type stalledStore struct {
	*raft.InmemStore
	stall   sync.Mutex
	writing chan struct{}
}

func (s *stalledStore) StoreLogs(logs []*raft.Log) error {
	signal(s.writing)
	s.stall.Lock()
	defer s.stall.Unlock()
	return s.InmemStore.StoreLogs(logs)
}

// While Raft's main loop appends entries, a heartbeat must not change the term. One that changes nothing must be answered nevertheless.
func TestHeartbeatsDuringAWrite(t *testing.T) {
	t.Parallel()
	transport := func() *raft.NetworkTransport {
		trans, err := raft.NewTCPTransportWithLogger("127.0.0.1:0", nil, 2, time.Minute, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { trans.CloseStreams(); trans.Close() })
		return trans
	}
	trans, leader := trackPipelines(transport(), openGate{}), transport()
	store, cfg := &stalledStore{InmemStore: raft.NewInmemStore(), writing: make(chan struct{}, 1)}, DefaultConfig()
	r, err := raft.NewRaft(raftConfig(&cfg, "follower", hclog.NewNullLogger()), newFSM(func(err error) { t.Error(err) }), store, store, raft.NewDiscardSnapshotStore(), trans)
	if err != nil {
		t.Fatal(err)
	}
	trans.member.Store(r)
	t.Cleanup(func() { _ = r.Shutdown().Error() })
	send := func(term uint64, entries ...*raft.Log) {
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte(leader.LocalAddr())}
		var resp raft.AppendEntriesResponse
		err := leader.AppendEntries("follower", trans.LocalAddr(), &raft.AppendEntriesRequest{RPCHeader: header, Term: term, Entries: entries}, &resp)
		if err != nil || !resp.Success || resp.Term != term {
			t.Errorf("term %d: %+v, %v", term, resp, err)
		}
	}

	var pending sync.WaitGroup
	store.stall.Lock()
	pending.Go(func() { send(5, &raft.Log{Index: 1, Term: 5, Type: raft.LogNoop}) })
	<-store.writing
	send(5)
	poll.Until(t, "the heartbeat waits for the main loop", func() bool { return len(trans.heartbeats) == 0 })
	pending.Go(func() { send(6) })
	poll.Until(t, "the next term has arrived", func() bool { return len(trans.heartbeats) == 1 || r.CurrentTerm() != 5 })
	if term := r.CurrentTerm(); term != 5 {
		t.Errorf("the term became %d during the write", term)
	}
	store.stall.Unlock()
	if pending.Wait(); r.CurrentTerm() != 6 {
		t.Errorf("the term is %d after the write", r.CurrentTerm())
	}
}
