package coordinator

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/mistakes"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

var (
	simSeed   = flag.Uint64("sim.seed", 0, "run only this schedule of TestSimulation")
	simRounds = flag.Int("sim.rounds", 200, "schedules of TestSimulation")
	simBase   = flag.Uint64("sim.base", 1, "seed of the first schedule, and of other random tests; 0: a new one")
)

// firstSeed is what -sim.base says.
func firstSeed() uint64 {
	if *simBase == 0 {
		return uint64(time.Now().UnixNano())
	}
	return *simBase
}

// TestSimulation runs the applier on two nodes, one behind the other and restored from snapshots now and then, over a log of
// random commands, sensible ones and others, and the oracles of leaders that follow each other on clocks that step: a
// deposed one goes on for a while, what it proposed may be committed or not. After every step the checks of sim_check_test.go
// hold. A schedule is a function of its seed.
func TestSimulation(t *testing.T) {
	if *simSeed != 0 {
		runSim(t, *simSeed)
		return
	}
	base := firstSeed()
	rounds := *simRounds
	if testing.Short() { // for the race detector, which has little to find in one goroutine
		rounds = min(rounds, 5)
	}
	for i := range rounds {
		if !t.Run(fmt.Sprint("seed=", base+uint64(i)), func(t *testing.T) { runSim(t, base+uint64(i)) }) {
			t.Fatalf("run it again with -run TestSimulation -sim.seed=%d", base+uint64(i))
		}
	}
}

const simSteps = 250

// simulation is one schedule.
type simulation struct {
	t    *testing.T
	rng  *rand.Rand
	step int
	now  time.Time
	wall int64 // microseconds

	log     []*internalv1.Command // committed; entry i has index i+firstIndex
	first   *fsm                  // has applied all of it
	second  *fsm                  // the first so many
	applied int
	fatal   bool

	leaders []*simLeader // the last one leads
	issued  map[ids.Tick]int
	durable ids.Tick // the highest ceiling in the log
	objects map[uint64]bool
}

const firstIndex = 2

// simLeader is a leader's oracle, and what it has proposed and hasn't heard of yet.
type simLeader struct {
	o       *oracle
	term    int
	last    ids.Tick
	floor   ids.Tick // what was durable when it began: its predecessors may have issued up to there
	limit   ids.Tick // of a deposed one: what was durable when its successor began
	pending []*internalv1.Command
}

func runSim(t *testing.T, seed uint64) {
	s := &simulation{
		t: t, rng: rand.New(rand.NewPCG(seed, 11)), now: time.Unix(1000, 0), wall: testWall,
		issued: map[ids.Tick]int{}, objects: map[uint64]bool{},
	}
	s.first = newFSM(func(error) { s.fatal = true })
	s.second = newFSM(func(error) {})
	s.lead()
	s.commit(&internalv1.Command{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
		ClusterId: "c", PartitionCount: 4, Replicas: 3, Member: simMember("m0", "n0"),
	}}})
	for s.step = 1; s.step <= simSteps; s.step++ {
		s.pass()
		switch k := s.rng.IntN(20); {
		case k < 5:
			s.tick()
		case k < 8:
			s.reserve()
		case k == 8:
			s.lead()
		case k == 9 && len(s.log) > 0: // doubled
			s.commit(s.log[s.rng.IntN(len(s.log))])
		case k == 10:
			s.follow()
		case k == 11:
			s.growOrWiden()
		default:
			s.commit(s.command())
		}
	}
	s.follow()
	s.undecodable()
}

// violated ends the schedule: a check, by its name, found something that must not be.
func (s *simulation) violated(check, format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("step %d: [%s] %s", s.step, check, fmt.Sprintf(format, args...))
}

// pass lets time pass; the wall clock steps now and then.
func (s *simulation) pass() {
	d := time.Duration(s.rng.IntN(100_000)) * time.Microsecond
	s.now = s.now.Add(d)
	s.wall += d.Microseconds()
	if s.rng.IntN(15) == 0 {
		s.wall += s.rng.Int64N(10_000_000) - 5_000_000
	}
}

