package coordinator

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage"
)

func createStream(name string) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
		Def: &internalv1.StreamDef{Stream: &millracev1.Stream{Name: name}},
	}}}
}

func TestSingleNode(t *testing.T) {
	n := newTestNode(t, "n1", nil)
	began := time.Now()
	n.start().waitReady()
	t.Logf("start to ready: %v", time.Since(began))
	st := n.State()
	if len(st.Partitions) != 8 || st.ClusterId == "" || st.Members[0].Name != "n1" || !st.Members[0].Voter {
		t.Fatalf("bootstrapped state: %v", st)
	}
	res, err := n.Propose(context.Background(), createStream("s"))
	if err != nil || res.ObjectId != 1 || len(n.State().Streams) != 1 {
		t.Fatalf("create: %v, %v", res, err)
	}
	if n.State().Streams[0].CreatedTick == 0 {
		t.Error("created_tick isn't stamped")
	}
	_, err = n.Propose(context.Background(), createStream("s"))
	var f *fault.Error
	if !errors.As(err, &f) || f.Kind != fault.Exists || f.GetSQLState() != "42P07" {
		t.Errorf("second create: %v", err)
	}
	tick, _ := n.LastTick()
	cluster, id := st.ClusterId, n.ID()
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}

	began = time.Now()
	n.start().waitReady()
	t.Logf("restart to ready: %v", time.Since(began))
	if st := n.State(); st.ClusterId != cluster || n.ID() != id || len(st.Streams) != 1 || st.Members[0].Grpc != n.cfg.GRPC {
		t.Errorf("after restart: %v", st)
	}
	if again, _ := n.LastTick(); again <= tick {
		t.Errorf("tick %d after restart, %d before", again, tick)
	}
}

func TestSecondBootstrapIsRefused(t *testing.T) {
	n := newTestNode(t, "n1", nil).start()
	n.waitReady()
	cmd := &internalv1.Command{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
		ClusterId: "other", PartitionCount: 8, Replicas: 3, Member: n.self("x:1"),
	}}}
	if _, err := n.Propose(context.Background(), cmd); !errors.Is(err, fault.Of(fault.Exists)) {
		t.Errorf("by command: %v", err)
	}
	if err := n.bootstrap(newRaftLogger(n.log, n.withNames)); !errors.Is(err, fault.Of(fault.Conflict)) {
		t.Errorf("with another id: %v", err)
	}
}

func TestThreeNodes(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	ctx := context.Background()
	for i, n := range nodes {
		if _, err := n.Propose(ctx, createStream("s"+n.name)); err != nil {
			t.Fatalf("%s: %v", n.name, err)
		}
		if got := len(n.State().Streams); got <= i {
			t.Errorf("%s doesn't see what it created: %d streams", n.name, got)
		}
	}
	_, err := nodes[2].Propose(ctx, createStream("sn1"))
	var f *fault.Error
	if !errors.As(err, &f) || f.Kind != fault.Exists || f.GetSQLState() != "42P07" {
		t.Errorf("a refusal through another node: %v", err)
	}
	for _, n := range nodes {
		if err := n.ReadBarrier(ctx); err != nil || len(n.State().Streams) != 3 {
			t.Errorf("%s after a barrier: %v, %d streams", n.name, err, len(n.State().Streams))
		}
	}
	// Balanced primaries.
	held := map[string]int{}
	for _, p := range nodes[0].State().Partitions {
		held[p.Primary]++
	}
	for id, n := range held {
		if n > 3 {
			t.Errorf("%s is primary of %d of 8 partitions", id, n)
		}
	}
}

