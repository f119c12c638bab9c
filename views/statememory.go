package views

import (
	"sync/atomic"

	"github.com/millrace/millrace/views/store"
)

// stateMemory sums the state that all targets of a node hold in memory. It is safe for concurrent use.
type stateMemory struct {
	cfg   *Config
	dirty atomic.Int64 // bytes that are not stored
	total atomic.Int64 // bytes, including caches
	warm  atomic.Int64 // targets with a significant cache

	deltas atomic.Int64 // bytes of stored output deltas, which total does not include
}

// tight reports whether the state in memory exceeds its limit.
func (m *stateMemory) tight() bool { return m.total.Load() > m.cfg.CacheBytes+m.cfg.DirtyBytes }

// cacheLimit returns the limit for one of the two generations of a target's cache, in bytes.
func (m *stateMemory) cacheLimit() int { return int(m.cfg.CacheBytes/max(1, m.warm.Load())) / 2 }

// stateUsage is one target's contribution to the sums of its node and its view. target.mu guards it.
type stateUsage struct {
	// immutable
	node *stateMemory
	view *view

	dirty     int          // bytes in node.dirty
	total     int          // bytes in node.total
	deltas    int          // bytes in node.deltas
	warm      bool         // counted in node.warm
	diskBytes atomic.Int64 // of the state, rows and output deltas; may be read without the lock
}

// setDirty records how many bytes the target has not stored, and returns the sum for all targets.
func (u *stateUsage) setDirty(bytes int) int64 {
	sum := u.node.dirty.Add(int64(bytes - u.dirty))
	u.dirty = bytes
	return sum
}

func (u *stateUsage) setTotal(bytes int) {
	u.node.total.Add(int64(bytes - u.total))
	u.view.stateMemory.Add(int64(bytes - u.total))
	u.total = bytes
}

// forgetDeltas frees the oldest stored output deltas beyond a limit in bytes, and records the rest.
func (u *stateUsage) forgetDeltas(data *store.Partition, limit int) {
	data.ForgetDeltas(limit)
	u.setDeltas(data.CachedDeltaBytes())
}

func (u *stateUsage) setDeltas(bytes int) {
	if bytes != u.deltas {
		u.node.deltas.Add(int64(bytes - u.deltas))
		u.deltas = bytes
	}
}

// setWarm records whether the target is among those that share the cache.
func (u *stateUsage) setWarm(warm bool) {
	switch {
	case warm && !u.warm:
		u.node.warm.Add(1)
	case !warm && u.warm:
		u.node.warm.Add(-1)
	}
	u.warm = warm
}

// measure records the size of the target's data in memory and on disk.
func (u *stateUsage) measure(data *store.Partition) {
	u.setTotal(data.Memory())
	u.diskBytes.Store(data.StoredBytes())
}

// free removes the target from the sums.
func (u *stateUsage) free() {
	u.setDirty(0)
	u.setTotal(0)
	u.setDeltas(0)
	u.setWarm(false)
}