func (s *simulation) leader() *simLeader { return s.leaders[len(s.leaders)-1] }

// lead makes a new leader. What the former one proposed is in the log, or not, before the new one looks at the state.
func (s *simulation) lead() {
	if len(s.leaders) > 0 {
		old := s.leader()
		for _, cmd := range old.pending {
			if s.rng.IntN(2) == 0 {
				s.commit(cmd)
			}
		}
		old.pending, old.limit = nil, s.durable
	}
	st := s.first.state.Load()
	if mistakes.Planted("a leader that hasn't applied everything") {
		st = s.second.state.Load()
	}
	s.leaders = append(s.leaders, &simLeader{o: newOracle(DefaultConfig().Ticks, ids.Tick(st.TickCeiling), s.now), term: len(s.leaders) + 1, floor: s.durable})
}

// tick has a leader issue one: mostly the one that leads, or one that doesn't know yet that it was deposed.
func (s *simulation) tick() {
	l := s.leader()
	if n := len(s.leaders); n > 1 && s.rng.IntN(4) == 0 {
		l = s.leaders[n-2]
	}
	for range 1 + s.rng.IntN(4) {
		t, ok := l.o.issue(s.now, uint64(s.wall))
		if !ok {
			return
		}
		limit := l.limit
		if l == s.leader() {
			limit = s.durable
		}
		if t <= l.last || t <= l.floor {
			s.violated("tick-order", "leader %d issued %d after %d; those before it may have issued up to %d", l.term, t, l.last, l.floor)
		}
		if other, twice := s.issued[t]; twice {
			s.violated("tick-twice", "leaders %d and %d issued %d", other, l.term, t)
		}
		if t > limit {
			s.violated("ceiling", "leader %d issued %d; no ceiling above %d is durable for it", l.term, t, limit)
		}
		l.last, s.issued[t] = t, l.term
		s.now = s.now.Add(time.Millisecond)
		s.wall += 1000
	}
}

// reserve has the leader propose a ceiling: it is committed and the leader hears of it, or it waits.
func (s *simulation) reserve() {
	l := s.leader()
	c, ok := l.o.reserve(uint64(s.wall))
	if !ok {
		return
	}
	cmd := &internalv1.Command{Op: &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: uint64(c)}}}
	if mistakes.Planted("a ceiling taken for durable when it is proposed") {
		l.o.reserved(c)
	}
	if s.rng.IntN(3) == 0 {
		l.pending = append(l.pending, cmd)
		return
	}
	if s.commit(cmd) == nil {
		l.o.reserved(c)
	}
}

// commit appends a command to the log and applies it on the first node.
func (s *simulation) commit(cmd *internalv1.Command) error {
	cmd = proto.CloneOf(cmd)
	cmd.Version = catalog.CurrentVersion
	if cmd.Tick == 0 {
		cmd.Tick = uint64(s.leader().last)
	}
	index := uint64(len(s.log) + firstIndex)
	s.log = append(s.log, cmd)
	before := s.first.state.Load()
	copied := proto.CloneOf(before)
	got := s.applyTo(s.first, len(s.log)-1)
	after := s.first.state.Load()
	if !proto.Equal(before, copied) {
		s.violated("pure", "%v changed the published state", cmd)
	}
	again, _, _ := catalog.Apply(before, index, cmd)
	if !proto.Equal(again, after) {
		s.violated("pure", "%v, applied twice to one state, gave two", cmd)
	}
	if got.err != nil && after != before {
		s.violated("refused", "%v was refused (%v), and the state is another", cmd, got.err)
	}
	s.judge(copied, after, cmd, index)
	s.durable = max(s.durable, ids.Tick(after.TickCeiling))
	return got.err
}

