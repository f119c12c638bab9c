package shipping

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// A full copy overwrites a follower's shard. If the view is irreplaceable, the follower keeps a snapshot of the store until the copy is
// complete. Should the primary be lost meanwhile, its successor fetches the shard from that snapshot.

// fallbacks has at most one snapshot for each shard. Its lock comes after all others.
type fallbacks struct {
	mu      sync.Mutex
	byShard map[Key]*fallback
}

type fallback struct {
	snap    *storage.Snapshot
	created ids.Tick
	readers atomic.Int32 // in addition to byShard
}

func (f *fallback) release() {
	if f.readers.Add(-1) < 0 {
		_ = f.snap.Close() // nothing was written
	}
}

// keepFallback is called before a shard with the mark m is overwritten by a partial copy.
func (s *Shipper) keepFallback(k Key, m Mark) {
	if !m.Live() || m.Copying || !s.deps.Node.Irreplaceable(k.View) {
		return
	}
	all := &s.fallbacks
	all.mu.Lock()
	defer all.mu.Unlock()
	if old := all.byShard[k]; old != nil {
		old.release()
	} else if all.byShard == nil {
		all.byShard = map[Key]*fallback{}
	}
	all.byShard[k] = &fallback{snap: s.deps.Store.Snapshot(), created: m.Created}
}

// HasFallback reports whether this node can fetch an earlier state of a shard from itself.
func (s *Shipper) HasFallback(k Key) bool {
	s.fallbacks.mu.Lock()
	defer s.fallbacks.mu.Unlock()
	return s.fallbacks.byShard[k] != nil
}

// snapshotOf returns a snapshot with the newest complete state of a shard, if there is any.
func (s *Shipper) snapshotOf(k Key) (_ *storage.Snapshot, release func()) {
	s.fallbacks.mu.Lock()
	defer s.fallbacks.mu.Unlock()
	current := &fallback{snap: s.deps.Store.Snapshot()}
	f := s.fallbacks.byShard[k]
	if f == nil || isComplete(current.snap, k) {
		return current.snap, current.release
	}
	current.release()
	f.readers.Add(1)
	return f.snap, f.release
}

func isComplete(r storage.Reader, k Key) bool {
	m, err := ReadMark(r, k)
	return err == nil && m.Live() && !m.Copying
}

// ReleaseFallbacks closes the snapshots of the shards that are complete again, or that are not wanted. Call it periodically.
func (s *Shipper) ReleaseFallbacks(wanted func(k Key, created ids.Tick) bool) {
	s.fallbacks.mu.Lock()
	none := len(s.fallbacks.byShard) == 0
	s.fallbacks.mu.Unlock()
	if none {
		return
	}
	s.in.mu.Lock() // a shard is still complete between keepFallback and the commit of the first chunk
	defer s.in.mu.Unlock()
	s.fallbacks.drop(func(k Key, f *fallback) bool { return !wanted(k, f.created) || isComplete(s.deps.Store, k) })
}

func (all *fallbacks) drop(match func(Key, *fallback) bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for k, f := range all.byShard {
		if match(k, f) {
			f.release()
			delete(all.byShard, k)
		}
	}
}
