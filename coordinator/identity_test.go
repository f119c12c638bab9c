package coordinator

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

func TestNameClash(t *testing.T) {
	a := newTestNode(t, "n1", nil).start()
	a.waitReady()
	b := newTestNode(t, "n1", nil).start(a)
	err := b.wait()
	var f *fault.Error
	if !errors.As(err, &f) || f.GetReason() != catalog.ReasonNameTaken {
		t.Fatalf("Run returned %v", err)
	}
	if len(a.State().Members) != 1 {
		t.Errorf("members: %v", a.State().Members)
	}
}

// TestNobodyInSight: a node that comes up alone, as where all have moved to other addresses, says whom it looks for.
func TestNobodyInSight(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	for _, n := range nodes {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}
	alone := nodes[0].start()
	poll.Until(t, "it says where it has looked", func() bool {
		ok, why := alone.Ready()
		return !ok && strings.Contains(why, "no other node is reachable at") && strings.Contains(why, nodes[1].gossipAt) && strings.Contains(why, nodes[2].gossipAt)
	})
}

// TestRegisteredByALeader: a node that was removed while it was off may have itself for a member in its own snapshot. So that counts only while it hears a leader, which never calls who
// was removed; else it asks, and is told.
func TestRegisteredByALeader(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, "n1", nil).start()
	n.waitReady()
	if !n.registered() {
		t.Error("a member that hears its leader isn't registered")
	}
	off := &Coordinator{cfg: n.cfg, id: n.id, fsm: n.fsm, up: make(chan struct{})}
	off.gossip.Store(n.gossip.Load())
	if off.registered() {
		t.Error("without a leader its own state is enough")
	}
}

// TestNameOfAnother: a node that is started under the name of another one, which is off, ends with the reason. The other one stays a member, and both go on once they have their own names.
func TestNameOfAnother(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	a, b := others[0], others[1]
	name := a.name
	for _, n := range others {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}
	a.name = b.name
	err := a.start(leader).wait()
	var f *fault.Error
	if !errors.As(err, &f) || f.GetReason() != catalog.ReasonNameTaken {
		t.Fatalf("Run returned %v", err)
	}
	if m := leader.member(b); m.State == removed {
		t.Fatalf("the other one has lost its place: %v", m)
	}
	a.name = name
	a.start(leader)
	b.start(leader)
	a.waitReady()
	b.waitReady()
}

func TestForeignCluster(t *testing.T) {
	a, b := newTestNode(t, "a", nil).start(), newTestNode(t, "b", nil).start()
	a.waitReady()
	b.waitReady()
	if err := b.stop(); err != nil {
		t.Fatal(err)
	}
	b.start(a)
	err := b.wait()
	var f *fault.Error
	if !errors.As(err, &f) || f.GetReason() != catalog.ReasonForeignCluster {
		t.Fatalf("Run returned %v", err)
	}
	t.Log(err)
	if ok, why := a.Ready(); !ok {
		t.Errorf("the other cluster suffered: %s", why)
	}
}

// TestCopiedFolder: a node on a copy of another's folder ends with the reason, and the other one goes on, whether the copy knows where that is or not.
func TestCopiedFolder(t *testing.T) {
	t.Parallel()
	for _, knows := range []bool{true, false} {
		t.Run(fmt.Sprintf("knows=%v", knows), func(t *testing.T) {
			t.Parallel()
			nodes := startThree(t, nil)
			_, others := leaderOf(t, nodes)
			n := others[0]
			if err := n.stop(); err != nil {
				t.Fatal(err)
			}
			twin := newTestNode(t, n.name, nil)
			twin.dir = filepath.Join(t.TempDir(), "log")
			if ok, err := vfs.Clone(n.fs, twin.fs, n.dir, twin.dir); err != nil || !ok {
				t.Fatal(ok, err)
			}
			if n.start(); knows { // at the address that the copy has
				o := storage.DefaultOptions()
				o.FS, o.ReserveBytes = twin.fs, 0
				store, err := storage.OpenLog(twin.dir, o)
				if err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(logMeta{store}.set(map[string][]byte{addressKey: []byte(n.cfg.GRPC)}), store.Close()); err != nil {
					t.Fatal(err)
				}
			}
			n.waitReady()
			err := twin.start().wait()
			var f *fault.Error
			if !errors.As(err, &f) || f.GetReason() != ReasonTwin {
				t.Fatalf("Run returned %v", err)
			}
			n.waitReady() // some looked for it at the other's address
		})
	}
}

// TestLostFirstFolder: the cluster's first node is started again as it was the first time, without anybody to join, and its data folder is gone. The cluster that it
// makes gives way to the one that looks for it, and the other nodes, which were told to join it, don't mind.
func TestLostFirstFolder(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	lost, other := others[0], others[1]
	lost.kill()
	fresh := newTestNode(t, lost.name, nil)
	fresh.instead = lost
	fresh.start()
	err := fresh.wait()
	var f *fault.Error
	if !errors.As(err, &f) || f.GetReason() != ReasonGivesWay {
		t.Fatalf("Run returned %v", err)
	}
	if at, ok := fresh.GivesWay(); !ok || at != leader.gossipAt && at != other.gossipAt {
		t.Errorf("it is to join %q, %v", at, ok)
	}

	stranger := newTestNode(t, "stranger", nil).start()
	stranger.waitReady()
	if err := other.stop(); err != nil {
		t.Fatal(err)
	}
	other.start(stranger)
	other.waitReady()
}

func TestUntouched(t *testing.T) {
	made := &internalv1.ClusterState{Members: []*internalv1.Member{{}}, HadBuiltIn: true, Streams: []*internalv1.StreamDef{{Internal: true, Stream: &streamv1.Stream{Name: "_problems"}}},
		Views: []*internalv1.ViewDef{{Table: 1}, {Alert: &internalv1.AlertDef{BuiltIn: true}}}}
	c := &Coordinator{}
	if !c.untouched(made) {
		t.Error("what the cluster makes by itself counts")
	}
	for _, by := range []func(*internalv1.ClusterState){
		func(st *internalv1.ClusterState) { st.Members = append(st.Members, &internalv1.Member{}) },
		func(st *internalv1.ClusterState) {
			st.Streams = append(st.Streams, &internalv1.StreamDef{Stream: &streamv1.Stream{Name: "s"}})
		},
		func(st *internalv1.ClusterState) { st.Views = append(st.Views, &internalv1.ViewDef{}) },
		func(st *internalv1.ClusterState) { st.Access = &internalv1.Access{} },
		func(st *internalv1.ClusterState) { st.Secrets = append(st.Secrets, &internalv1.SecretDef{}) },
	} {
		st := proto.Clone(made).(*internalv1.ClusterState)
		if by(st); c.untouched(st) {
			t.Errorf("%v is taken for a cluster in which nobody has made anything", st)
		}
	}
}

func TestReplacedFolder(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	lost := others[0]
	lost.kill()
	fresh := newTestNode(t, lost.name, nil).start(leader)
	fresh.waitReady()
	if m := leader.member(lost); m.State != removed {
		t.Errorf("the old identity is %v", m)
	}
	poll.Until(t, "the newcomer takes the places", func() bool { return leader.settled(leader, others[1], fresh) && voters(leader.State()) == 3 })
}