func (s *simulation) applyTo(f *fsm, i int) applied {
	s.t.Helper()
	b, err := proto.Marshal(s.log[i])
	if err != nil {
		s.t.Fatal(err)
	}
	return f.Apply(&raft.Log{Index: uint64(i + firstIndex), Data: b}).(applied)
}

// follow lets the second node catch up: by the log, or by a snapshot and the rest of the log.
func (s *simulation) follow() {
	to := len(s.log)
	if s.rng.IntN(3) == 0 {
		b, err := catalog.EncodeState(s.second.state.Load())
		if err != nil {
			s.t.Fatal(err)
		}
		st, err := catalog.DecodeState(b)
		if err != nil {
			s.violated("snapshot", "what was written can't be read: %v", err)
		}
		s.second = newFSM(func(error) {})
		s.second.publish(st)
	}
	for ; s.applied < to; s.applied++ {
		s.applyTo(s.second, s.applied)
	}
	if a, b := s.first.state.Load(), s.second.state.Load(); !proto.Equal(a, b) {
		s.violated("states-agree", "after %d entries one node has\n%v\nand the other\n%v", to, a, b)
	}
}

// undecodable is the end: an entry of a later version comes, and nothing may be applied any more.
func (s *simulation) undecodable() {
	before := s.first.state.Load()
	s.log = append(s.log, &internalv1.Command{Version: catalog.CurrentVersion + 1, Op: &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: 1}}},
		&internalv1.Command{Version: catalog.CurrentVersion, Op: &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: uint64(s.durable) + 1}}})
	for i := len(s.log) - 2; i < len(s.log); i++ {
		s.applyTo(s.first, i)
	}
	if !s.fatal || s.first.state.Load() != before {
		s.violated("stops", "an entry of an unknown version was skipped (the node stops: %v)", s.fatal)
	}
}

func simMember(id, name string) *internalv1.Member {
	return &internalv1.Member{Id: id, Name: name, Grpc: id + ":1", Weight: 1}
}

func (s *simulation) some(list []string, most int) (out []string) {
	for _, i := range s.rng.Perm(len(list)) {
		if len(out) < most {
			out = append(out, list[i])
		}
	}
	return out
}

// command is a random one, about what there is more often than not.
func (s *simulation) command() *internalv1.Command {
	st := s.first.state.Load()
	var members []string
	for _, m := range st.Members {
		if m.State != removed || s.rng.IntN(8) == 0 {
			members = append(members, m.Id)
		}
	}
	anyone := members[s.rng.IntN(len(members))]
	cmd := &internalv1.Command{}
	switch k := s.rng.IntN(16); {
	case k == 0 && s.rng.IntN(4) == 0:
		cmd.Op = &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{ClusterId: "other", PartitionCount: 2, Replicas: 1, Member: simMember("x", "x")}}
	case k < 3:
		id, name := fmt.Sprint("m", s.rng.IntN(12)), fmt.Sprint("n", s.rng.IntN(6))
		cmd.Op = &internalv1.Command_RegisterMember{RegisterMember: &internalv1.RegisterMember{Member: simMember(id, name)}}
	case k < 5:
		to := []internalv1.MemberState{joining, alive, alive, dead, draining, drained}[s.rng.IntN(6)]
		cmd.Op = &internalv1.Command_SetMemberState{SetMemberState: &internalv1.SetMemberState{Id: anyone, State: to}}
	case k < 6:
		cmd.Op = &internalv1.Command_RemoveMember{RemoveMember: &internalv1.RemoveMember{Id: anyone, Force: s.rng.IntN(3) == 0}}
	case k < 12:
		cmd.Op = &internalv1.Command_SetPartition{SetPartition: &internalv1.SetPartition{Changes: s.changes(st, members)}}
	default:
		s.catalogCommand(st, cmd)
	}
	return cmd
}

