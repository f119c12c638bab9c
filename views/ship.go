package views

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
)

// Shipping brings what views have stored from the primaries of partitions to the other replicas, so that a failover
// goes on from there instead of computing everything again.
//
// A lane is what one view keeps in one partition. What a target flushes, one batch at a tick boundary, is kept for a
// while in memory, once for all replicas, and sent to each in the order of the commits. The writes are absolute, and
// state at a tick is the same whoever computed it: so a batch that leads from tick a to tick b makes the state at b of a
// state at any tick from a to b, and a replica can go on after the primary has changed. One that is further behind gets
// a copy of the lane in chunks, each as of the last commit; batches that are committed meanwhile follow, and are applied
// to the part that has been copied.
//
// In a view's history there are no ticks, and which pieces a state has is the primary's own affair. So its flushes are
// numbered, and a batch makes a state of exactly the one before it. Whoever has another one gets a copy. Targets that read
// stages begin an unfinished history anew in any case, and it isn't shipped.

// markVersion is the version of ShipMark as it is stored.
const markVersion = 1

// laneKey names a lane.
type laneKey struct {
	view ids.StreamID
	p    ids.PartitionID
	// stage is 0 for the view's last stage, else 1 and the index of the stage in the plan.
	stage uint8
}

func laneOf(t *target) laneKey { return KeyOf(t.plan, t.p) }

// KeyOf names the lane of a stage in a partition.
func KeyOf(t *graph.Target, p ids.PartitionID) laneKey {
	k := laneKey{view: t.View.ID, p: p}
	if !t.Last {
		k.stage = uint8(t.Index + 1)
	}
	return k
}

// spaceMark holds the mark of a lane: the first of its keys, and the only one that isn't shipped.
const spaceMark byte = 1

func markKey(k laneKey) []byte {
	if k.stage > 0 {
		return storage.StagePrefix(k.view, k.p, k.stage-1, spaceMark)
	}
	return storage.StateKey(k.view, k.p, spaceMark, nil)
}

// wholeRange is the range of all keys of a lane.
func wholeRange(k laneKey) (lo, hi []byte) {
	if _, hi = storage.LastStageRange(k.view, k.p); k.stage > 0 {
		_, hi = storage.StageRange(k.view, k.p, k.stage-1)
	}
	return markKey(k), hi
}

// laneRange is the range of the keys that are shipped.
func laneRange(k laneKey) (lo, hi []byte) {
	lo, hi = wholeRange(k)
	lo[len(lo)-1]++
	return lo, hi
}

// mark is what a node has stored of a lane; see ShipMark.
type mark struct {
	born        ids.Tick // created_tick of the view: another one, another view
	tick, floor ids.Tick // tick is the number of a flush in the view's history, where it is below born
	origin      uint64   // in the history, of the target that has flushed; else 0
	copying     bool
	cursor      []byte
}

// live tells whether there is the state at a tick, and not one in the view's history, or none.
func (m mark) live() bool { return m.tick > 0 && m.tick >= m.born }

// continues tells whether what goes on from the state at from goes on from the one at m as well.
func (m mark) continues(from mark) bool {
	if from.live() {
		return m.tick >= from.tick
	}
	return m.tick == from.tick && m.origin == from.origin
}

func (m mark) proto() *internalv1.ShipMark {
	return &internalv1.ShipMark{
		Version: markVersion, Born: uint64(m.born), Tick: uint64(m.tick), Floor: uint64(m.floor), Origin: m.origin, Copying: m.copying, Cursor: m.cursor,
	}
}

func markOf(m *internalv1.ShipMark) mark {
	return mark{ids.Tick(m.GetBorn()), ids.Tick(m.GetTick()), ids.Tick(m.GetFloor()), m.GetOrigin(), m.GetCopying(), m.GetCursor()}
}

