package replica

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

type simNode struct {
	damaged bool // by a script
	s       *sim
	id      ids.NodeID
	up      bool
	boot    uint64
	disk    simDisk
	synced  simDisk // where the fsync is left out
	r       *Replica
	queue   []logformat.Write // not on disk yet
	applied int               // states
	ticks   []simTick
	wake    map[*Peer]bool
	copies  map[*Peer]bool
	ack     bool
	from    ids.NodeID // the last sender
	links   map[ids.NodeID]bool
	trims   []*internalv1.StreamStart
	opt     *Options
	sweep   *simSweep // under way
}

// start begins a process on what is on disk.
func (n *simNode) start() {
	if n.up {
		return
	}
	n.boots()
	// Raft may give an older state at first than the process before knew.
	n.applied = max(0, n.applied-1-n.s.rng.IntN(3))
	n.learn()
}

// boots recovers what is on disk.
func (n *simNode) boots() {
	n.up = true
	n.boot++
	n.r, n.queue, n.ticks, n.ack, n.trims, n.from = nil, nil, nil, false, nil, ""
	n.wake, n.copies, n.links = map[*Peer]bool{}, map[*Peer]bool{}, map[ids.NodeID]bool{}
	if n.disk.has(logformat.StateKey(0)) {
		n.r = n.make()
		if err := n.r.Load(n.disk.iter()); err != nil {
			n.s.violated("recovery", "%s can't recover: %v", n.id, err)
		}
	}
	n.s.trace("%s starts, boot %d", n.id, n.boot)
}

func (n *simNode) make() *Replica {
	r := New(0, n.id, n.boot, n.opt, func(k logformat.ProducerKey) (rec logformat.ProducerRecord, found bool, err error) {
		v, ok := n.disk[string(logformat.ProducerStoreKey(0, k))]
		if !ok {
			return rec, false, nil
		}
		return rec, true, rec.Decode(v)
	}, 2)
	r.startup.passed = n.boot%2 == 0 // as in the previous release, whose restarted primaries make followers truncate
	return r
}

func (n *simNode) crash() {
	if !n.up {
		return
	}
	n.s.trace("%s crashes", n.id)
	if len(n.queue) > 0 { // some of it may be on disk already, in order
		for i := range n.s.rng.IntN(len(n.queue) + 1) {
			n.disk.put(&n.queue[i])
		}
	}
	if planted("fsync left out") && n.synced != nil {
		n.disk = maps.Clone(n.synced)
	}
	n.up, n.r, n.queue = false, nil, nil
	for _, o := range n.s.nodes {
		if o.up && o.r != nil {
			o.links[n.id] = false
			o.r.Peers().Disconnected(n.id)
			o.drain()
		}
	}
}

// flush syncs some writes.
func (n *simNode) flush(count int) {
	if !n.up || len(n.queue) == 0 {
		return
	}
	count = min(count, len(n.queue))
	for i := range count {
		n.disk.put(&n.queue[i])
	}
	if planted("fsync left out") && (n.synced == nil || n.s.chance(20)) {
		n.synced = maps.Clone(n.disk) // what has really got to the disk
	}
	op := n.queue[count-1].Op
	n.queue = n.queue[count:]
	if n.r != nil && op != 0 {
		n.r.Written(n.s.now, op)
		n.drain()
	}
}

// learn applies the next published state.
func (n *simNode) learn() {
	if !n.up || n.applied >= len(n.s.states) {
		return
	}
	st := n.s.states[n.applied]
	n.applied++
	cfg := st.Partitions[0]
	n.s.trace("%s learns %s", n.id, configText(cfg))
	if !slices.Contains(cfg.Replicas, string(n.id)) {
		if n.r != nil && ids.Epoch(cfg.Epoch) >= n.r.Epoch() {
			n.r.stepDown(errors.New("moved"))
			n.drain()
			n.r = nil
			lo, hi := storage.PartitionRange(0)
			for i := range n.queue {
				n.queue[i].Op = 0
			}
			n.queue = append(n.queue, logformat.Write{Mutations: []logformat.Mutation{{Key: lo, End: hi}}})
		}
		return
	}
	if n.r == nil {
		n.r = n.make()
		n.r.wipe()
	}
	n.r.log.cat = NewCatalog(st)
	n.r.configure(n.s.now, cfg)
	if n.r.member.role == RolePrimary {
		for _, p := range n.r.peers.all {
			if n.links[p.node] {
				n.r.Peers().Connected(p.node)
			}
		}
	}
	n.drain()
	n.takeTick()
}

