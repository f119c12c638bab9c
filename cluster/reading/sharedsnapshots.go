package reading

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/views/progress"
)

// Finding a snapshot costs more than reading one row, so the statements by key of all sessions share one for each table or view. Its age cannot make
// a result stale, because each statement has its own row confirmed.

const (
	// tableSnapshotReuse is how long statements share the snapshot of a table.
	tableSnapshotReuse = 4 * time.Millisecond
	// viewSnapshotReuse is how long they share that of a view. Its tick includes writes that are this much younger than aMoment, so that the last of
	// these statements still sees all that it must.
	viewSnapshotReuse = 15 * time.Millisecond
	// maxSharedAge bounds the age of a shared tick. An older one belongs to a relation that lags, so many of its rows have changed since.
	maxSharedAge = time.Second
)

// sharedSnapshots caches the last snapshot of each table or view. Relations whose IDs map to the same slot replace each other.
type sharedSnapshots [64]snapshotSlot

type snapshotSlot struct {
	ready  atomic.Pointer[sharedSnapshot]
	lagged atomic.Pointer[time.Time] // when a lookup last waited in vain for a view to reach its tick
}

func (s *sharedSnapshots) slot(o *sql.Object) *snapshotSlot { return &s[o.ID%uint64(len(s))] }

type sharedSnapshot struct {
	catalog  *catalogcache.Snapshot
	relation *sql.Object
	expires  time.Time
	snapshot *Snapshot // must not be modified
}

// serves reports whether s, which may be nil, can be used for a relation now.
func (s *sharedSnapshot) serves(c *catalogcache.Snapshot, o *sql.Object) bool {
	return s != nil && s.catalog == c && s.relation == o && time.Until(s.expires) > 0
}

// sharedTableSnapshot returns a snapshot at a tick that this node's partitions of a table have reached, or nil.
func (gw *Gateway) sharedTableSnapshot(ctx context.Context, table *sql.Object) *Snapshot {
	c, slot := gw.catalog(), gw.shared.slot(table)
	if s := slot.ready.Load(); s.serves(c, table) {
		return s.snapshot
	}
	s := &sharedSnapshot{catalog: c, relation: table, expires: time.Now().Add(tableSnapshotReuse)}
	tick := gw.localTick(ctx, table)
	if tick == 0 {
		return nil
	}
	if s.snapshot = gw.SnapshotAt(ctx, table, tick); s.snapshot != nil {
		slot.ready.Store(s)
	}
	return s.snapshot
}

// sharedViewSnapshot returns a snapshot of a view at a tick that includes mustSee and all but the most recent writes, or nil. It asks no node: the
// row's primary waits for that tick if necessary.
func (gw *Gateway) sharedViewSnapshot(ctx context.Context, view *sql.Object, mustSee ids.Tick) *Snapshot {
	c, slot := gw.catalog(), gw.shared.slot(view)
	if s := slot.ready.Load(); s.serves(c, view) && s.snapshot.Tick >= mustSee {
		return s.snapshot
	}
	// Only Readable requests a tick for the session's own writes, and accepts an older one from a view that lags.
	if at := slot.lagged.Load(); mustSee > gw.applied.Clock.ClosedBefore(0) || at != nil && time.Since(*at) < maxSharedAge {
		return nil
	}
	s := &sharedSnapshot{catalog: c, relation: view, expires: time.Now().Add(viewSnapshotReuse)}
	tick := max(gw.awaits(), gw.settledTick(), progress.WholeTick(mustSee))
	if s.snapshot = gw.SnapshotAt(ctx, view, tick); s.snapshot != nil {
		slot.ready.Store(s)
	}
	return s.snapshot
}

// localTick returns a recent tick at which this node can read a table in all partitions that it leads. If it leads none, the tick is one that the other
// nodes have probably reached. It returns 0 if the table lags.
func (gw *Gateway) localTick(ctx context.Context, table *sql.Object) ids.Tick {
	c := gw.catalog()
	if c.Views[ids.StreamID(table.ID)] == nil {
		return 0
	}
	parts := slices.DeleteFunc(c.ViewPartitions(table.ID), func(p ids.PartitionID) bool { return ids.NodeID(c.State.Partitions[p].Primary) != gw.self })
	if len(parts) == 0 {
		return gw.settledTick()
	}
	// A partition that has just moved here may have to rebuild its rows. Only Readable waits for that.
	ctx, cancel := context.WithTimeout(ctx, apart)
	defer cancel()
	done, err := gw.views.BeginRead(ctx, ids.StreamID(table.ID), parts, 0)
	if err != nil || len(done) == 0 {
		return 0
	}
	tick := slices.Min(done)
	if len(parts) < c.ViewWidth(table.ID) {
		tick = gw.reached.before(tick, time.Now())
	}
	if gw.applied.TickAge(tick) <= maxSharedAge {
		return tick
	}
	return 0
}

// reachedTicks remembers the ticks that this node has reached. Other nodes may close a tick a moment later, so a shared snapshot uses an earlier one.
type reachedTicks struct {
	mu          sync.Mutex
	older, last ids.Tick
	at          time.Time // when last was reached
}

// apart is how long others may need to reach a tick after this node, while they have transactions that hold it back.
const apart = 10 * time.Millisecond

// before takes a tick that is reached now, and returns one that was reached a moment ago, or this one after a pause.
func (r *reachedTicks) before(tick ids.Tick, now time.Time) ids.Tick {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch since := now.Sub(r.at); {
	case since > 10*apart:
		r.older, r.last, r.at = tick, tick, now
	case since > apart:
		r.older, r.last, r.at = r.last, max(r.last, tick), now
	}
	return r.older
}
