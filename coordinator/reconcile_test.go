package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// moveRun moves partitions without nodes: plans are applied by the applier, and what primaries would answer is made up.
type moveRun struct {
	t     *testing.T
	rnd   *rand.Rand
	st    *internalv1.ClusterState
	index uint64
	p     planner
	o     *observations
	steps int
}

func startMoves(t *testing.T, partitions, replicas int, rnd *rand.Rand) *moveRun {
	r := &moveRun{t: t, rnd: rnd, st: catalog.EmptyState(), p: newPlanner(DefaultConfig().Moves, ring.AssignGrown), o: &observations{
		now: time.Unix(1000, 0), members: map[string]memberHealth{}, reports: map[string]*internalv1.NodeReport{},
	}}
	r.do(&internalv1.Command{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
		ClusterId: "c", PartitionCount: uint32(partitions), Replicas: uint32(replicas), Member: &internalv1.Member{Id: "a", Name: "a", Grpc: "a:1"},
	}}})
	return r
}

// set gives a member a state.
func (r *moveRun) set(id string, state healthState) { r.o.members[id] = memberHealth{state: state} }

// withHealth returns observations in which the members with the given one-letter IDs have some health.
func withHealth(members string, h memberHealth) *observations {
	o := &observations{members: map[string]memberHealth{}}
	for _, id := range members {
		o.members[string(id)] = h
	}
	return o
}

func (r *moveRun) do(cmd *internalv1.Command) *internalv1.CommandResult {
	r.t.Helper()
	r.index++
	next, res, err := catalog.Apply(r.st, r.index, cmd)
	if err != nil {
		r.t.Fatalf("step %d: %v", r.steps, err)
	}
	r.check(r.st, next)
	r.st = next
	return res
}

func (r *moveRun) join(id string) { r.joinZone(id, "") }

func (r *moveRun) joinZone(id, zone string) {
	r.do(&internalv1.Command{Op: &internalv1.Command_RegisterMember{RegisterMember: &internalv1.RegisterMember{Member: &internalv1.Member{Id: id, Name: id, Grpc: id + ":1", Zone: zone}}}})
	r.do(setMemberState(id, alive))
}

// check holds at every step: enough replicas stay in sync, and throttles are kept.
func (r *moveRun) check(old, st *internalv1.ClusterState) {
	r.t.Helper()
	learners, added := map[string]int{}, map[string]bool{}
	handovers := map[string]int{}
	for i, p := range st.Partitions {
		if i < len(old.Partitions) && len(p.InSync) < len(old.Partitions[i].InSync) && !slices.ContainsFunc(old.Partitions[i].InSync, r.o.down) {
			if least := catalog.MinInSync(st.Replicas, len(p.Replicas)); len(p.InSync) < least {
				r.t.Fatalf("step %d: %s", r.steps, showPartition(p))
			}
		}
		if present := slices.DeleteFunc(slices.Clone(p.Replicas), r.o.absent); len(present) > int(st.Replicas)+1 {
			r.t.Fatalf("step %d: too many replicas: %s", r.steps, showPartition(p))
		}
		for _, id := range p.Replicas {
			if !slices.Contains(p.InSync, id) && r.o.serves(id) {
				learners[id]++
			}
			if i < len(old.Partitions) && !slices.Contains(old.Partitions[i].Replicas, id) {
				added[id] = true
			}
		}
		if p.HandoverTo != "" {
			handovers[p.Primary]++
			handovers[p.HandoverTo]++
		}
	}
	for id, n := range learners {
		if added[id] && n > r.p.limit(id) {
			r.t.Fatalf("step %d: %s copies %d partitions at once", r.steps, id, n)
		}
	}
	for id, n := range handovers {
		if n > r.p.cfg.Handovers {
			r.t.Fatalf("step %d: %s has %d handovers at once", r.steps, id, n)
		}
	}
}

