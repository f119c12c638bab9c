package coordinator

import (
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func startTestGossip(t *testing.T, node, process string, started int64) *gossip {
	t.Helper()
	sockets, err := ListenGossip("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	meta := &internalv1.GossipMeta{ClusterId: "c", NodeId: node, Name: node, Grpc: node + process + ":1", StartedUs: started}
	g, err := startGossip(sockets, process, meta, testLogger(node+process), strings.TrimSpace, func() {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.stop(0) })
	return g
}

// TestSuspendedPeer has a peer that was suspended while a node was started anew. It still believes in the node's old process, and tells the others,
// who have forgotten it: they go on to see the new one, also once they find out that the old one is gone.
func TestSuspendedPeer(t *testing.T) {
	suspended, first := startTestGossip(t, "s", "1", 1), startTestGossip(t, "x", "1", 1)
	join := func(a, b *gossip) {
		t.Helper()
		if n, err := a.join([]string{b.addr}); n != 1 {
			t.Fatal(err)
		}
	}
	join(suspended, first)
	first.stop(0)
	other, second := startTestGossip(t, "o", "1", 1), startTestGossip(t, "x", "2", 2)
	join(second, other)
	finds := func() string {
		m, _ := other.find("x")
		return m.GetGrpc()
	}
	eventually(t, "the others see the new process", func() bool { return finds() == "x2:1" })
	join(suspended, other)
	eventually(t, "they hear of the old one", func() bool {
		other.mu.Lock()
		defer other.mu.Unlock()
		_, ok := other.peers["x/1"]
		return ok
	})
	if got := finds(); got != "x2:1" {
		t.Errorf("the node is taken to be at %q", got)
	}
	other.NotifyLeave(&memberlist.Node{Name: "x/1"})
	if got := finds(); got != "x2:1" {
		t.Errorf("with the old process the node is gone: %q", got)
	}
}