func TestLeaderKilled(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	before, _ := leader.LastTick()
	killed := time.Now()
	leader.kill()
	during := createStream("during")
	during.GetCreateStream().IfNotExists = true
	proposed := make(chan error, 1)
	go func() {
		_, err := others[1].Propose(context.Background(), during)
		proposed <- err
	}()
	next, _ := leaderOf(t, others)
	t.Logf("new leader after %v", time.Since(killed))
	eventually(t, "ticks go on", func() bool {
		tick, _ := next.LastTick()
		other, _ := others[0].ticks.seen()
		return tick > before && other > before
	})
	t.Logf("ticks after %v", time.Since(killed))
	eventually(t, "partitions fail over", func() bool {
		for _, p := range next.State().Partitions {
			if p.Primary == string(leader.ID()) {
				return false
			}
		}
		return true
	})
	t.Logf("failed over after %v", time.Since(killed))
	if err := <-proposed; err != nil {
		t.Errorf("a command that may be repeated, sent while there was no leader: %v", err)
	}
	if _, err := others[0].Propose(context.Background(), createStream("after")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the member is declared dead", func() bool { return next.member(leader).State == dead })

	leader.start()
	leader.waitReady()
	if len(leader.State().Streams) != 2 {
		t.Errorf("state after return: %v", leader.State().Streams)
	}
	for _, n := range nodes {
		n.ticks.check(t, n.name)
	}
}

// TestHungNode freezes a node's connections, all but gossip's: a process that is stopped, or a cable that is cut.
func TestHungNode(t *testing.T) {
	t.Parallel()
	for _, leads := range []bool{false, true} {
		t.Run(map[bool]string{false: "follower", true: "leader"}[leads], func(t *testing.T) {
			var longest atomic.Value
			longest.Store(ids.NodeID(""))
			nodes := startThree(t, func(c *Config) {
				c.LogEnds = func(_ context.Context, node ids.NodeID, p ids.PartitionID) (uint64, error) {
					if node == longest.Load() {
						return 10, nil
					}
					return 9, nil
				}
			})
			leader, others := leaderOf(t, nodes)
			hung, rest := others[0], []*testNode{leader, others[1]}
			if leads {
				hung, rest = leader, others
			}
			longest.Store(rest[1].ID())
			var held []uint32
			for _, p := range leader.State().Partitions {
				if p.Primary == string(hung.ID()) {
					held = append(held, p.Id)
				}
			}
			frozen := time.Now()
			hung.mux.gate.freeze()
			now := rest[0]
			eventually(t, "its partitions fail over", func() bool {
				for _, p := range held {
					if now.State().Partitions[p].Primary == string(hung.ID()) {
						return false
					}
				}
				return true
			})
			took := time.Since(frozen)
			t.Logf("%d partitions failed over after %v", len(held), took)
			if took > 9*time.Second { // some 2 s; by its missing reports alone it would be 10 s
				t.Errorf("failover took %v", took)
			}
			for _, p := range held {
				if got := now.State().Partitions[p].Primary; got != string(rest[1].ID()) {
					t.Errorf("partition %d went to %s, the longer log is at %s", p, got, rest[1].ID())
				}
			}
			if _, err := now.Propose(context.Background(), createStream("meanwhile")); err != nil {
				t.Error(err)
			}
			if ok, _ := hung.Ready(); ok {
				t.Error("the hung node believes that it can serve")
			}
			hung.mux.gate.thaw()
			eventually(t, "it is back", func() bool { return now.settled(nodes...) && len(hung.State().Streams) == 1 })
			for _, n := range nodes {
				n.ticks.check(t, n.name)
			}
		})
	}
}

func TestAllRestart(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, func(cfg *Config) { // a node that a busy machine is slow to start is no reason to fail over
		cfg.Detection.StartGrace, cfg.Detection.DownAfter, cfg.Detection.NoReportAfter, cfg.Detection.NoAnswerAfter = time.Minute, time.Minute, time.Minute, time.Minute
		// Nor is that the leader finds the others gone before its own end: it would write that to its log, which counts after the restart.
		cfg.Detection.Refusals = 1 << 20
	})
	leader, _ := leaderOf(t, nodes)
	if _, err := leader.Propose(context.Background(), createStream("s")); err != nil {
		t.Fatal(err)
	}
	epochs := map[uint32]uint64{}
	var highest ids.Tick
	for _, n := range nodes {
		n.mux.stop() // all of them at once: none may take over another's partitions
	}
	for _, n := range nodes {
		n.kill()
		tick, _ := n.ticks.seen()
		highest = max(highest, tick)
		for _, p := range n.State().Partitions { // whoever was slow to die may have changed something
			epochs[p.Id] = max(epochs[p.Id], p.Epoch)
		}
	}
	// At other ports, all of them: only gossip can tell, through the one address that is given.
	nodes[0].start()
	nodes[1].start(nodes[0])
	nodes[0].waitReady()
	nodes[2].start(nodes[0])
	for _, n := range nodes {
		n.waitReady()
		if tick, _ := n.LastTick(); tick <= highest {
			t.Errorf("%s: tick %d after %d", n.name, tick, highest)
		}
		if len(n.State().Streams) != 1 {
			t.Errorf("%s lost the stream", n.name)
		}
	}
	for _, p := range nodes[0].State().Partitions {
		if p.Epoch != epochs[p.Id] {
			t.Errorf("partition %d was failed over needlessly: epoch %d, was %d", p.Id, p.Epoch, epochs[p.Id])
		}
	}
}