// changes are of one partition or two.
func (s *simulation) changes(st *internalv1.ClusterState, members []string) (out []*internalv1.PartitionChange) {
	for _, p := range s.rng.Perm(len(st.Partitions))[:1+s.rng.IntN(2)] {
		cur := st.Partitions[p]
		want := catalog.ClonePartition(cur)
		ch := &internalv1.PartitionChange{Config: want, ExpectedEpoch: cur.Epoch, Failover: s.rng.IntN(5) == 0}
		switch s.rng.IntN(7) {
		case 0: // a learner
			want.Replicas = append(want.Replicas, members[s.rng.IntN(len(members))])
		case 1: // in sync
			want.InSync = append(want.InSync, want.Replicas[s.rng.IntN(len(want.Replicas))])
		case 2:
			want.HandoverTo = want.InSync[s.rng.IntN(len(want.InSync))]
		case 3:
			want.Primary = want.Replicas[s.rng.IntN(len(want.Replicas))]
			if cur.HandoverTo != "" && s.rng.IntN(2) == 0 {
				want.Primary = cur.HandoverTo
			}
			want.HandoverTo = ""
		case 4: // out of sync
			want.InSync = without(want.InSync, want.InSync[s.rng.IntN(len(want.InSync))])
		case 5:
			gone := want.Replicas[s.rng.IntN(len(want.Replicas))]
			want.Replicas, want.InSync = without(want.Replicas, gone), without(want.InSync, gone)
		default: // anything
			want.Replicas = s.some(members, 1+s.rng.IntN(4))
			want.InSync = s.some(want.Replicas, 1+s.rng.IntN(3))
			want.Primary, want.HandoverTo = want.InSync[s.rng.IntN(len(want.InSync))], ""
		}
		if s.rng.IntN(6) == 0 {
			ch.ExpectedEpoch = max(1, cur.Epoch-uint64(s.rng.IntN(3)))
		}
		out = append(out, ch)
	}
	return out
}

// alertCommand is about an alert, who is notified of it, or a silence.
func (s *simulation) alertCommand(name string, objs []uint64, cmd *internalv1.Command) {
	receivers := []string{"r0", "r1", "r2"}
	one := receivers[s.rng.IntN(len(receivers))]
	cmd.TimeUs = uint64(s.step) * 10
	switch s.rng.IntN(8) {
	case 0, 1:
		cmd.Op = &internalv1.Command_CreateReceiver{CreateReceiver: &internalv1.CreateReceiver{
			Def: &internalv1.ReceiverDef{Name: one, Options: map[string]string{"a": "b", "c": "d"}}, Replace: s.rng.IntN(2) == 0}}
	case 2:
		cmd.Op = &internalv1.Command_DropReceiver{DropReceiver: &internalv1.DropReceiver{Name: one, Cascade: s.rng.IntN(2) == 0}}
	case 3:
		cmd.Op = &internalv1.Command_CreateSilence{CreateSilence: &internalv1.CreateSilence{Def: &internalv1.SilenceDef{Alert: name}, ForUs: 1 + s.rng.Int64N(2000)}}
	case 4:
		cmd.Op = &internalv1.Command_AlterAlert{AlterAlert: &internalv1.AlterAlert{Name: name, SetNotify: true, Notify: s.some(receivers, 2)}}
	default:
		v := &internalv1.ViewDef{Name: name, Plan: []byte{'a' + byte(s.rng.IntN(2))}, Alert: &internalv1.AlertDef{Notify: s.some(receivers, 1), BuiltIn: s.rng.IntN(4) == 0}}
		if len(objs) > 0 {
			v.DependsOn = []uint64{objs[s.rng.IntN(len(objs))]}
		}
		cmd.Op = &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Def: v, Replace: s.rng.IntN(2) == 0}}
	}
}