// step plans once, and lets some primaries answer.
func (r *moveRun) step() {
	r.steps++
	r.o.now = r.o.now.Add(100 * time.Millisecond)
	changes := r.p.plan(r.st, r.o)
	if len(changes) > 0 {
		r.do(setPartition(changes...))
	}
	for _, p := range r.st.Partitions {
		if r.o.down(p.Primary) {
			continue
		}
		if r.rnd.IntN(3) == 0 {
			continue // it may answer the next time
		}
		want := catalog.ClonePartition(p)
		if p.HandoverTo != "" {
			want.Primary, want.HandoverTo = p.HandoverTo, ""
		} else if i := slices.IndexFunc(p.Replicas, func(id string) bool { return !slices.Contains(p.InSync, id) && r.o.serves(id) }); i >= 0 {
			want.InSync = append(want.InSync, p.Replicas[i])
		} else {
			continue
		}
		r.do(setPartition(&internalv1.PartitionChange{Config: want, ExpectedEpoch: p.Epoch}))
	}
}

// rest runs until nothing moves, and checks that all is where the ring wants it.
func (r *moveRun) rest() {
	r.t.Helper()
	quiet := 0
	for n := 0; quiet < 20; n++ {
		if n > 5000 {
			r.t.Fatalf("no rest after %d steps:\n%s", n, showState(r.st))
		}
		before := r.st
		r.step()
		if quiet++; r.st != before {
			quiet = 0
		}
	}
	want := r.p.want(r.st, r.o)
	for i, p := range r.st.Partitions {
		serving := slices.DeleteFunc(slices.Clone(want[i]), func(id string) bool { return !r.o.serves(id) })
		if len(serving) < len(want[i]) {
			continue // it waits for the member
		}
		if away := keptWhileAbsent(r.st, p, want[i], r.o); !sameSet(p.Replicas, append(away, want[i]...)) || !sameSet(p.InSync, want[i]) || p.Primary != want[i][0] || p.HandoverTo != "" {
			r.t.Fatalf("wanted %v: %s", want[i], showPartition(p))
		}
	}
}

func newRand(t *testing.T) *rand.Rand {
	seed := firstSeed()
	t.Logf("again with -sim.base=%d", seed)
	return rand.New(rand.NewPCG(seed, 1))
}

func TestMovesConverge(t *testing.T) {
	for _, c := range []struct{ partitions, replicas, nodes int }{{8, 3, 3}, {32, 3, 5}, {16, 1, 3}, {32, 2, 4}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			r := startMoves(t, c.partitions, c.replicas, newRand(t))
			for i := 1; i < c.nodes; i++ {
				r.join(string(rune('a' + i)))
				if r.rnd.IntN(2) == 0 {
					r.step()
				}
			}
			r.rest()
			// One drains away.
			r.do(setMemberState("b", draining))
			r.rest()
			if n := catalog.ReplicaCount(r.st, "b"); n != 0 {
				t.Errorf("the drained node holds %d partitions", n)
			}
			// It comes back, another stops for a while and returns.
			r.do(setMemberState("b", alive))
			r.rest()
			r.set("a", stateStopping)
			r.rest()
			for _, p := range r.st.Partitions {
				if p.Primary == "a" && len(p.InSync) > 1 {
					t.Errorf("the node that stops is still primary: %s", showPartition(p))
				}
			}
			r.set("a", stateUp)
			r.rest()
		})
	}
}

// New partitions start where the ring wants them, so nothing moves after a growth. Those that had to avoid a node move to it when it returns.
func TestGrowthMovesNothing(t *testing.T) {
	r := startMoves(t, 4, 3, newRand(t))
	for _, id := range []string{"b", "c", "d", "e"} {
		r.join(id)
	}
	r.rest()
	grow := func(partitions uint32) {
		r.do(&internalv1.Command{Op: &internalv1.Command_GrowCluster{GrowCluster: r.p.growth(r.st, r.o, partitions)}})
	}
	grow(24)
	if changes := r.p.plan(r.st, r.o); len(changes) > 0 {
		t.Errorf("partitions move after the growth: %v", changes)
	}
	r.set("e", stateStopping)
	r.rest()
	grow(48)
	r.set("e", stateUp)
	r.rest()
}

