package coordinator

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/test/kit/poll"
)

func createStream(name string) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
		Def: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: name}},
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
	poll.Until(t, "ticks go on", func() bool {
		tick, _ := next.LastTick()
		other, _ := others[0].ticks.seen()
		return tick > before && other > before
	})
	t.Logf("ticks after %v", time.Since(killed))
	poll.Until(t, "partitions fail over", func() bool {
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
	poll.Until(t, "the member is declared dead", func() bool { return next.member(leader).State == dead })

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
			poll.Until(t, "its partitions fail over", func() bool {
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
			poll.Until(t, "it is back", func() bool { return now.settled(nodes...) && len(hung.State().Streams) == 1 })
			for _, n := range nodes {
				n.ticks.check(t, n.name)
			}
		})
	}
}

func TestAllRestart(t *testing.T) {
	t.Parallel()
	var crashing atomic.Bool
	nodes := startThree(t, func(cfg *Config) { // a node that a busy machine is slow to start is no reason to fail over
		cfg.Detection.StartGrace, cfg.Detection.DownAfter, cfg.Detection.NoReportAfter, cfg.Detection.NoAnswerAfter = time.Minute, time.Minute, time.Minute, time.Minute
		cfg.Detection.QuickDownAfter = time.Minute
		// The nodes cannot all crash at the same instant. A refused connection would let the survivors write a failover to their Raft logs, which
		// would be committed after the restart.
		knock := cfg.Knock
		cfg.Knock = func(ctx context.Context, addr string) error {
			if err := knock(ctx, addr); !crashing.Load() {
				return err
			}
			return context.DeadlineExceeded
		}
	})
	leader, _ := leaderOf(t, nodes)
	if _, err := leader.Propose(context.Background(), createStream("s")); err != nil {
		t.Fatal(err)
	}
	epochs := map[uint32]uint64{}
	var highest ids.Tick
	crashing.Store(true)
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
	crashing.Store(false)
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

func TestFourthNodeDrainRemove(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	d := newTestNode(t, "n4", nil).start(leader)
	d.waitReady()
	four := append(nodes, d)
	poll.Until(t, "the fourth node has its share", func() bool {
		return leader.settled(four...) && catalog.ReplicaCount(leader.State(), string(d.ID())) > 0
	})

	ctx := context.Background()
	out := others[0]
	if _, err := leader.Remove(ctx, out.ID(), false); !errors.Is(err, fault.Of(fault.Conflict)) {
		t.Errorf("removing a live node: %v", err)
	}
	if err := d.Drain(ctx, out.ID()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "it is drained", func() bool { return leader.member(out).State == drained })
	if leader.member(out).Voter || voters(leader.State()) != 3 {
		t.Errorf("voters after the drain: %v", leader.State().Members)
	}
	if ok, why := out.Ready(); ok {
		t.Error("a drained node is ready")
	} else {
		t.Log(why)
	}
	if _, err := d.Remove(ctx, out.ID(), false); err != nil {
		t.Fatal(err)
	}
	var f *fault.Error
	if err := out.wait(); !errors.As(err, &f) || f.GetReason() != catalog.ReasonMemberRemoved {
		t.Errorf("the removed node's Run returned %v", err)
	}
	out.start(leader)
	if err := out.wait(); !errors.As(err, &f) || f.GetReason() != catalog.ReasonMemberRemoved {
		t.Errorf("the removed node, started again: %v", err)
	}
	poll.Until(t, "Raft forgets it", func() bool {
		return len(leader.raft.GetConfiguration().Configuration().Servers) == 3
	})
}

func TestDrainTheLeader(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	poll.Until(t, "it has started", leader.CompleteStart)
	if err := leader.Drain(context.Background(), leader.ID()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "it is drained", func() bool { return others[0].member(leader).State == drained })
	if leader.IsLeader() {
		t.Error("a drained node leads")
	}
	// A registration that is still being retried since the start would return the node to service.
	if _, err := leader.ensureRegistered(context.Background()); err != nil || others[0].member(leader).State != drained {
		t.Errorf("after another attempt to register: %v, %v", others[0].member(leader), err)
	}
	poll.Until(t, "the others hold everything", func() bool { return others[0].settled(others...) })
}

func TestForcedRemoveOfLiveNode(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	out := others[0]
	if _, err := others[1].Remove(context.Background(), out.ID(), true); err != nil {
		t.Fatal(err)
	}
	if err := out.wait(); err == nil {
		t.Error("the removed node goes on")
	}
	poll.Until(t, "the others hold everything", func() bool { return leader.settled(leader, others[1]) })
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
		poll.Until(t, "it is back", func() bool { return leader.settled(nodes...) })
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
	cmd.Version = catalog.CurrentVersion
	b, err := catalog.EncodeCommand(cmd)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