// topicCommand is about what Kafka's clients need.
func (s *simulation) topicCommand(name string, st *internalv1.ClusterState, cmd *internalv1.Command) {
	n := uint32(s.rng.IntN(14))
	switch s.rng.IntN(9) {
	case 8:
		cmd.Op = &internalv1.Command_SetKafkaEntities{SetKafkaEntities: &internalv1.SetKafkaEntities{Entities: []*internalv1.KafkaEntity{
			{Key: fmt.Sprint("q", n), Value: []byte{1}}, {Key: fmt.Sprint("q", s.rng.IntN(14))},
		}}}
	case 0:
		cmd.Op = &internalv1.Command_RegisterBroker{RegisterBroker: &internalv1.RegisterBroker{Id: fmt.Sprint("m", s.rng.IntN(12)), Kafka: fmt.Sprint("k:", n)}}
	case 1:
		cmd.Op = &internalv1.Command_TakeProducerIds{TakeProducerIds: &internalv1.TakeProducerIds{Count: n}}
	case 2, 3, 4:
		cmd.Op = &internalv1.Command_AlterTopic{AlterTopic: &internalv1.AlterTopic{Name: name, Partitions: n, Set: map[string]string{"retention.ms": fmt.Sprint(n), "a": "b"}}}
	default:
		def := &internalv1.StreamDef{Stream: &streamv1.Stream{Name: name, Topic: &millracev1.Topic{Partitions: n}}}
		if len(st.Streams) > 0 && s.rng.IntN(2) == 0 {
			def.Stream.Log = st.Streams[s.rng.IntN(len(st.Streams))].Stream.Id
		}
		cmd.Op = &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: def}}
	}
}

// connectorCommand is about secrets, connections, and what is connected by them.
func (s *simulation) connectorCommand(name string, objs []uint64, cmd *internalv1.Command) {
	pick := func(prefix string) string { return fmt.Sprint(prefix, s.rng.IntN(3)) }
	by := &internalv1.Connector{Type: "a", Connection: pick("c"), Secrets: map[string]string{"password": pick("p")}}
	replace, lenient := s.rng.IntN(2) == 0, s.rng.IntN(3) == 0
	switch s.rng.IntN(10) {
	case 0, 1:
		cmd.Op = &internalv1.Command_CreateSecret{CreateSecret: &internalv1.CreateSecret{Def: &internalv1.SecretDef{Name: pick("p"), Env: name}, Replace: replace, IfNotExists: lenient}}
	case 2, 3:
		cmd.Op = &internalv1.Command_CreateConnection{CreateConnection: &internalv1.CreateConnection{
			Def: &internalv1.ConnectionDef{Name: pick("c"), Type: pick("t"), Secrets: by.Secrets}, Replace: replace, IfNotExists: lenient}}
	case 4:
		cmd.Op = &internalv1.Command_DropSecret{DropSecret: &internalv1.DropSecret{Name: pick("p"), IfExists: lenient}}
	case 5:
		cmd.Op = &internalv1.Command_DropConnection{DropConnection: &internalv1.DropConnection{Name: pick("c"), IfExists: lenient}}
	case 6:
		cmd.Op = &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: name}, Connector: by}}}
	case 7:
		cmd.Op = &internalv1.Command_AlterConnector{AlterConnector: &internalv1.AlterConnector{Name: name, Paused: &replace, Start: pick("")}}
	default:
		def := &internalv1.SinkDef{Name: name, Connector: by}
		if len(objs) > 0 {
			def.Reads = objs[s.rng.IntN(len(objs))]
		}
		cmd.Op = &internalv1.Command_CreateSink{CreateSink: &internalv1.CreateSink{Def: def, IfNotExists: lenient}}
	}
}