// TestStopKeepsViews: a node that stops hands its partitions to a replica that has the views' state, if there is one.
func TestStopKeepsViews(t *testing.T) {
	r := startMoves(t, 16, 3, newRand(t))
	r.join("b")
	r.join("c")
	r.rest()
	r.o.progress = map[progressKey]*internalv1.ReplicaProgress{}
	for _, p := range r.st.Partitions {
		r.o.progress[progressKey{p.Id, "b"}] = &internalv1.ReplicaProgress{ViewsBehind: true}
	}
	r.set("a", stateStopping)
	before := r.st
	r.rest()
	for i, p := range r.st.Partitions {
		if before.Partitions[i].Primary == "a" && p.Primary != "c" {
			t.Errorf("b lacks the views' state, and c has it: %s", showPartition(p))
		}
	}
}

// dies has a member's primaries fail over, and the others take it out of their in-sync sets.
func (r *moveRun) dies(id string) {
	r.set(id, stateDown)
	for _, p := range r.st.Partitions {
		want := catalog.ClonePartition(p)
		want.InSync = without(want.InSync, id)
		if want.Primary == id {
			want.Primary = want.InSync[0]
		}
		if len(want.InSync) < len(p.InSync) {
			r.do(setPartition(&internalv1.PartitionChange{Config: want, ExpectedEpoch: p.Epoch, Failover: true}))
		}
	}
}

// TestAwayForLong: what a node held stays its own while no other node can take it, or hasn't copied it yet, so that it has to copy only what it missed.
func TestAwayForLong(t *testing.T) {
	for _, nodes := range []string{"bc", "bcd", "bcde"} {
		r := startMoves(t, 16, 3, newRand(t))
		for _, id := range nodes {
			r.join(string(id))
		}
		r.rest()
		held := func() (out []uint32) {
			for _, p := range r.st.Partitions {
				if slices.Contains(p.Replicas, "c") {
					out = append(out, p.Id)
				}
			}
			return out
		}
		before := held()
		r.dies("c")
		r.set("c", stateGone)
		if len(nodes) > 2 {
			r.steps++
			r.do(setPartition(r.p.plan(r.st, r.o)...)) // the others begin to copy
		} else if r.rest(); len(r.p.moves(r.st, r.o)) != 0 {
			t.Errorf("with nobody to take its place there are moves: %v", r.p.moves(r.st, r.o))
		}
		if now := held(); !slices.Equal(now, before) {
			t.Fatalf("of %s and a, c held partitions %v, and %v once it was away", nodes, before, now)
		}
		r.do(setMemberState("c", dead))
		r.do(&internalv1.Command{Op: &internalv1.Command_RegisterMember{RegisterMember: &internalv1.RegisterMember{Member: &internalv1.Member{Id: "c", Name: "c", Grpc: "c:2"}}}})
		if len(nodes) == 2 { // nobody takes its place before its first report comes
			r.step()
			r.step()
		}
		r.set("c", stateUp)
		for n := range 50 {
			if n == 3 { // until then it is joining
				r.do(setMemberState("c", alive))
			}
			r.step()
			if now := held(); !slices.Equal(now, before) {
				t.Fatalf("of %s and a, c held partitions %v, and %v after its return", nodes, before, now)
			}
		}
		r.rest()
		// Without it for good the cluster isn't held up: whoever is removed has nothing.
		r.dies("c")
		r.set("c", stateGone)
		r.rest()
		r.do(&internalv1.Command{Op: &internalv1.Command_RemoveMember{RemoveMember: &internalv1.RemoveMember{Id: "c", Force: true}}})
		r.rest()
		if n := catalog.ReplicaCount(r.st, "c"); n != 0 {
			t.Errorf("of %s and a, c holds %d partitions after it was removed", nodes, n)
		}
	}
}