func TestNameClash(t *testing.T) {
	a := newTestNode(t, "n1", nil).start()
	a.waitReady()
	b := newTestNode(t, "n1", nil).start(a)
	err := b.wait()
	var f *fault.Error
	if !errors.As(err, &f) || f.GetReason() != ReasonNameTaken {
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
	eventually(t, "it says where it has looked", func() bool {
		ok, why := alone.Ready()
		return !ok && strings.Contains(why, "no other node answers at") && strings.Contains(why, nodes[1].gossipAt) && strings.Contains(why, nodes[2].gossipAt)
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
	if !errors.As(err, &f) || f.GetReason() != ReasonNameTaken {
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
	if !errors.As(err, &f) || f.GetReason() != ReasonForeignCluster {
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
	made := &internalv1.ClusterState{Members: []*internalv1.Member{{}}, HadBuiltIn: true, Streams: []*internalv1.StreamDef{{Internal: true, Stream: &millracev1.Stream{Name: "_problems"}}},
		Views: []*internalv1.ViewDef{{Table: 1}, {Alert: &internalv1.AlertDef{BuiltIn: true}}}}
	c := &Coordinator{}
	if !c.untouched(made) {
		t.Error("what the cluster makes by itself counts")
	}
	for _, by := range []func(*internalv1.ClusterState){
		func(st *internalv1.ClusterState) { st.Members = append(st.Members, &internalv1.Member{}) },
		func(st *internalv1.ClusterState) {
			st.Streams = append(st.Streams, &internalv1.StreamDef{Stream: &millracev1.Stream{Name: "s"}})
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
	eventually(t, "the newcomer takes the places", func() bool { return leader.settled(leader, others[1], fresh) && voters(leader.State()) == 3 })
}

func TestFourthNodeDrainRemove(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	d := newTestNode(t, "n4", nil).start(leader)
	d.waitReady()
	four := append(nodes, d)
	eventually(t, "the fourth node has its share", func() bool { return leader.settled(four...) && holdings(leader.State(), string(d.ID())) > 0 })

	ctx := context.Background()
	out := others[0]
	if err := leader.Remove(ctx, out.ID(), false); !errors.Is(err, fault.Of(fault.Conflict)) {
		t.Errorf("removing a live node: %v", err)
	}
	if err := d.Drain(ctx, out.ID()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it is drained", func() bool { return leader.member(out).State == drained })
	if leader.member(out).Voter || voters(leader.State()) != 3 {
		t.Errorf("voters after the drain: %v", leader.State().Members)
	}
	if ok, why := out.Ready(); ok {
		t.Error("a drained node is ready")
	} else {
		t.Log(why)
	}
	if err := d.Remove(ctx, out.ID(), false); err != nil {
		t.Fatal(err)
	}
	var f *fault.Error
	if err := out.wait(); !errors.As(err, &f) || f.GetReason() != ReasonMemberRemoved {
		t.Errorf("the removed node's Run returned %v", err)
	}
	out.start(leader)
	if err := out.wait(); !errors.As(err, &f) || f.GetReason() != ReasonMemberRemoved {
		t.Errorf("the removed node, started again: %v", err)
	}
	eventually(t, "Raft forgets it", func() bool {
		return len(leader.raft.GetConfiguration().Configuration().Servers) == 3
	})
}

func TestDrainTheLeader(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	if err := leader.Drain(context.Background(), leader.ID()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it is drained", func() bool { return others[0].member(leader).State == drained })
	if leader.IsLeader() {
		t.Error("a drained node leads")
	}
	eventually(t, "the others hold everything", func() bool { return others[0].settled(others...) })
}

func TestForcedRemoveOfLiveNode(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	out := others[0]
	if err := others[1].Remove(context.Background(), out.ID(), true); err != nil {
		t.Fatal(err)
	}
	if err := out.wait(); err == nil {
		t.Error("the removed node goes on")
	}
	eventually(t, "the others hold everything", func() bool { return leader.settled(leader, others[1]) })
}

func TestPrepareStop(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	for _, n := range []*testNode{others[0], leader} {
		ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
		if err := n.PrepareStop(ctx); err != nil {
			t.Fatal(err)
		}
		cancel()
		for _, p := range n.State().Partitions {
			if p.Primary == string(n.ID()) {
				t.Errorf("%s is still the primary of %d", n.name, p.Id)
			}
		}
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
		if n == leader {
			break
		}
		n.start()
		n.waitReady()
		eventually(t, "it is back", func() bool { return leader.settled(nodes...) })
	}
	next, _ := leaderOf(t, []*testNode{others[0], others[1]})
	if _, err := next.Propose(context.Background(), createStream("s")); err != nil {
		t.Fatal(err)
	}
}

func TestUndecodableEntryStops(t *testing.T) {
	n := newTestNode(t, "n1", nil).start()
	n.waitReady()
	// The node stops meanwhile, and Raft then leaves futures unanswered: see answer.
	if err := n.answer(n.raft.Apply([]byte("\xff\xff"), time.Second)); err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
		t.Fatal(err)
	}
	_ = n.answer(n.raft.Apply(mustEncode(t, createStream("late")), time.Second)) // refused, or committed and not applied
	if err := n.wait(); !errors.Is(err, fault.Of(fault.Corrupted)) {
		t.Errorf("Run returned %v", err)
	}
	if len(n.State().Streams) > 0 {
		t.Error("an entry after the undecodable one was applied")
	}
}

func mustEncode(t *testing.T, cmd *internalv1.Command) []byte {
	cmd.Version = commandVersion
	b, err := encodeCommand(cmd)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestRaftRestsWithTicks: while nothing happens Raft's heartbeats go out with the ticks, and its own timers wait longer than that; both are as before as soon as
// anything is appended.
func TestRaftRestsWithTicks(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	own := func() time.Duration { // a loaded machine may change the leader
		leader, _ := leaderOf(t, nodes)
		return leader.raft.ReloadableConfig().HeartbeatTimeout
	}
	usual := nodes[0].cfg.Raft.Heartbeat
	for range 2 {
		eventually(t, "the cluster rests", func() bool { return own()/10 > nodes[0].cfg.Raft.Rest })
		for range 3 {
			at := time.Now()
			_, others := leaderOf(t, nodes)
			for _, n := range others {
				eventually(t, n.name+" hears of its leader", func() bool { return n.IsLeader() || n.raft.LastContact().After(at) })
			}
		}
		eventually(t, "heartbeats are as often as usual", func() bool {
			nodes[0].appends.Add(1)
			nodes[0].RequestTick()
			return own() == usual
		})
	}
}

// TestTicksFollowReaders: that somebody reads on any node lets ticks hurry while there are appends, for as long as it goes on.
func TestTicksFollowReaders(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	hurries := func(lively bool) func() bool {
		return func() bool {
			for _, n := range nodes {
				n.appends.Add(1)
				n.RequestTick()
				if l := n.lead.Load(); l != nil {
					l.mu.Lock()
					defer l.mu.Unlock()
					return l.oracle.work.lively == lively
				}
			}
			return false
		}
	}
	for _, n := range nodes {
		eventually(t, "nobody reads", hurries(false))
		eventually(t, "ticks hurry", func() bool {
			n.AwaitTicks()
			return hurries(true)()
		})
	}
	eventually(t, "nobody reads any more", hurries(false))
}

func TestTicksFollowAppends(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	n := others[0]
	// A loaded machine may delay any one of them.
	for try := 0; ; try++ {
		eventually(t, "ticks are at their quiet pace", func() bool {
			l := leader.lead.Load()
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.oracle.pace(time.Now()) >= leader.cfg.Ticks.Quiet
		})
		_, before := n.ticks.seen()
		began := time.Now()
		n.appends.Add(1)
		n.RequestTick()
		eventually(t, "ticks come", func() bool { _, c := n.ticks.seen(); return c >= before+3 })
		took := time.Since(began)
		t.Logf("three ticks after %v", took)
		if took < leader.cfg.Ticks.Quiet {
			return
		}
		if try == 10 {
			t.Fatalf("three ticks take %v: as slow as in quiet times", took)
		}
	}
}

// TestTicksOnDemand: while somebody subscribes, the leader hears of each tick that a node wants, however fast they come; a reader ends that for a while.
func TestTicksOnDemand(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	nodes[0].SetLoad(func() Load { return Load{Subscribed: true} })
	lastAnswer := func() (at time.Time) {
		for _, n := range nodes {
			if l := n.lead.Load(); l != nil {
				l.mu.Lock()
				at = l.oracle.answered
				l.mu.Unlock()
			}
		}
		return at
	}
	answered := func(n *testNode) bool {
		asked := time.Now()
		n.RequestTick()
		for !lastAnswer().After(asked) {
			if time.Since(asked) > time.Second {
				return false
			}
			time.Sleep(time.Millisecond) // between two looks
		}
		return true
	}
	for _, n := range nodes {
		// A change of the cluster's state lets ticks hurry for a moment, and then nobody has to ask.
		eventually(t, "ten requests in a row are answered on demand", func() bool {
			for range 10 {
				if !n.Coordinator.ticks.onDemand() || !answered(n) {
					return false
				}
			}
			return true
		})
		eventually(t, "ticks come without being asked for", func() bool {
			n.AwaitTicks()
			return !n.Coordinator.ticks.onDemand()
		})
	}
}

// TestUnseenTicks: while nobody reads ticks come slowly though there are appends. Whoever begins to read is told which one to wait for, on any node.
func TestUnseenTicks(t *testing.T) {
	t.Parallel()
	for _, n := range startThree(t, nil) {
		eventually(t, "nothing is appended, and no tick to be waited for", func() bool { return n.AwaitTicks() == 0 })
		var unseen ids.Tick
		eventually(t, "ticks take their time", func() bool {
			n.appends.Add(1)
			n.RequestTick()
			if n.Coordinator.ticks.lazily(time.Now(), time.Minute) { // not sooner: they hurry once somebody has asked
				unseen = n.AwaitTicks()
			}
			return unseen != 0
		})
		eventually(t, "the next tick comes", func() bool { last, _ := n.LastTick(); return last > unseen })
	}
}
