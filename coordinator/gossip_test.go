package coordinator

import (
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/memberlist"

	internalv1 "github.com/millrace/millrace/proto/internalv1"

	"github.com/millrace/millrace/internal/network"
	"github.com/millrace/millrace/test/kit/poll"
)

func startTestGossip(t *testing.T, node, process string, started int64) *gossip {
	t.Helper()
	return startLoggedGossip(t, node, process, started, testLogger(node+process), strings.TrimSpace)
}

// startLoggedGossip is startTestGossip where what the library logs goes through named.
func startLoggedGossip(t *testing.T, node, process string, started int64, log *slog.Logger, named func(string) string) *gossip {
	t.Helper()
	sockets, err := ListenGossip(network.System{}, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	meta := &internalv1.GossipMeta{ClusterId: "c", NodeId: node, Name: node, Grpc: node + process + ":1", StartedUs: started}
	g, err := startGossip(sockets, process, meta, log, named, func() {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.stop)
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
	first.stop()
	other, second := startTestGossip(t, "o", "1", 1), startTestGossip(t, "x", "2", 2)
	join(second, other)
	finds := func() string {
		m, _ := other.find("x")
		return m.GetGrpc()
	}
	poll.Until(t, "the others see the new process", func() bool { return finds() == "x2:1" })
	join(suspended, other)
	poll.Until(t, "they hear of the old one", func() bool {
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

// TestGoodbye: the peers of a node that leaves are told, and don't have to find out.
func TestGoodbye(t *testing.T) {
	var foundOut atomic.Bool
	all := slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{Level: slog.LevelDebug}))
	goes := startTestGossip(t, "g", "1", 1)
	stays := startLoggedGossip(t, "s", "1", 1, all, func(line string) string {
		if strings.Contains(line, "Marking g/1 as failed") {
			foundOut.Store(true)
		}
		return line
	})
	if n, err := goes.join([]string{stays.addr}); n != 1 {
		t.Fatal(err)
	}
	knows := func() bool { _, there := stays.find("g"); return there }
	poll.Until(t, "they know each other", knows)
	goes.leave()
	goes.stop()
	poll.Until(t, "it is gone", func() bool { return !knows() })
	if foundOut.Load() {
		t.Error("it was found dead")
	}
}