func TestMovesAroundADeadNode(t *testing.T) {
	r := startMoves(t, 16, 3, newRand(t))
	for _, id := range []string{"b", "c", "d"} {
		r.join(id)
	}
	r.rest()
	r.dies("c")
	before := showState(r.st)
	for range 20 {
		r.step()
	}
	for _, p := range r.st.Partitions {
		if len(p.Replicas) > 3 {
			t.Fatalf("a replica was made again at once: %s\nbefore:\n%s", showPartition(p), before)
		}
	}
	r.set("c", stateGone)
	r.rest()
	if n := catalog.ReplicaCount(r.st, "c"); n != 0 {
		t.Errorf("the node that is gone holds %d partitions", n)
	}
}

// TestMovesAroundAFullDisk: others lead the partitions of a node without room, as long as they have some, and it gets them back.
func TestMovesAroundAFullDisk(t *testing.T) {
	r := startMoves(t, 16, 3, newRand(t))
	for _, id := range []string{"b", "c"} {
		r.join(id)
	}
	r.rest()
	leads := func(id string) (n int) {
		for _, p := range r.st.Partitions {
			if p.Primary == id {
				n++
			}
		}
		return n
	}
	if leads("b") == 0 {
		t.Fatal("b leads nothing to begin with")
	}
	settle := func() {
		for range 200 {
			r.step()
		}
		before := r.st
		for range 50 {
			r.step()
		}
		if r.st != before {
			t.Fatalf("it doesn't come to rest:\n%s", showState(r.st))
		}
	}
	r.o.members["b"] = memberHealth{reason: reasonDiskFull}
	settle()
	if n := leads("b"); n != 0 {
		t.Errorf("b has no room, and leads %d partitions", n)
	}
	r.o.members["a"], r.o.members["c"] = r.o.members["b"], r.o.members["b"]
	settle()
	clear(r.o.members)
	r.rest()
	if leads("b") == 0 {
		t.Error("b has room again, and leads nothing")
	}
}

func TestCopiesThrottle(t *testing.T) {
	r := startMoves(t, 64, 2, newRand(t))
	r.p.cfg.QuickCopies = 8
	r.join("b")
	learners := func() (n int) {
		for _, p := range r.st.Partitions {
			if slices.Contains(p.Replicas, "b") && !slices.Contains(p.InSync, "b") {
				n++
			}
		}
		return n
	}
	// round adds learners, then all of them are done after d.
	round := func(d time.Duration) int {
		for range 3 {
			if ch := r.p.plan(r.st, r.o); len(ch) > 0 {
				r.do(setPartition(ch...))
			}
		}
		n := learners()
		r.o.now = r.o.now.Add(d)
		r.p.plan(r.st, r.o)
		for _, p := range r.st.Partitions {
			if !slices.Contains(p.InSync, "b") && slices.Contains(p.Replicas, "b") {
				want := catalog.ClonePartition(p)
				want.InSync = append(want.InSync, "b")
				r.do(setPartition(&internalv1.PartitionChange{Config: want, ExpectedEpoch: p.Epoch}))
			}
		}
		return n
	}
	var got []int
	for _, d := range []time.Duration{300, 300, 300, 300, 300, 5000, 5000, 300, 300} {
		got = append(got, round(d*time.Millisecond))
	}
	if want := []int{1, 2, 8, 8, 8, 8, 1, 1, 2}; !slices.Equal(got, want) {
		t.Errorf("copies at once in each round: %v, want %v", got, want)
	}
}