func (s *simulation) catalogCommand(st *internalv1.ClusterState, cmd *internalv1.Command) {
	objs := objectIDs(st)
	name := fmt.Sprint("o", s.rng.IntN(10))
	switch s.rng.IntN(17) {
	case 14, 15:
		s.connectorCommand(name, objs, cmd)
	case 12, 13:
		s.topicCommand(name, st, cmd)
	case 10, 11:
		s.alertCommand(name, objs, cmd)
	case 8:
		ch := &internalv1.ColumnChange{Column: fmt.Sprint("c", s.rng.IntN(4)), Lenient: s.rng.IntN(2) == 0, What: &internalv1.ColumnChange_Drop{Drop: true}}
		if s.rng.IntN(3) > 0 {
			ch.What = &internalv1.ColumnChange_Add{Add: &millracev1.Column{Name: ch.Column, Type: "bigint"}}
		}
		cmd.Op = &internalv1.Command_AlterColumns{AlterColumns: &internalv1.AlterColumns{Name: name, Changes: []*internalv1.ColumnChange{ch}}}
	case 9:
		cmd.Op = &internalv1.Command_SwapView{SwapView: &internalv1.SwapView{Id: s.rng.Uint64N(st.NextObjectId + 1)}}
		for _, v := range st.Views {
			switch {
			case v.Replaces != 0:
				cmd.Op = &internalv1.Command_SwapView{SwapView: &internalv1.SwapView{Id: v.Id}}
			case v.ReplacedBy != 0 && s.rng.IntN(2) == 0:
				cmd.Op = &internalv1.Command_DropReplaced{DropReplaced: &internalv1.DropReplaced{Id: v.Id}}
			}
		}
	case 16:
		cmd.Op = &internalv1.Command_CommentOn{CommentOn: &internalv1.CommentOn{Name: name, Column: []string{"", "a", "c1"}[s.rng.IntN(3)], Comment: fmt.Sprint(s.rng.IntN(2))}}
	case 6:
		cmd.Op = &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{Name: name, To: fmt.Sprint("o", s.rng.IntN(10))}}
	case 7:
		v := &internalv1.PlainViewDef{Name: name, Columns: []*millracev1.Column{{Name: "a"}, {Name: "b"}}[:1+s.rng.IntN(2)]}
		for range s.rng.IntN(3) {
			if len(objs) > 0 {
				v.DependsOn = append(v.DependsOn, objs[s.rng.IntN(len(objs))])
			}
		}
		cmd.Op = &internalv1.Command_CreatePlainView{CreatePlainView: &internalv1.CreatePlainView{Def: v, Replace: s.rng.IntN(2) == 0}}
	case 0, 1:
		cmd.Op = &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
			Def: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: name}}, IfNotExists: s.rng.IntN(4) == 0}}
	case 2:
		cmd.Op = &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{
			Log: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: name, PrimaryKey: []string{"a"}}}}}
	case 3:
		v := &internalv1.ViewDef{Name: name}
		for range s.rng.IntN(3) {
			v.DependsOn = append(v.DependsOn, 1+s.rng.Uint64N(st.NextObjectId))
			if len(objs) > 0 && s.rng.IntN(3) > 0 {
				v.DependsOn[len(v.DependsOn)-1] = objs[s.rng.IntN(len(objs))]
			}
		}
		cmd.Op = &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Def: v}}
	case 4:
		if len(st.Views) > 0 {
			v := st.Views[s.rng.IntN(len(st.Views))]
			cmd.Op = &internalv1.Command_RestartView{RestartView: &internalv1.RestartView{Id: v.Id, CreatedTick: v.CreatedTick + uint64(s.rng.IntN(2))}}
			return
		}
		fallthrough
	default:
		cmd.Op = &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
			Names: []string{name}, IfExists: s.rng.IntN(3) == 0, Cascade: s.rng.IntN(3) == 0}}
	}
}

// objectIDs lists the streams, views and sinks that a random command may refer to, in ascending order.
func objectIDs(st *internalv1.ClusterState) (out []uint64) {
	for _, s := range st.Streams {
		if len(s.Stream.PrimaryKey) == 0 && !isLane(s) {
			out = append(out, s.Stream.Id)
		}
	}
	for _, v := range st.Views {
		out = append(out, v.Id)
	}
	for _, v := range st.PlainViews {
		out = append(out, v.Id)
	}
	for _, s := range st.Sinks {
		out = append(out, s.Id)
	}
	slices.Sort(out)
	return out
}