// writeMark adds a lane's mark to a batch.
func writeMark(b *storage.Batch, k laneKey, m mark) error {
	raw, err := proto.Marshal(m.proto())
	if err != nil {
		return fault.Wrap(fault.Internal, err, "encode the checkpoint of replicated view state")
	}
	b.Set(markKey(k), raw)
	return nil
}

// readMark returns a lane's stored mark; one of tick 0 if it has none.
func readMark(r storage.Reader, k laneKey) (mark, error) {
	raw, closer, err := r.Get(markKey(k))
	if errors.Is(err, fault.Of(fault.NotFound)) {
		return mark{}, nil
	}
	if err != nil {
		return mark{}, err
	}
	m := &internalv1.ShipMark{}
	err = proto.Unmarshal(raw, m)
	if e := closer.Close(); err == nil {
		err = e
	}
	if err != nil || m.Version != markVersion {
		return mark{}, fault.New(fault.Corrupted, "view %d, partition %d: the checkpoint of the stored state cannot be decoded", k.view, k.p)
	}
	return markOf(m), nil
}

// lane is one at the primary.
type lane struct {
	key    laneKey
	target *target
	size   atomic.Int64 // about how many bytes are stored of it

	mu       sync.Mutex // held while a batch is committed; comes after the target's mu
	followed bool       // there are other replicas
	closed   bool
	head     mark // of what is stored here; tick 0: nothing that is shipped
	ring     []laneBatch
	first    uint64 // number of ring[0]

	// used by keepHouse alone
	held  []heldCut    // wait for the replicas, oldest first
	freed progress.Cut // what they have, once free
	free  bool
}

// laneBatch is what one flush has committed.
type laneBatch struct {
	from, to mark
	changes  []byte
}

// fits tells whether the batch can be applied to what a replica has of the view.
func (b *laneBatch) fits(m mark) bool { return m.continues(b.from) && m.floor <= b.to.floor }

// next is the number that the next batch will have. Called with mu held.
func (l *lane) next() uint64 { return l.first + uint64(len(l.ring)) }

// shipper is the runtime's part in shipping, on both sides.
type shipper struct {
	rt  *Runtime
	cfg ShipConfig
	in  intake

	mu    sync.Mutex
	lanes map[laneKey]*lane
	links map[ids.NodeID]*shipLink
	peers atomic.Int32 // len(links)

	backlogMu  sync.Mutex
	live, past backlog // of views at their ticks, and in their history

	paceMu sync.Mutex
	paced  time.Time // when what was sent so far is paid for

	statusMu sync.Mutex
	status   []ShippedReplica
	statusAt time.Time

	counts shipCounts
}

func newShipper(rt *Runtime) *shipper {
	s := &shipper{rt: rt, cfg: rt.cfg.Ship, lanes: map[laneKey]*lane{}, links: map[ids.NodeID]*shipLink{}}
	s.in.init(rt)
	return s
}

// commit commits what a target has flushed and keeps it for the replicas. Called with the target's mu held.
func (s *shipper) commit(t *target, b *storage.Batch) error {
	if t.applied < t.view.Created && t.plan.Derived {
		return s.rt.store.Commit(b, false)
	}
	k, head := laneOf(t), t.nextMark()
	s.mu.Lock()
	l := s.lanes[k]
	s.mu.Unlock()
	if l == nil || l.target != t {
		return t.commitAs(head, b)
	}
	l.mu.Lock()
	kept := laneBatch{from: l.head, to: head}
	most := s.cfg.BacklogBytes
	if !head.live() {
		most /= pastShare
	}
	if l.followed && l.head.tick > 0 && int64(b.Len()) <= most {
		kept.changes = b.Changes()
	}
	if err := t.commitAs(head, b); err != nil {
		l.mu.Unlock()
		return err
	}
	l.head = head
	l.size.Store(t.data.StoredBytes())
	if kept.changes == nil {
		l.first, l.ring = l.next()+1, nil // whoever needs this one needs a copy
	} else {
		l.ring = append(l.ring, kept)
	}
	followed, number, size := l.followed, l.next()-1, int64(len(kept.changes))
	l.mu.Unlock()
	if size > 0 {
		s.keep(backlogEntry{l, number, size}, head.live())
	}
	if followed {
		s.hot(k)
	}
	return nil
}