// TestHandoverAwaitsViews: a replica gets the views' state before it becomes the primary.
func TestHandoverAwaitsViews(t *testing.T) {
	r := startMoves(t, 1, 2, newRand(t))
	r.join("b")
	r.rest()
	p := r.st.Partitions[0]
	want := slices.Clone(p.Replicas)
	if want[0] == p.Primary {
		slices.Reverse(want)
	}
	plan := func() []*internalv1.PartitionChange {
		r.p.assigned = [][]string{want}
		return r.p.plan(r.st, r.o)
	}
	needs := &internalv1.ReplicaNeeds{Index: r.st.Index, Lagging: []*internalv1.LaggingReplica{{Partition: p.Id, Node: want[0]}}}
	r.o.needs = map[string]*internalv1.ReplicaNeeds{p.Primary: needs}
	if ch := plan(); len(ch) != 0 {
		t.Fatalf("the handover doesn't wait: %v", ch)
	}
	needs.Lagging = nil
	if ch := plan(); len(ch) != 1 || ch[0].Config.HandoverTo != want[0] {
		t.Fatalf("the handover doesn't come: %v", ch)
	}
}

func TestHandoverCalledOff(t *testing.T) {
	r := startMoves(t, 1, 2, newRand(t))
	r.join("b")
	r.rest()
	p := r.st.Partitions[0]
	other := without(p.Replicas, p.Primary)[0]
	want := catalog.ClonePartition(p)
	want.HandoverTo = other
	r.do(setPartition(&internalv1.PartitionChange{Config: want, ExpectedEpoch: p.Epoch}))
	if ch := r.p.plan(r.st, r.o); len(ch) != 0 {
		t.Fatalf("a handover under way is disturbed: %v", ch)
	}
	r.o.now = r.o.now.Add(DefaultConfig().Moves.HandoverLimit + time.Second)
	if ch := r.p.plan(r.st, r.o); len(ch) != 1 || ch[0].Config.HandoverTo != "" {
		t.Errorf("a handover that takes too long goes on: %v", ch)
	}
	r.p.handovers = map[uint32]time.Time{}
	r.set(other, stateDown)
	if ch := r.p.plan(r.st, r.o); len(ch) != 1 || ch[0].Config.HandoverTo != "" {
		t.Errorf("a handover to a dead node goes on: %v", ch)
	}
}

func TestMovesShown(t *testing.T) {
	cfg := &internalv1.PartitionConfig{Id: 3, Primary: "a", Replicas: []string{"a", "b", "x"}, InSync: []string{"a", "x"}}
	o := &observations{progress: map[progressKey]*internalv1.ReplicaProgress{{3, "b"}: {DoneBytes: 5, TotalBytes: 9}}}
	got := fmt.Sprint(partitionMoves(cfg, []string{"b", "c", "a"}, o))
	if len(partitionMoves(cfg, []string{"b", "c", "a"}, o)) != 2 {
		t.Fatal(got)
	}
	ms := partitionMoves(cfg, []string{"b", "c", "a"}, o)
	if ms[0].From != "x" || ms[0].To != "b" || ms[0].Phase != "copy" || ms[0].DoneBytes != 5 || ms[1].To != "c" || ms[1].Phase != "queued" {
		t.Error(got)
	}
	cfg = &internalv1.PartitionConfig{Primary: "x", Replicas: []string{"a", "x"}, InSync: []string{"a", "x"}, HandoverTo: "a"}
	ms = partitionMoves(cfg, []string{"a"}, o)
	if len(ms) != 2 || ms[0].Phase != "handover" || ms[1].Phase != "remove" || ms[1].From != "x" {
		t.Error(ms)
	}
}