// takeTick processes ticks whose index has been applied.
func (n *simNode) takeTick() {
	if !n.up {
		return
	}
	for len(n.ticks) > 0 && n.applied > 0 && (n.ticks[0].index <= n.s.states[n.applied-1].Index || planted("tick before its index")) {
		t := n.ticks[0]
		n.ticks = n.ticks[1:]
		if n.r != nil {
			n.r.Sequencer().Tick(n.s.now, t.tick, t.index)
			n.drain()
		}
		if n.s.chance(50) {
			return
		}
	}
}

func (n *simNode) elapse() {
	if n.up && n.r != nil {
		n.r.Elapse(n.s.now)
		n.drain()
	}
	for i, st := range n.trims {
		if n.up && n.r != nil && n.r.member.role != RolePrimary {
			n.s.trimAt(n, ids.StreamID(st.Stream), ids.Offset(st.Start))
		}
		n.trims[i] = nil
	}
	n.trims = nil
}

// link breaks or makes a connection.
func (n *simNode) link() {
	o := n.s.pick()
	if o == n || !n.up || n.r == nil {
		return
	}
	if n.links[o.id] && n.s.chance(90) {
		return
	}
	n.r.Peers().Disconnected(o.id)
	n.links[o.id] = false
	if o.up {
		n.links[o.id] = true
		n.r.Peers().Connected(o.id)
	}
	n.drain()
}

// send lets a replica say what it has to say.
func (n *simNode) send() {
	if !n.up || n.r == nil {
		return
	}
	for _, p := range sortedPeers(n.wake) {
		m := n.r.Peers().MessageFor(p, n.s.now, 60+n.s.rng.IntN(300))
		n.drain()
		if m == nil {
			delete(n.wake, p)
			continue
		}
		n.s.sendTo(n, p.node, simMessage{append: m})
	}
	for _, p := range sortedPeers(n.copies) {
		delete(n.copies, p)
		job, ok := n.r.Peers().NextCopy(p)
		n.drain()
		if !ok {
			continue
		}
		n.copies[p] = true
		if job.Reset {
			n.sendReset(p, job)
			continue
		}
		n.copyIndex(p, job)
	}
}

func sortedPeers(m map[*Peer]bool) (out []*Peer) {
	for p := range m {
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b *Peer) int { return bytes.Compare([]byte(a.node), []byte(b.node)) })
	return out
}

func (n *simNode) copyIndex(p *Peer, job CopyJob) {
	var out []*internalv1.LogEntry
	var last logformat.LSN
	var pos uint64
	for lsn := job.From; lsn <= job.Through && len(out) < 3; lsn++ {
		v, ok := n.disk[string(logformat.IndexKey(0, lsn))]
		if !ok {
			continue
		}
		h, _, err := logformat.DecodeIndex(v)
		if err != nil {
			n.s.fatalf("%v", err)
		}
		e := &internalv1.LogEntry{Header: v[:logformat.HeaderLen], Skipped: uint64(lsn - max(last+1, job.From))}
		if b, ok := n.disk[string(storage.LogKey(0, h.Stream, h.Base))]; ok && bytes.Equal(b[:logformat.HeaderLen], e.Header) {
			e.Payload = b[logformat.HeaderLen:]
		} else {
			e.Gone = true
		}
		out = append(out, e)
		last, pos = lsn, h.TotalBytes+uint64(h.PayloadLen)
	}
	if m := n.r.Peers().Copied(p, job, out, last, pos); m != nil {
		n.s.sendTo(n, p.node, simMessage{append: m})
	}
	n.drain()
}

