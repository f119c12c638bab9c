package replica

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/mistakes"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

var (
	simSeed   = flag.Uint64("sim.seed", 0, "run only this schedule")
	simRounds = flag.Int("sim.rounds", 400, "schedules to run")
	simBase   = flag.Uint64("sim.base", 1, "seed of the first schedule, and of other random tests; 0: a new one")
	simTrace  = flag.Bool("sim.trace", false, "print every step")
)

// firstSeed is what -sim.base says.
func firstSeed() uint64 {
	if *simBase == 0 {
		return uint64(time.Now().UnixNano())
	}
	return *simBase
}

// TestSimulation runs the replicas of one partition on four nodes through random schedules: messages are lost, doubled,
// delayed and reordered, nodes crash and come back with what was synced, the configuration changes, nodes learn of it
// late. After every step nothing acknowledged may be lost, logs agree as far as they are committed, and closed ticks
// keep their contents. In the end everything heals, and all that was sent must be there once.
func TestSimulation(t *testing.T) {
	if *simSeed != 0 {
		runSim(t, *simSeed)
		return
	}
	runSims(t, firstSeed(), *simRounds)
}

// TestTieredSimulation is TestSimulation with an archive.
func TestTieredSimulation(t *testing.T) {
	runSims(t, tieredSeeds+firstSeed()%(tieredSeeds/2), *simRounds/2)
}

func runSims(t *testing.T, base uint64, rounds int) {
	t.Parallel()
	if testing.Short() {
		rounds = min(rounds, 5)
	}
	for i := range rounds {
		if !t.Run(fmt.Sprint("seed=", base+uint64(i)), func(t *testing.T) { runSim(t, base+uint64(i)) }) {
			t.Fatalf("run it again with -run TestSimulation -sim.seed=%d", base+uint64(i))
		}
	}
}

type sim struct {
	t      *testing.T
	rng    *rand.Rand
	now    time.Duration
	nodes  []*simNode
	states []*internalv1.ClusterState // by Raft index
	tick   ids.Tick
	net    []simMessage
	calls  []simCall

	producers  []*simProducer
	committed  map[logformat.LSN]logformat.Header
	committers map[ids.Epoch]ids.NodeID
	ledger     *simLedger
	top        logformat.LSN // of committed
	closed     ids.Tick
	acks       int
	step       int
	healing    bool
	commits    *simCommits      // nil: no transactions of this cluster's own
	gaps       *rand.Rand       // decides about sweeps of the index; nil: the cluster does not support gaps
	tiering    *simTiering      // nil: no archive
	forgets    bool             // it ends with forget, and has no retention
	forgetful  *simForgetting   // a primary's disk has forgotten something; nil: none has
	out        *strings.Builder // of a scripted run
}

type simProducer struct {
	id      uint64
	stream  ids.StreamID
	next    uint64 // sequence
	acked   map[uint64]AppendResult
	pending []uint64
	quota   int
	kafka   *simKafka // nil: one of our own
}

// newSimProducer returns the i-th producer.
func newSimProducer(i int, id uint64, quota int) *simProducer {
	p := &simProducer{id: id, stream: ids.StreamID(i%2 + 1), next: 1, acked: map[uint64]AppendResult{}, quota: quota}
	if i >= 2 {
		p.kafka = &simKafka{bodies: map[uint64][]byte{}}
	}
	return p
}

func (s *sim) fatalf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("step %d: %s", s.step, fmt.Sprintf(format, args...))
}

// violated ends the schedule: a check, by its name, found something that must not be.
func (s *sim) violated(check, format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("step %d: [%s] %s", s.step, check, fmt.Sprintf(format, args...))
}

// planted tells whether this process has a deliberate fault; see TestDeliberateFaults.
func planted(fault string) bool { return mistakes.Planted(fault) }

func (s *sim) trace(format string, args ...any) {
	if s.out != nil {
		fmt.Fprintf(s.out, format+"\n", args...)
	}
	if *simTrace {
		fmt.Printf("%d: %s\n", s.step, fmt.Sprintf(format, args...))
	}
}