func TestVoters(t *testing.T) {
	r := startMoves(t, 1, 1, newRand(t))
	for _, id := range []string{"b", "c", "d", "e", "f"} {
		r.join(id)
	}
	servers := []raft.Server{{ID: "a", Suffrage: raft.Voter}}
	lag := map[string]bool{}
	self := "a"
	// settle carries out the changes until there are none.
	settle := func() (did []string) {
		for range 50 {
			ch, ok := nextServerChange(r.st, servers, self, r.o, func(id string) bool { return !lag[id] })
			if !ok {
				return did
			}
			did = append(did, fmt.Sprintf("%d:%s", ch.kind, ch.id))
			i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == ch.id })
			switch ch.kind {
			case addServer:
				servers = append(servers, raft.Server{ID: raft.ServerID(ch.id), Suffrage: raft.Nonvoter})
			case promote:
				servers[i].Suffrage = raft.Voter
			case demote:
				servers[i].Suffrage = raft.Nonvoter
			case removeServer:
				servers = slices.Delete(servers, i, i+1)
			case transferAway:
				self = string(servers[slices.IndexFunc(servers, func(s raft.Server) bool {
					_, m := catalog.FindMember(r.st, string(s.ID))
					return s.Suffrage == raft.Voter && m.State == alive
				})].ID)
			}
		}
		t.Fatalf("no end: %v", did)
		return nil
	}
	count := func() (voters string) {
		for _, s := range servers {
			if s.Suffrage == raft.Voter {
				voters += string(s.ID)
			}
		}
		return voters
	}
	want := func(what string, ok func(string) bool) {
		t.Helper()
		did := settle()
		if v := count(); !ok(v) {
			t.Fatalf("%s: voters %q, %d servers, after %v", what, v, len(servers), did)
		}
	}
	lag["b"], lag["c"], lag["d"], lag["e"], lag["f"] = true, true, true, true, true
	want("all lag", func(v string) bool { return v == "a" && len(servers) == 6 })
	clear(lag)
	want("six members", func(v string) bool { return len(v) == 5 && v[0] == 'a' })
	voter := count()[1:2]
	r.set(voter, stateDown)
	want("a voter is down", func(v string) bool { return len(v) == 5 })
	r.set(voter, stateGone)
	want("it is gone for long: another takes its vote", func(v string) bool { return len(v) == 5 && !slices.Contains([]byte(v), voter[0]) })
	r.do(&internalv1.Command{Op: &internalv1.Command_RemoveMember{RemoveMember: &internalv1.RemoveMember{Id: voter, Force: true}}})
	want("it is removed", func(v string) bool { return len(v) == 5 && len(servers) == 5 })
	r.do(setMemberState(self, draining))
	want("the leader drains, four are left: three voters", func(v string) bool {
		return len(v) == 3 && v[0] != 'a' && self != "a"
	})
}

// TestLastVotesStay drains the one of three voters on which the majority depends while another is down: it keeps its vote until that is back, or has been gone for long.
func TestLastVotesStay(t *testing.T) {
	for _, back := range []bool{true, false} {
		r := startMoves(t, 1, 3, newRand(t))
		r.join("b")
		r.join("c")
		servers := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}} // voters
		next := func() string {
			ch, ok := nextServerChange(r.st, servers, "a", r.o, func(string) bool { return true })
			if !ok {
				return ""
			}
			return fmt.Sprint(ch.kind, ch.id)
		}
		r.set("b", stateDown)
		r.do(setMemberState("c", draining))
		if got := next(); got != "" {
			t.Fatalf("while b is down: %s", got)
		}
		want := fmt.Sprint(demote, "c")
		if back {
			r.set("b", stateUp)
		} else {
			r.set("b", stateGone)
			want = fmt.Sprint(demote, "b")
		}
		if got := next(); got != want {
			t.Fatalf("b is back: %v; %s, want %s", back, got, want)
		}
		if back {
			continue
		}
		servers[1].Suffrage = raft.Nonvoter
		if got := next(); got != fmt.Sprint(demote, "c") {
			t.Fatalf("b has lost its vote: %s", got)
		}
	}
}

// A new leader does not know yet that a voter is down. If it demoted the draining one, it would lose its quorum.
func TestNewLeaderKeepsTheDrainingVote(t *testing.T) {
	r := startMoves(t, 1, 3, newRand(t))
	r.join("b")
	r.join("c")
	r.do(setMemberState("c", draining))
	servers := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}} // voters
	for _, unheard := range []bool{true, false} {
		if r.set("b", stateUp); unheard {
			r.set("b", stateUnheard)
		}
		if ch, ok := nextServerChange(r.st, servers, "a", r.o, func(string) bool { return true }); ok == unheard || ok && ch != (serverChange{demote, "c"}) {
			t.Errorf("b has not reported: %v; the change is %v, %v", unheard, ch, ok)
		}
	}
}

