package reading

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views"
)

// Tables are stored by row, which makes full scans slow. A partition that queries scan therefore gets a column copy in the background.
// Later scans read the copy, except for the ranges of keys that have changed.

const (
	// maxCopies bounds the partitions that are tracked, each of which may have an open file.
	maxCopies = 512
	// copyIdle is how long a copy is kept without a scan.
	copyIdle = 24 * time.Hour
	// copyCost is about how many scans by row take as long as making a copy. A copy is made again only after that many.
	copyCost = 4
	// maxCopyDelay bounds the scans that must pass between two attempts.
	maxCopyDelay = 256
	// copyDiskShare is the part of the free disk space that all copies may take.
	copyDiskShare = 4
)

// logID names a table or view in one partition.
type logID struct {
	p      ids.PartitionID
	stream ids.StreamID
}

// columnCopies is a node's copies. The zero value has none, and is safe for concurrent use.
type columnCopies struct {
	mu sync.Mutex
	of map[logID]*copyState
}

// copyState describes the scans of one partition of a view.
type copyState struct {
	copy    *columnCopy // may be nil
	scanned time.Time
	byRow   int64 // rows that scans have read without a copy since the last attempt
	scans   int64 // how many full scans byRow must amount to before the next attempt
}

// acquire returns a partition's copy, or nil. It must be released.
func (cs *columnCopies) acquire(id logID) *columnCopy {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	s := cs.of[id]
	if s == nil || s.copy == nil {
		return nil
	}
	s.copy.users.Add(1)
	return s.copy
}

// noteScan records a scan that has read some rows without a copy. A partition is tracked from its first scan of at least minRows.
func (cs *columnCopies) noteScan(id logID, byRow, minRows int64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	s := cs.of[id]
	if s == nil {
		if byRow < minRows || len(cs.of) >= maxCopies {
			return
		}
		if s = (&copyState{scans: 1}); cs.of == nil {
			cs.of = map[logID]*copyState{}
		}
		cs.of[id] = s
	}
	s.scanned, s.byRow = time.Now(), s.byRow+byRow
}

// update calls fn for the state of a partition, if it is tracked. It forgets the partition if fn returns false.
func (cs *columnCopies) update(id logID, fn func(*copyState) (keep bool)) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if s := cs.of[id]; s != nil && !fn(s) {
		s.copy.release()
		delete(cs.of, id)
	}
}

// list returns the tracked partitions, and the size of their copies.
func (cs *columnCopies) list() (all []logID, bytes int64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, s := range cs.of {
		if s.copy != nil {
			bytes += s.copy.bytes()
		}
	}
	return slices.Collect(maps.Keys(cs.of)), bytes
}

// dropAll removes all copies.
func (cs *columnCopies) dropAll() {
	all, _ := cs.list()
	for _, id := range all {
		cs.update(id, func(*copyState) bool { return false })
	}
}

// ColumnCopier is the derived.Builder of column copies.
type ColumnCopier struct {
	copies  *columnCopies
	views   *views.Reader
	spill   *Spill
	limits  columnscan.Limits
	log     *slog.Logger
	guarded func(func() error) func() error
}

// ColumnCopier returns the builder of this node's copies.
func (pr *Partitions) ColumnCopier() *ColumnCopier {
	return &ColumnCopier{copies: &pr.copies, views: pr.views, spill: pr.spill, limits: pr.columnFile, log: pr.log, guarded: pr.guarded}
}

// Close removes all copies.
func (cc *ColumnCopier) Close() { cc.copies.dropAll() }

// Pass removes the copies that are no longer needed, and makes one that is due. It reports whether it has tried that.
func (cc *ColumnCopier) Pass(ctx context.Context, pace *derived.Pacer) (more bool) {
	all, bytes := cc.copies.list()
	if len(all) == 0 {
		return false
	}
	room := int64(cc.spill.free()/copyDiskShare) - bytes
	if room < -bytes/2 { // the disk is filling up
		cc.copies.dropAll()
		return false
	}
	var due *logID
	for _, id := range all {
		here, rows := cc.views.HasRanges(id.stream, id.p), cc.views.RowsNow(id.stream, id.p)
		cc.copies.update(id, func(s *copyState) bool {
			if here && due == nil && room > 0 && s.byRow > 0 && s.byRow >= s.scans*rows {
				due = &id
			}
			return here && time.Since(s.scanned) < copyIdle
		})
	}
	if pace.Begin(false); due == nil || pace.Slowed() { // a slow copy would hold its snapshot for long
		return false
	}
	var made *columnCopy
	err := cc.guarded(func() (err error) { made, err = cc.buildCopy(ctx, *due, room, pace); return err })()
	if err != nil && ctx.Err() == nil && !fault.Retryable(err) && fault.KindOf(err) != fault.NotFound && !errors.Is(err, errNoRoomForCopy) {
		cc.log.Warn("could not make a column copy; queries will read the rows instead", "view", due.stream, "partition", due.p, "error", err)
	}
	cc.copies.update(*due, func(s *copyState) bool {
		if s.byRow, s.scans = 0, min(2*s.scans, maxCopyDelay); made != nil {
			s.copy, made, s.scans = made, s.copy, copyCost
		}
		return true
	})
	made.release()
	return true
}

// scanCopied pushes all rows of a view's partition to a scan, with the help of its copy. pick has the scan's columns, and byRow pushes rows
// with all columns. It returns false if there is no usable copy.
func (pr *Partitions) scanCopied(ctx context.Context, id logID, s *PartitionScan, stage *plan.Stage, pick []int, skipped []bool, counts *scanCounts,
	byRow func(*record.Delta) error) (bool, error) {
	c := pr.copies.acquire(id)
	if c == nil {
		return false, nil
	}
	defer c.release()
	names := make([]string, len(pick))
	for i, column := range pick {
		names[i] = strconv.Itoa(column)
	}
	scanner := columnscan.NewRowScanner(columnscan.Config{Stage: stage, Now: s.Tick, Cutoff: s.cutoff, Step: s.task.Check}, stage.Ops[s.leaf].Schema, names)
	defer scanner.Close()
	return pr.views.ReadChanged(ctx, id.stream, id.p, s.asOf, c.ranges, skipped, func(i int) (bool, error) { return c.scan(i, scanner, s, counts) }, byRow)
}