func runSim(t *testing.T, seed uint64) {
	s := &sim{t: t, rng: rand.New(rand.NewPCG(seed, 7)), committed: map[logformat.LSN]logformat.Header{}, committers: map[ids.Epoch]ids.NodeID{}, ledger: newLedger(), tick: 1000}
	st := &internalv1.ClusterState{Index: 1, Replicas: 3, NextObjectId: simClaimsLog + 1}
	for i := range simClaimsLog {
		st.Streams = append(st.Streams, &internalv1.StreamDef{Stream: &streamv1.Stream{Id: uint64(i + 1)}})
	}
	st.Partitions = []*internalv1.PartitionConfig{{Epoch: 1, Primary: "a", Replicas: []string{"a", "b", "c"}, InSync: []string{"a", "b", "c"}, EpochIndex: 1}}
	if seed%4 >= 2 || seed%8 == 1 {
		s.gaps = rand.New(rand.NewPCG(seed, 8))
	}
	if seed/tieredSeeds == 1 {
		s.tiering = newSimTiering(s, seed, st)
	}
	s.states = []*internalv1.ClusterState{st}
	for _, id := range []ids.NodeID{"a", "b", "c", "d"} {
		n := &simNode{s: s, id: id, disk: simDisk{}, opt: &Options{
			HoldWait: time.Second, AckTimeout: time.Second, StartGrace: time.Second, CommitTimeout: 5 * time.Second,
			MinInSync: 1, CopyWindow: 200,
		}}
		s.nodes = append(s.nodes, n)
		n.start()
	}
	for i := range 4 {
		s.producers = append(s.producers, newSimProducer(i, uint64(i+1), 30))
	}
	s.forgets = s.chance(25) && s.tiering == nil
	if seed%4 == 1 && !s.forgets {
		s.commits = newSimCommits(s, seed)
	}
	for s.step = range 1500 {
		s.random()
		s.commits.step(20)
		s.sweepSomewhere()
		s.tiering.step()
		s.check()
	}
	if s.forgets {
		s.forget()
	}
	s.heal()
}

func (s *sim) chance(percent int) bool { return s.rng.IntN(100) < percent }

func (s *sim) pick() *simNode { return s.nodes[s.rng.IntN(len(s.nodes))] }

func (s *sim) last() *internalv1.ClusterState { return s.states[len(s.states)-1] }

func (s *sim) random() {
	s.now += time.Duration(s.rng.IntN(20)) * time.Millisecond
	n := s.pick()
	switch x := s.rng.IntN(100); {
	case x < 22:
		s.deliver(s.rng.IntN(len(s.net)+1), s.chance(5))
	case x < 38:
		n.flush(s.rng.IntN(4) + 1)
	case x < 50:
		n.send()
	case x < 56:
		n.sendAck()
	case x < 66:
		s.produce()
	case x < 71:
		s.issueTick()
	case x < 76:
		n.takeTick()
	case x < 80:
		n.learn()
	case x < 84:
		n.elapse()
	case x < 88:
		s.answer()
	case x < 93:
		n.link()
	case x < 94:
		if s.chance(40) {
			n.crash()
		}
	case x < 97:
		if !n.up {
			n.start()
		}
	case x < 98:
		s.reconfigure()
	default:
		s.trim()
	}
}

func (s *sim) node(id ids.NodeID) *simNode {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.id == id })]
}

func (s *sim) issueTick() {
	s.tick += ids.Tick(s.rng.IntN(5) + 1)
	for _, n := range s.nodes {
		n.ticks = append(n.ticks, simTick{s.tick, s.last().Index})
	}
}

// produce lets a producer send a new batch, or an unacknowledged one again, to what it takes for the primary.
func (s *sim) produce() {
	p := s.producers[s.rng.IntN(len(s.producers))]
	if len(p.pending) < logformat.RememberedResults && p.quota > 0 && s.chance(70) && (p.kafka == nil || p.kafka.prepare(s, p)) {
		p.pending = append(p.pending, p.next)
		p.next++
		p.quota--
	}
	n := s.node(ids.NodeID(s.last().Partitions[0].Primary))
	if s.chance(15) {
		n = s.pick()
	}
	if len(p.pending) == 0 || !n.up || n.r == nil {
		return
	}
	seen := ids.Tick(0)
	if s.chance(5) {
		seen = s.tick
	}
	for _, seq := range slices.Clone(p.pending) {
		q := p.request(seq)
		q.SeenTick, q.ArrivalMicros, q.Done = seen, int64(s.tick), func(res AppendResult, err error) { s.answered(n, p, seq, seen, res, err) }
		n.r.Sequencer().Append(s.now, q)
		n.drain()
	}
}