// TestDrainedStandsIn drains one of three voters. It is without a vote until it is drained, and then has it for as long as no other member can take it.
func TestDrainedStandsIn(t *testing.T) {
	r := startMoves(t, 1, 3, newRand(t))
	r.join("b")
	r.join("c")
	servers := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}} // voters
	lags := map[string]bool{}
	next := func(what string, want ...string) {
		t.Helper()
		for _, want := range append(want, "") {
			got, ch := "", serverChange{}
			if next, ok := nextServerChange(r.st, servers, "a", r.o, func(id string) bool { return !lags[id] }); ok {
				ch, got = next, fmt.Sprint(next.kind, next.id)
			}
			if got != want {
				t.Fatalf("%s: %q, want %q", what, got, want)
			}
			i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == ch.id })
			switch {
			case want == "":
			case ch.kind == addServer:
				servers = append(servers, raft.Server{ID: raft.ServerID(ch.id), Suffrage: raft.Nonvoter})
			case ch.kind == removeServer:
				servers = slices.Delete(servers, i, i+1)
			default:
				servers[i].Suffrage = map[serverChangeKind]raft.ServerSuffrage{promote: raft.Voter, demote: raft.Nonvoter}[ch.kind]
			}
		}
	}
	did := func(kind serverChangeKind, id string) string { return fmt.Sprint(kind, id) }
	r.do(setMemberState("c", draining))
	next("it drains", did(demote, "c"))
	r.do(setMemberState("c", drained))
	next("it is drained", did(promote, "c"))
	r.set("c", stateDown)
	next("it was stopped")
	r.set("c", stateGone)
	next("it has been off for long", did(demote, "c"))
	clear(r.o.members)
	next("it is back", did(promote, "c"))
	lags["d"] = true
	r.join("d")
	next("another is there, and has to catch up", did(addServer, "d"))
	clear(lags)
	next("it has caught up", did(promote, "d"), did(demote, "c"))

	lags["e"] = true
	r.join("e")
	r.do(&internalv1.Command{Op: &internalv1.Command_RemoveMember{RemoveMember: &internalv1.RemoveMember{Id: "c"}}})
	r.do(setMemberState("b", draining))
	next("of four one is removed, and one drains while the newest has to catch up", did(addServer, "e"), did(removeServer, "c"))
	clear(lags)
	next("that has caught up", did(promote, "e"), did(demote, "b"))
}

// TestWithoutDown: who is down leaves the in-sync set, unless too few would be left.
func TestWithoutDown(t *testing.T) {
	st := &internalv1.ClusterState{Replicas: 3}
	p := &internalv1.PartitionConfig{Primary: "a", Replicas: []string{"a", "b", "c"}, InSync: []string{"a", "b", "c"}, HandoverTo: "c"}
	for _, c := range []struct {
		down string
		want []string // nil: it stays as it is
	}{{"", nil}, {"c", []string{"a", "b"}}, {"b", []string{"a", "c"}}, {"bc", nil}} {
		o := withHealth(c.down, memberHealth{state: stateDown})
		next := withoutDown(st, p, o)
		switch {
		case next == nil && c.want == nil:
		case next == nil || !slices.Equal(next.InSync, c.want):
			t.Errorf("down %q: %v, want %v", c.down, next, c.want)
		case next.HandoverTo != "" && o.down(next.HandoverTo):
			t.Errorf("down %q: handed over to %q", c.down, next.HandoverTo)
		}
	}
}

