package coordinator

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// pretendRelease makes a node advertise another cluster version, and waits until the observer has seen it.
func pretendRelease(t *testing.T, n, observer *testNode, format uint32) {
	t.Helper()
	g := n.gossip.Load()
	g.mu.Lock()
	g.self.Format, g.self.Build = format, ""
	g.mu.Unlock()
	poll.Until(t, "the advertised version has spread", func() bool {
		g.update()
		peer, ok := observer.findPeer(n.ID())
		return ok && peer.Format == format
	})
}

func TestUpgradedClusterRejectsPreviousRelease(t *testing.T) {
	t.Parallel()
	leader := newTestNode(t, "n1", nil).start()
	leader.waitReady()
	if !catalog.Upgraded(leader.State()) {
		t.Fatalf("a new cluster has version %d", leader.State().Version)
	}
	other := newTestNode(t, "n2", nil).start(leader)
	other.waitReady()
	pretendRelease(t, other, leader, catalog.PreviousVersion)
	member := &internalv1.Member{Id: string(other.ID()), Name: "n2"}
	if err := leader.lead.Load().checkJoiner(member); fault.ReasonOf(err) != version.ReasonNewerFormat {
		t.Errorf("the previous release joins an upgraded cluster: %v", err)
	}
}

func TestClusterVersion(t *testing.T) {
	t.Parallel()
	previous := func(cfg *Config) { cfg.Version = catalog.PreviousVersion }
	leader := newTestNode(t, "n1", previous).start()
	leader.waitReady()
	other := newTestNode(t, "n2", previous).start(leader)
	other.waitReady()
	member := &internalv1.Member{Id: string(other.ID()), Name: "n2"}
	pretendRelease(t, other, leader, catalog.PreviousVersion)
	pretendRelease(t, leader, other, catalog.CurrentVersion)

	if _, err := leader.Propose(t.Context(), createStream("s")); err != nil || catalog.Upgraded(leader.State()) {
		t.Fatalf("an old feature in a mixed cluster: %v, version %d", err, leader.State().Version)
	}
	view := &internalv1.ViewDef{Name: "v", Plan: []byte(`{"version": 15, "stages": [{"ops": [{"kind": "future_join"}]}]}`)}
	future := &internalv1.Command{Op: &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Def: view}}}
	_, err := leader.Propose(t.Context(), future)
	if fault.ReasonOf(err) != catalog.ReasonOlderNode || !strings.Contains(err.Error(), `"future_join"`) || !strings.Contains(err.Error(), `"n2" runs an older version of Millrace (0.5.0)`) {
		t.Errorf("a new feature in a mixed cluster: %v", err)
	}

	pretendRelease(t, other, leader, 0)
	if err := leader.lead.Load().checkJoiner(member); err == nil || !strings.Contains(err.Error(), "runs Millrace 0.1.0") || !strings.Contains(err.Error(), "upgrade all nodes to 0.5.0 first") {
		t.Errorf("a node that is two releases behind joins: %v", err)
	}

	pretendRelease(t, other, leader, catalog.CurrentVersion)
	poll.Until(t, "the leader has raised the version", func() bool { return catalog.Upgraded(leader.State()) })
	if err := leader.checkFeatures(future); err != nil {
		t.Errorf("a new feature after the upgrade: %v", err)
	}
	for _, n := range []*testNode{leader, other} {
		poll.Until(t, n.name+" has a snapshot of the upgraded state", func() bool {
			snap, err := (&snapshotStore{n.meta}).load()
			if err != nil || snap == nil {
				return false
			}
			st, err := catalog.DecodeState(snap.State)
			return err == nil && catalog.Upgraded(st)
		})
	}
}

// A leader of the previous release has not finished its own upgrade, so it never gives a new node a state that its components can use.
func TestNodeStopsInUnmigratedCluster(t *testing.T) {
	t.Parallel()
	leader := newTestNode(t, "n1", func(cfg *Config) { cfg.Version = catalog.PreviousVersion - 1 }).start()
	leader.waitReady()
	pretendRelease(t, leader, leader, catalog.PreviousVersion)
	other := newTestNode(t, "n2", nil).start(leader)
	if err := other.wait(); fault.ReasonOf(err) != catalog.ReasonOlderNode || !strings.Contains(err.Error(), "has not finished its upgrade to 0.5.0") {
		t.Errorf("the node has ended with %v", err)
	}
}

func TestNewerSnapshotIsRejected(t *testing.T) {
	b, err := proto.Marshal(&internalv1.RaftSnapshot{Version: snapshotVersion + 1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := decodeSnapshot(b); fault.ReasonOf(err) != version.ReasonNewerFormat {
		t.Error(err)
	}
}