// heal lets everything get through, and waits until all that was sent is acknowledged and all members agree.
func (s *sim) heal() {
	s.healing = true
	healed, trimmed := 0, s.forgets // steps since it is healed but for retention
	for range 6000 {
		s.step++
		s.now += 10 * time.Millisecond
		s.everyone()
		if s.step%5 == 0 {
			s.issueTick()
			s.produce()
			s.commits.step(100)
		}
		s.check()
		if s.healed() {
			late := s.untrimmed()
			switch {
			case late != "" && !s.forgets:
				if healed++; healed > 50 {
					s.violated("retention", "%s keeps what the primary's retention has removed", late)
				}
			case !trimmed:
				healed, trimmed = 0, true
				s.trimAndCrash()
			default:
				s.final()
				return
			}
		}
		if s.step%500 == 0 { // a reset whose parts came out of order begins again
			for _, n := range s.nodes {
				clear(n.links)
			}
		}
	}
	for _, n := range s.nodes {
		if n.r != nil {
			s.t.Logf("%s: %v %v end %d durable %d commit %d agreed %d first %d cfg %v", n.id, n.r.member.role, n.r.log.hard.Term, n.r.log.end, n.r.log.durable, n.r.log.commit, n.r.follower.agreed, n.r.log.hard.First, n.r.member.cfg)
			for _, p := range n.r.peers.all {
				s.t.Logf("   %+v", *p)
			}
			s.t.Logf("   open %d closed %d held %d superseded %v established %v", n.r.seq.ticks.open, n.r.seq.ticks.closed, len(n.r.seq.held), n.r.peers.superseded, n.r.peers.established)
		}
	}
	s.violated("heals", "doesn't heal: %d acknowledged, %d committed, pending %v %v %v %v", s.acks, s.top, s.producers[0].pending, s.producers[1].pending, s.producers[2].pending, s.producers[3].pending)
}

// everyone lets all that is under way arrive and each node do what it has to do.
func (s *sim) everyone() {
	for len(s.net) > 0 {
		s.deliver(0, false)
	}
	for _, n := range s.nodes {
		n.start()
	}
	for _, n := range s.nodes {
		for _, o := range s.nodes {
			if o != n && !n.links[o.id] && n.r != nil {
				n.links[o.id] = true
				n.r.Peers().Connected(o.id)
				n.drain()
			}
		}
		n.flush(100)
		n.learn()
		n.takeTick()
		n.send()
		n.sendAck()
		n.elapse()
	}
	s.answer()
}

func (s *sim) healed() bool {
	for _, p := range s.producers {
		if len(p.pending) > 0 {
			return false
		}
	}
	cfg := s.last().Partitions[0]
	if len(cfg.InSync) < len(cfg.Replicas) || len(s.calls) > 0 || s.commits.pending() {
		return false
	}
	for _, id := range cfg.Replicas {
		n := s.node(ids.NodeID(id))
		if n.r == nil || n.r.log.commit < s.top || n.r.log.end > s.top || len(n.queue) > 0 || len(n.trims) > 0 {
			return false
		}
	}
	return true
}

// trimAndCrash lets retention remove something everywhere, and another member crash before that is on its disk. It comes
// back so soon that it stays in sync.
func (s *sim) trimAndCrash() {
	cfg := s.last().Partitions[0]
	s.trimOn(s.node(ids.NodeID(cfg.Primary)))
	for range 3 {
		for _, n := range s.nodes {
			n.send()
			n.elapse()
		}
		for len(s.net) > 0 {
			s.deliver(0, false)
		}
	}
	for _, id := range cfg.Replicas {
		if id != cfg.Primary {
			s.node(ids.NodeID(id)).crash()
			return
		}
	}
}

// untrimmed names a member that keeps what the primary's retention has removed.
func (s *sim) untrimmed() ids.NodeID {
	cfg := s.last().Partitions[0]
	primary := s.node(ids.NodeID(cfg.Primary)).r
	for _, id := range cfg.Replicas {
		for stream, st := range s.node(ids.NodeID(id)).r.log.streams {
			if p := primary.log.streams[stream]; p != nil && st.start < p.start {
				return ids.NodeID(id)
			}
		}
	}
	return ""
}
