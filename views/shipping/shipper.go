package shipping

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/progress"
)

// shard is one at the primary.
type shard struct {
	key    Key
	writer *Writer
	size   atomic.Int64 // about how many bytes are stored of it

	quorum   atomic.Int32  // the replicas that a commit to the partition's log needs
	released atomic.Uint64 // the tick of freed; an older state may need input that is gone
	tooLarge atomic.Bool   // it has a row that no replica accepts

	mu       sync.Mutex // held while a batch is committed; comes after the target's mu
	followed bool       // there are other replicas
	closed   bool
	head     Mark // of what is stored here; tick 0: nothing that is shipped
	ring     []shardBatch
	first    uint64 // number of ring[0]
	partial  int    // replicas that are receiving a full copy

	// used only by Writer.Synced and Writer.Replicated
	held  []heldCut    // wait for the replicas, oldest first
	freed progress.Cut // what they have, once free
	free  bool
}

// shardBatch is what one flush has committed.
type shardBatch struct {
	from, to Mark
	changes  []byte
}

// fits tells whether the batch can be applied to what a replica has of the view.
func (b *shardBatch) fits(m Mark) bool { return m.continues(b.from) && m.Floor <= b.to.Floor }

// next is the number that the next batch will have. Called with mu held.
func (l *shard) next() uint64 { return l.first + uint64(len(l.ring)) }

// Shipper is one node's part in shipping. It is safe for concurrent use, but the caller must serialize PrepareMoves, PrepareDrop,
// DiscardUnusable and Configure.
type Shipper struct {
	ctx  context.Context
	deps Deps
	cfg  Config
	in   Follower

	mu     sync.Mutex
	shards map[ids.StreamID]map[Key]*shard // by view
	links  map[ids.NodeID]*link
	peers  atomic.Int32 // len(links)

	backlogMu  sync.Mutex
	live, past backlog // of views at their ticks, and in their backfill

	paceMu sync.Mutex
	paced  time.Time // when what was sent so far is paid for

	statusMu sync.Mutex
	status   []Replica
	statusAt time.Time

	counts    counters
	fallbacks fallbacks
}

// New returns a shipper whose goroutines and streams end with ctx. cfg must be valid.
func New(ctx context.Context, cfg Config, deps Deps) *Shipper {
	s := &Shipper{ctx: ctx, deps: deps, cfg: cfg, shards: map[ids.StreamID]map[Key]*shard{}, links: map[ids.NodeID]*link{}}
	s.in.init(s)
	return s
}

// Follower returns the receiving side.
func (s *Shipper) Follower() *Follower { return &s.in }

// backlogEntry stands for a batch that a shard keeps.
type backlogEntry struct {
	shard  *shard
	number uint64
	bytes  int64
}

// backlog is the batches that shards keep for replicas, in the order in which they are dropped.
type backlog struct {
	entries []backlogEntry // oldest first; some the shard has dropped already
	bytes   int64
}

func (q *backlog) add(e backlogEntry) {
	q.entries = append(q.entries, e)
	q.bytes += e.bytes
}

// dropOldest makes a shard drop the oldest batch.
func (q *backlog) dropOldest() {
	old := q.entries[0]
	q.entries[0] = backlogEntry{}
	q.entries = q.entries[1:]
	q.bytes -= old.bytes
	old.shard.drop(old.number)
}

// forget takes away the batches of closed shards: each would keep the shard's target in memory, with all that it works with, however small the batch is.
func (q *backlog) forget(closed map[*shard]bool) {
	q.entries = slices.DeleteFunc(q.entries, func(e backlogEntry) bool {
		if closed[e.shard] {
			q.bytes -= e.bytes
		}
		return closed[e.shard]
	})
}

// pastShare is the part of what is kept, one in so many, that histories have when it becomes scarce.
const pastShare = 2

// keep counts a batch and drops the oldest ones beyond the bound: first of histories, which may come faster than they can
// be sent.
func (s *Shipper) keep(e backlogEntry, live bool) {
	s.backlogMu.Lock()
	defer s.backlogMu.Unlock()
	if e.shard.over() { // since the batch was committed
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
func (l *shard) drop(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.ring) > 0 && l.first <= number {
		l.ring[0] = shardBatch{}
		l.ring = l.ring[1:]
		l.first++
	}
}

// DiscardUnusable deletes a shard that is a partial copy, or belongs to a view with a different created_tick. Call it after PrepareDrop and
// before the target is loaded.
func (s *Shipper) DiscardUnusable(k Key, created ids.Tick) error {
	m, err := ReadMark(s.deps.Store, k)
	if err != nil || m.Tick == 0 && !m.Copying || m.Created == created && !m.Copying {
		return err
	}
	s.deps.Logger.Info("recomputing a view's state because the stored state is incomplete or belongs to an earlier view",
		"view", k.View, "partition", k.Partition, "part", m.Copying)
	b := s.deps.Store.NewBatch()
	defer b.Close()
	b.DeleteRange(wholeRange(k))
	return s.deps.Store.Commit(b, false)
}

// close frees all batches. Nothing is read for a copy any more, as what is stored may be deleted next.
func (l *shard) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first, l.ring, l.followed, l.closed = l.next()+1, nil, false, true
}

