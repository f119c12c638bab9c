package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

// Backups creates the Archives from which backups read this node's logs. It tracks the open ones, because index sweeps, eviction and the
// collection of segments must wait for them.
type Backups struct {
	replicas  *replicaTable
	store     *storage.Store
	rebuilt   *rebuiltCache
	copyLimit *rate.Limiter

	// The arguments of replica.New, for the replica with which an Archive replays entries.
	node          ids.NodeID
	boot          uint64
	opt           *replica.Options
	producerCache int

	open atomic.Int32 // the number of open Archives

	mu    sync.Mutex // guards began and uncut
	began map[*Archive]time.Time
	uncut map[*Archive]bool
}

// NewArchive returns an Archive of the partitions whose primary is here. The caller must close it.
//
// Errors: Unavailable while a new primary has not reached all in-sync replicas, and therefore does not know which entries are committed.
func (b *Backups) NewArchive() (*Archive, error) {
	a := &Archive{backups: b, parts: map[ids.PartitionID]*archived{}}
	var err error
	b.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		switch r := hd.r; {
		case hd.r.Removed() || r.Role() != replica.RolePrimary:
		case !r.Established():
			err = fault.New(fault.Unavailable, "partition %d: the new primary has not reached the other replicas yet; retry", r.ID())
		default:
			a.parts[r.ID()] = &archived{id: r.ID(), hd: hd, term: r.Term()}
		}
	})
	if err != nil {
		return nil, err
	}
	b.open.Add(1)
	b.begin(a)
	a.before = b.store.Snapshot()
	return a, nil
}

func (b *Backups) begin(a *Archive) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.began == nil {
		b.began, b.uncut = map[*Archive]time.Time{}, map[*Archive]bool{}
	}
	b.began[a], b.uncut[a] = time.Now(), true
}

func (b *Backups) cut(a *Archive) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.uncut, a)
}

func (b *Backups) end(a *Archive) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.began, a)
	delete(b.uncut, a)
}

// cutPending reports whether a backup is between its two snapshots. Nothing may be evicted then: a batch from before the backup's tick could be missing
// from both snapshots, while the entry of its segment came after the tick.
func (b *Backups) cutPending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.uncut) > 0
}

// OldestBackup returns when the oldest running backup began. It may need segments that no manifest names yet.
func (b *Backups) OldestBackup() (began time.Time, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, t := range b.began {
		if !ok || t.Before(began) {
			began, ok = t, true
		}
	}
	return began, ok
}
