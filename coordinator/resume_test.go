package coordinator

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/ports"
)

// TestSentOnceBack: what a leader has for a follower that is off isn't given up and tried less and less often, but waits, and is sent when the follower answers a heartbeat. When
// the follower is taken out it ends.
func TestSentOnceBack(t *testing.T) {
	t.Parallel()
	port, release, err := ports.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	at := fmt.Sprint("127.0.0.1:", port)
	inner, err := raft.NewTCPTransportWithLogger("127.0.0.1:0", nil, 2, raftTimeout, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	trans := trackPipelines(inner, openGate{})
	leader := voterOf(t, "A", trans, []raft.Configuration{{Servers: []raft.Server{
		{ID: "A", Address: inner.LocalAddr()}, {ID: "B", Address: raft.ServerAddress(at), Suffrage: raft.Nonvoter},
	}}})
	poll.Until(t, "it leads", func() bool { return leader.State() == raft.Leader })
	send := func() chan error {
		sent := make(chan error, 1)
		go func() {
			sent <- trans.AppendEntries("B", raft.ServerAddress(at), &raft.AppendEntriesRequest{Term: leader.CurrentTerm(), PrevLogEntry: 1}, &raft.AppendEntriesResponse{})
		}()
		return sent
	}
	sent := send()
	select {
	case err := <-sent:
		t.Fatalf("given up: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	follower, err := raft.NewTCPTransportWithLogger(at, nil, 2, raftTimeout, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	var answers sync.WaitGroup
	end := make(chan struct{})
	answers.Go(func() {
		for {
			select {
			case rpc := <-follower.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-end:
				return
			}
		}
	})
	if err := <-sent; err != nil {
		t.Errorf("once the follower was back: %v", err)
	}
	close(end)
	answers.Wait()
	if err := follower.Close(); err != nil {
		t.Error(err)
	}
	sent = send()
	if err := leader.RemoveServer("B", 0, 0).Error(); err != nil {
		t.Fatal(err)
	}
	if err := <-sent; err == nil {
		t.Error("sent to a follower that was off when it was taken out")
	}
}