// nextMark is the mark of what is flushed now. Called with mu held.
func (t *target) nextMark() mark {
	m := mark{born: t.view.Created, tick: t.applied, floor: t.data.FloorAfter()}
	if t.applied < m.born {
		m.tick, m.origin = t.mark.tick+1, t.origin
	}
	return m
}

// commitAs commits a batch together with the mark of what is stored afterwards. Called with mu held.
func (t *target) commitAs(head mark, b *storage.Batch) error {
	if err := writeMark(b, laneOf(t), head); err != nil {
		return err
	}
	if err := t.rt.store.Commit(b, false); err != nil {
		return err
	}
	t.mark = head
	return nil
}

// backlogEntry stands for a batch that a lane keeps.
type backlogEntry struct {
	lane   *lane
	number uint64
	bytes  int64
}

// backlog is the batches that lanes keep for replicas, in the order in which they are dropped.
type backlog struct {
	entries []backlogEntry // oldest first; some the lane has dropped already
	bytes   int64
}

func (q *backlog) add(e backlogEntry) {
	q.entries = append(q.entries, e)
	q.bytes += e.bytes
}

// dropOldest makes a lane drop the oldest batch.
func (q *backlog) dropOldest() {
	old := q.entries[0]
	q.entries[0] = backlogEntry{}
	q.entries = q.entries[1:]
	q.bytes -= old.bytes
	old.lane.drop(old.number)
}

// forget takes away the batches of closed lanes: each would keep the lane's target in memory, with all that it works with, however small the batch is.
func (q *backlog) forget(closed map[*lane]bool) {
	q.entries = slices.DeleteFunc(q.entries, func(e backlogEntry) bool {
		if closed[e.lane] {
			q.bytes -= e.bytes
		}
		return closed[e.lane]
	})
}

// pastShare is the part of what is kept, one in so many, that histories have when it becomes scarce.
const pastShare = 2

// keep counts a batch and drops the oldest ones beyond the bound: first of histories, which may come faster than they can
// be sent.
func (s *shipper) keep(e backlogEntry, live bool) {
	s.backlogMu.Lock()
	defer s.backlogMu.Unlock()
	if e.lane.over() { // since the batch was committed
		return
	}
	if live {
		s.live.add(e)
	} else {
		s.past.add(e)
	}
	for s.live.bytes+s.past.bytes > s.cfg.BacklogBytes {
		if s.past.bytes > s.cfg.BacklogBytes/pastShare {
			s.past.dropOldest()
		} else {
			s.live.dropOldest()
		}
	}
}

// drop frees the batches up to number.
func (l *lane) drop(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.ring) > 0 && l.first <= number {
		l.ring[0] = laneBatch{}
		l.ring = l.ring[1:]
		l.first++
	}
}

// discard deletes the stored state of a lane that can't be continued: only a part was copied, or the view is another
// one now. Called before the lane's target is loaded, when nothing is applied to it any more.
func (s *shipper) discard(k laneKey, born ids.Tick) error {
	m, err := readMark(s.rt.store, k)
	if err != nil || m.tick == 0 && !m.copying || m.born == born && !m.copying {
		return err
	}
	s.rt.log.Info("recomputing a view's state because the stored state is incomplete or belongs to an earlier view",
		"view", k.view, "partition", k.p, "part", m.copying)
	b := s.rt.store.NewBatch()
	defer b.Close()
	b.DeleteRange(wholeRange(k))
	return s.rt.store.Commit(b, false)
}

// close frees all batches. Nothing is read for a copy any more, as what is stored may be deleted next.
func (l *lane) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first, l.ring, l.followed, l.closed = l.next()+1, nil, false, true
}