// TestAppendsRefused: a note tells of partitions that take no appends, and not of those that only get another replica.
func TestAppendsRefused(t *testing.T) {
	st := &internalv1.ClusterState{Replicas: 3, Partitions: []*internalv1.PartitionConfig{
		{Id: 0, Primary: "a", Replicas: []string{"a", "b"}, InSync: []string{"a"}},
		{Id: 1, Primary: "b", Replicas: []string{"a", "b"}, InSync: []string{"a", "b"}},
	}}
	for _, m := range "abc" {
		st.Members = append(st.Members, &internalv1.Member{Id: string(m), Name: string(m), State: alive})
	}
	for _, c := range []struct {
		what string
		o    observations
		want string
	}{
		{"all is well", observations{}, ""},
		{"a primary is down", *withHealth("b", memberHealth{state: stateDown}), "1 of 2 partitions reject appends"},
		{"a primary says so", observations{reports: map[string]*internalv1.NodeReport{"a": {Refusing: []uint32{0}}}}, "1 of 2 partitions reject appends"},
		{"a former primary says so", observations{reports: map[string]*internalv1.NodeReport{"b": {Refusing: []uint32{0}}}}, ""},
	} {
		if got := strings.Join(notices(st, &c.o), "; "); got != c.want && (c.want == "" || !strings.HasPrefix(got, c.want)) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
	st.Members[2].State = dead
	if got := strings.Join(notices(st, &observations{}), "; "); !strings.HasPrefix(got, "only 2 of 3 replicas are available without c") {
		t.Errorf("with a node that is dead: %q", got)
	}
}

// TestStateShown: a handover that waits for the views' state says how far that is, and so does a note, with the time left.
func TestStateShown(t *testing.T) {
	p := &internalv1.PartitionConfig{Primary: "a", Replicas: []string{"b", "a"}, InSync: []string{"b", "a"}}
	now := time.Unix(1000, 0)
	o := &observations{now: now, progress: map[progressKey]*internalv1.ReplicaProgress{
		{0, "b"}: {Node: "b", ViewsBehind: true, StateDoneBytes: 30 << 20, StateTotalBytes: 90 << 20},
		{0, "c"}: {Node: "c", ViewsBehind: true, StateTotalBytes: 90 << 20}, // it held the partition before
	}}
	st := &internalv1.ClusterState{Version: catalog.CurrentVersion, Partitions: []*internalv1.PartitionConfig{p}}
	moves := partitionMoves(p, []string{"b", "a"}, o)
	if len(moves) != 1 || moves[0].Phase != "state" || moves[0].DoneBytes != 30<<20 || moves[0].TotalBytes != 90<<20 {
		t.Errorf("moves %v", moves)
	}
	l := &leadership{rates: copyRates{}}
	for i := range uint64(3) {
		l.rates.note([]*internalv1.ReplicaProgress{{Node: "b", StateDoneBytes: 10 << 20 * (i + 1)}}, now.Add(time.Duration(i-2)*time.Second))
	}
	if got, want := l.stateNotice(st, o), "1 replicas are still receiving view state, 30 of 90 MiB copied, about 7s left; "+
		"a replica that takes over earlier fetches or recomputes the missing state"; got != want {
		t.Errorf("note %q\nwant %q", got, want)
	}
	o.members = map[string]memberHealth{"b": {state: stateDown}}
	if got := l.stateNotice(st, o); got != "" {
		t.Errorf("note %q while the replica is down", got)
	}
	o.progress, o.members = nil, nil
	if got := l.stateNotice(st, o); got != "" {
		t.Errorf("note %q of nothing", got)
	}
}

func showPartition(p *internalv1.PartitionConfig) string {
	s := fmt.Sprintf("partition %d epoch=%d@%d primary=%s replicas=%v in-sync=%v", p.Id, p.Epoch, p.EpochIndex, p.Primary, p.Replicas, p.InSync)
	if p.HandoverTo != "" {
		s += " handover=" + p.HandoverTo
	}
	if p.ForcedEpoch != 0 {
		s += fmt.Sprint(" forced=", p.ForcedEpoch)
	}
	return s
}

func showState(st *internalv1.ClusterState) string {
	var b strings.Builder
	for _, m := range st.Members {
		fmt.Fprintf(&b, "member %s %s\n", m.Id, catalog.StateName(m.State))
	}
	for _, p := range st.Partitions {
		fmt.Fprintln(&b, showPartition(p))
	}
	return b.String()
}

func sameSet(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