func (l *shard) over() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// dismiss closes those shards of some views that are gone, and forgets what is kept of them. Called with mu held.
func (s *Shipper) dismiss(views iter.Seq[ids.StreamID], gone func(*shard) bool) {
	closed := map[*shard]bool{}
	for id := range views {
		for k, l := range s.shards[id] {
			if gone(l) {
				l.close()
				delete(s.shards[id], k)
				closed[l] = true
			}
		}
		if len(s.shards[id]) == 0 {
			delete(s.shards, id)
		}
	}
	if len(closed) > 0 {
		s.backlogMu.Lock()
		defer s.backlogMu.Unlock()
		s.live.forget(closed)
		s.past.forget(closed)
	}
}

// PrepareMoves stops sending and receiving the shards that a new placement removes from this node. When it returns, they may be loaded or deleted.
func (s *Shipper) PrepareMoves(st *internalv1.ClusterState) {
	s.in.configure(st)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dismiss(maps.Keys(s.shards), func(l *shard) bool { return st.Partitions[l.key.Partition].Primary != string(s.deps.Self) })
}

// PrepareDrop is PrepareMoves for the shards of views that were dropped, or have another created_tick.
func (s *Shipper) PrepareDrop(dropped []ids.StreamID) {
	if len(dropped) == 0 {
		return
	}
	s.in.dropViews(dropped)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dismiss(slices.Values(dropped), func(*shard) bool { return true })
}

// Update describes the views whose shards may have changed.
type Update struct {
	Views   map[ids.StreamID]ids.Tick // with their created_tick, or 0 if they were dropped
	Writers []*Writer                 // all that these views have now
	All     bool                      // Views has every view, which is required after PrepareMoves
}

// Configure starts shipping for the writers of an update, and accepts the shards of the partitions that this node follows. Call it after PrepareMoves
// and PrepareDrop, when departing targets have flushed and before new ones run.
func (s *Shipper) Configure(st *internalv1.ClusterState, u Update) {
	if len(u.Views) == 0 && !u.All {
		return
	}
	s.in.admit(st, u.Views)
	defer s.ExpireStatus() // after mu is released
	s.mu.Lock()
	defer s.mu.Unlock()
	current := make(map[*Writer]bool, len(u.Writers))
	for _, w := range u.Writers {
		current[w] = true
	}
	s.dismiss(maps.Keys(u.Views), func(l *shard) bool { return !current[l.writer] })
	wanted := map[ids.NodeID]map[Key]wantedShard{}
	for node, link := range s.links {
		if u.All {
			break
		}
		link.mu.Lock()
		kept := maps.Clone(link.wanted) // the link's session may be reading the original
		link.mu.Unlock()
		maps.DeleteFunc(kept, func(k Key, _ wantedShard) bool {
			_, changed := u.Views[k.View]
			return changed
		})
		if len(kept) > 0 {
			wanted[node] = kept
		}
	}
	s.addWriters(st, u.Writers, wanted)
}

// addWriters adds the shards of writers to those that each node is to get, and passes the result to the links. Called with mu held.
func (s *Shipper) addWriters(st *internalv1.ClusterState, writers []*Writer, wanted map[ids.NodeID]map[Key]wantedShard) {
	self := string(s.deps.Self)
	for _, w := range writers {
		k := w.key
		l := s.shards[k.View][k]
		if l == nil {
			l = &shard{key: k, writer: w}
			l.head = w.mark
			l.size.Store(w.target.StoredBytes())
			if s.shards[k.View] == nil {
				s.shards[k.View] = map[Key]*shard{}
			}
			s.shards[k.View][k] = l
		}
		cfg := st.Partitions[k.Partition]
		l.quorum.Store(int32(catalog.MinInSync(st.Replicas, len(cfg.Replicas))))
		followed := false
		for _, node := range cfg.Replicas {
			if node == self {
				continue
			}
			followed = true
			if wanted[ids.NodeID(node)] == nil {
				wanted[ids.NodeID(node)] = map[Key]wantedShard{}
			}
			wanted[ids.NodeID(node)][k] = wantedShard{l, ids.Epoch(cfg.Epoch)}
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
	for node, shards := range wanted {
		if s.links[node] == nil {
			s.links[node] = newLink(s, node)
		}
		s.links[node].want(shards)
	}
	s.peers.Store(int32(len(s.links)))
}

// hot tells the links that a shard has something new.
func (s *Shipper) hot(k Key) {
	for _, l := range s.allLinks() {
		l.hot(k)
	}
}

func (s *Shipper) allLinks() []*link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.links))
}

// pause returns how long nothing may be sent, so that the rate is kept.
func (s *Shipper) pause(now time.Time) time.Duration {
	s.paceMu.Lock()
	defer s.paceMu.Unlock()
	return s.paced.Sub(now)
}

// shipBurst is how much may be sent at once after a silence, in time at the full rate.
const shipBurst = 50 * time.Millisecond

// pay charges bytes that are being sent to a part of the rate limit.
func (s *Shipper) pay(now time.Time, bytes int, part float64) {
	s.paceMu.Lock()
	defer s.paceMu.Unlock()
	if least := now.Add(-shipBurst); s.paced.Before(least) {
		s.paced = least
	}
	s.paced = s.paced.Add(time.Duration(float64(bytes) / part / float64(s.cfg.BytesPerSecond) * float64(time.Second)))
	s.counts.sent.Add(int64(bytes))
}