func (n *simNode) sendReset(p *Peer, job CopyJob) {
	m := n.r.Peers().BeginReset(p, job)
	n.drain()
	if m == nil {
		return
	}
	v, ok := n.disk[string(logformat.IndexKey(0, logformat.LSN(m.Base)+1))]
	if !ok {
		n.links[p.node] = false
		n.r.Peers().Disconnected(p.node)
		n.drain()
		return
	}
	h, _, _ := logformat.DecodeIndex(v)
	m.BaseBytes, m.Last = h.TotalBytes, true
	lo, hi := storage.ProducerPartitionRange(0)
	for k, v := range n.disk {
		if k >= string(lo) && k < string(hi) {
			key, _ := logformat.ParseProducerStoreKey([]byte(k))
			m.Producers = append(m.Producers, &internalv1.LogResetProducer{Stream: uint64(key.Stream), ProducerId: key.ID, Record: v})
		}
	}
	n.s.sendTo(n, p.node, simMessage{reset: m})
}

func (n *simNode) sendAck() {
	if !n.up || n.r == nil || !n.ack {
		return
	}
	n.ack = false
	if m := n.r.TakeAck(); m != nil {
		// The harm needs a crash and an old primary at the right moments, which few schedules have. The rule is therefore checked by itself.
		var stored logformat.HardState
		if term := logformat.TermOf(m.Term); stored.Decode(n.disk[string(logformat.StateKey(0))]) != nil || stored.Term.Less(term) {
			n.s.violated("term-stored", "%s acknowledges term %v, but its disk has %v", n.id, term, stored.Term)
		}
		n.s.sendTo(n, n.from, simMessage{reply: m})
	}
}

// drain carries out the effects of an event.
func (n *simNode) drain() {
	fx, s := &n.r.fx, n.s
	s.checkFollows(n, fx.Writes)
	n.queue = append(n.queue, fx.Writes...)
	for _, p := range fx.Send {
		n.wake[p] = true
	}
	for _, p := range fx.Copy {
		n.copies[p] = true
	}
	for _, m := range fx.Replies {
		s.sendTo(n, n.from, simMessage{reply: m})
	}
	n.ack = n.ack || fx.Ack
	for _, t := range fx.Starts {
		n.trims = append(n.trims, t.Starts...)
	}
	if s.out != nil {
		s.describe(n, fx)
	}
	for _, c := range fx.Calls {
		s.calls = append(s.calls, simCall{n: n, boot: n.boot, r: n.r, c: c})
	}
	s.noteCommits(n)
	for _, c := range fx.Closings {
		s.noteClosing(n, c)
	}
	for _, id := range fx.Unresolved {
		s.commits.asked(id)
	}
	done := fx.Done
	n.r.fx = Effects{}
	for _, c := range done {
		c.Done(c.Result, c.Err)
	}
	if n.r.member.role == RoleFailed && !n.damaged && !(n.r.log.hard.Held && s.forgetful != nil) {
		s.violated("own-check", "%s failed: %v", n.id, n.r.member.cause)
	}
}

// trim cuts off the old end of a stream at the primary.
func (s *sim) trim() {
	if s.forgets { // a primary would know less of what retention has removed than a replica does
		return
	}
	n := s.node(ids.NodeID(s.last().Partitions[0].Primary))
	if !n.up || n.r == nil || n.r.member.role != RolePrimary || !s.chance(30) {
		return
	}
	s.trimOn(n)
}

func (s *sim) trimOn(n *simNode) {
	stream := ids.StreamID(s.rng.IntN(2) + 1)
	if st := n.r.log.streams[stream]; st != nil && st.stable() > st.start {
		s.trimAt(n, stream, st.start+1+ids.Offset(s.rng.IntN(int(st.stable()-st.start))))
	}
}

func (s *sim) trimAt(n *simNode, stream ids.StreamID, start ids.Offset) {
	st := n.r.log.streams[stream]
	if st == nil {
		return
	}
	if s.tiering != nil && n.r.member.role == RolePrimary {
		s.tiering.retain(n, stream, start)
		return
	}
	if start = min(start, st.committed); start <= st.start {
		return
	}
	at := logformat.Position{Base: start, Bytes: st.committedBytes}
	for _, h := range s.committed {
		if h.Stream == stream && h.Base <= start && start < h.End() && start < st.committed {
			at = logformat.Position{Base: h.Base, Bytes: h.StreamBytes, LSN: h.LSN}
		}
	}
	s.trace("%s trims stream %d to %d", n.id, stream, start)
	n.r.Retention().Trim(stream, start, at, 0)
	n.r.Retention().TrimIndex()
	n.drain()
}

// simTick is a tick that waits until its node has applied the Raft index at which it was issued.
type simTick struct {
	tick  ids.Tick
	index uint64
}
