package partition

import (
	"cmp"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

// openCuts is the backups that this node takes part in, as far as tiered storage has to respect them.
type openCuts struct {
	mu    sync.Mutex
	began map[*Archive]time.Time
	uncut map[*Archive]bool
}

func (c *openCuts) begin(a *Archive) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.began == nil {
		c.began, c.uncut = map[*Archive]time.Time{}, map[*Archive]bool{}
	}
	c.began[a], c.uncut[a] = time.Now(), true
}

func (c *openCuts) cut(a *Archive) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.uncut, a)
}

func (c *openCuts) end(a *Archive) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.began, a)
	delete(c.uncut, a)
}

// pending reports whether a backup is between its two snapshots. Nothing may be evicted then: a batch from before the backup's tick could be missing
// from both snapshots, while the entry of its segment came after the tick.
func (c *openCuts) pending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.uncut) > 0
}

// OldestBackup returns when the oldest running backup began. It may need segments that no manifest names yet.
func (h *Host) OldestBackup() (began time.Time, ok bool) {
	h.cuts.mu.Lock()
	defer h.cuts.mu.Unlock()
	for _, t := range h.cuts.began {
		if !ok || t.Before(began) {
			began, ok = t, true
		}
	}
	return began, ok
}

// Segments calls fn for each segment that a partition's log names as of the tick.
func (a *Archive) Segments(id ids.PartitionID, fn func(tiering.SegmentFile) error) error {
	p := a.parts[id]
	for _, x := range p.streams {
		var own error
		visit, next := visitFiles(fn, &own), x.Start
		// As for the entries, the older snapshot has what retention has removed since, and the newer one what was appended.
		for _, snapshot := range []*storage.Snapshot{a.before, a.after} {
			err := logformat.ScanSegments(snapshot, id, x.Stream, next, func(g *logformat.Segment) bool {
				if g.At.LSN > p.end {
					return false
				}
				next = g.End
				return visit(g)
			})
			if err = cmp.Or(err, own); err != nil {
				return err
			}
		}
	}
	return nil
}