func (l *lane) over() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// dismiss closes the lanes that are gone, and forgets what is kept of them. Called with mu held.
func (s *shipper) dismiss(gone func(laneKey, *lane) bool) {
	closed := map[*lane]bool{}
	for k, l := range s.lanes {
		if gone(k, l) {
			l.close()
			delete(s.lanes, k)
			closed[l] = true
		}
	}
	if len(closed) > 0 {
		s.backlogMu.Lock()
		defer s.backlogMu.Unlock()
		s.live.forget(closed)
		s.past.forget(closed)
	}
}

// release takes a target's lane out of shipping before what it has stored is deleted.
func (s *shipper) release(t *target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dismiss(func(_ laneKey, l *lane) bool { return l.target == t })
}

// prepare is the first that Configure does: it takes what is to be deleted out of shipping, in both directions. Called
// with the runtime's mu held.
func (s *shipper) prepare(st *internalv1.ClusterState) {
	views := viewsBorn(st)
	s.in.configure(st)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dismiss(func(k laneKey, l *lane) bool {
		return views[k.view] != l.target.view.Created || st.Partitions[k.p].Primary != string(s.rt.cfg.NodeID)
	})
}

// configure brings lanes and links in line with the targets and the partitions' replicas. Called by Configure, before
// the targets get anything to do.
func (s *shipper) configure(st *internalv1.ClusterState) {
	self := string(s.rt.cfg.NodeID)
	s.in.admit(st)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dismiss(func(_ laneKey, l *lane) bool { return s.rt.targets[l.target.key()] != l.target })
	wanted := map[ids.NodeID]map[laneKey]wantedLane{}
	for _, t := range s.rt.targets {
		k := laneOf(t)
		l := s.lanes[k]
		if l == nil {
			l = &lane{key: k, target: t}
			l.head = t.mark
			l.size.Store(t.data.StoredBytes())
			s.lanes[k] = l
		}
		cfg := st.Partitions[k.p]
		followed := false
		for _, node := range cfg.Replicas {
			if node == self {
				continue
			}
			followed = true
			if wanted[ids.NodeID(node)] == nil {
				wanted[ids.NodeID(node)] = map[laneKey]wantedLane{}
			}
			wanted[ids.NodeID(node)][k] = wantedLane{l, ids.Epoch(cfg.Epoch)}
		}
		l.mu.Lock()
		l.followed = followed
		l.mu.Unlock()
	}
	for node, link := range s.links {
		if wanted[node] == nil {
			link.stop()
			delete(s.links, node)
		}
	}
	for node, lanes := range wanted {
		if s.links[node] == nil {
			s.links[node] = newShipLink(s, node)
		}
		s.links[node].want(lanes)
	}
	s.peers.Store(int32(len(s.links)))
}

// hot tells the links that a lane has something new.
func (s *shipper) hot(k laneKey) {
	for _, l := range s.allLinks() {
		l.hot(k)
	}
}

func (s *shipper) allLinks() []*shipLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.links))
}

// pause returns how long nothing may be sent, so that the rate is kept.
func (s *shipper) pause(now time.Time) time.Duration {
	s.paceMu.Lock()
	defer s.paceMu.Unlock()
	return s.paced.Sub(now)
}

// shipBurst is how much may be sent at once after a silence, in time at the full rate.
const shipBurst = 50 * time.Millisecond

// pay charges bytes that are being sent to the rate limit.
func (s *shipper) pay(now time.Time, bytes int) {
	s.paceMu.Lock()
	defer s.paceMu.Unlock()
	if least := now.Add(-shipBurst); s.paced.Before(least) {
		s.paced = least
	}
	s.paced = s.paced.Add(time.Duration(float64(bytes) / float64(s.cfg.BytesPerSecond) * float64(time.Second)))
	s.counts.sent.Add(int64(bytes))
}
