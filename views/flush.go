package views

import (
	"errors"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/store"
)

// settle updates the memory accounts after some work, and flushes if the target's changes are too large or too old. Called with mu held.
func (t *target) settle(c *progress.Cut) error {
	if c != nil && c.Tick <= t.applied {
		t.positions.cut = *c
	}
	dirty := t.data.UnstoredBytes()
	total := t.usage.setDirty(dirty)
	age := time.Duration(0)
	if !t.timer.clean() {
		age = time.Since(t.timer.dirtyFrom)
	}
	cfg, inv := &t.rt.cfg, t.rt.all.Load()
	spent := t.data.ForgetSpent()
	t.usage.measure(t.data)
	if t.rt.usage.tight() && t.data.ForgetOld() {
		t.usage.measure(t.data)
	}
	// Up to this size, a target neither flushes for the sake of the others nor counts among those that share the cache.
	little := min(store.ArenaChunk, max(inv.share(min(cfg.DirtyBytes, cfg.CacheBytes))/2, store.LeastChunk))
	t.usage.setWarm(t.usage.total > little)
	t.data.SetLimit(t.rt.usage.cacheLimit())
	// Larger batches would overflow the buffer from which replicas are served.
	t.timer.loading = t.data.Loading() && !t.writer.Followed()
	old := t.timer.maxAge(t.backfilling())
	t.timer.soon.Store(age > old/2 || total > cfg.DirtyBytes/2)
	if int64(dirty) > cfg.DirtyBytes/2 || (total > cfg.DirtyBytes || spent && total > cfg.DirtyBytes/2) && dirty > little ||
		int64(t.data.PlacedBytes()) > cfg.DirtyBytes/2 || t.data.Overfull() || age > old {
		t.ops.account.Begin(t.backfilling())
		defer t.ops.account.End()
		return t.flush()
	}
	t.usage.forgetDeltas(t.data, inv.share(cfg.RecentBytes))
	return nil
}

// recentTicks is how long stored output deltas stay in memory for readers and subscribers, which seldom lag further. Stages may lag further.
const recentTicks = ids.Tick(3_000_000)

// batchSlack is the space in a batch for what BatchBytes does not count, such as the positions.
const batchSlack = 16 << 10

// flush stores all changes in one batch. In the middle of a tick that was pushed early, it stores the previous state, because operators change
// their state only at the end of a tick. In a backfill, the positions cover all chunks that were pushed, so endPieces must come first. Called
// with mu held.
func (t *target) flush() error {
	if t.closed || !t.begun() || t.partial != 0 && t.backfilling() {
		return nil
	}
	// The readers are stored first, so that less output is still needed; see handoff.go.
	if err := t.flushReaders(); err != nil {
		return err
	}
	began := time.Now()
	t.catchCut()
	low := t.output.needed(t.applied)
	if err := t.output.expireRows(t.data, began, t.applied, low); err != nil {
		return err
	}
	size := t.data.BatchBytes(low)
	b := t.rt.store.NewBatchOf(size + size/16 + batchSlack) // a full batch would be copied to one twice as large
	defer b.Close()
	t.data.Write(b)
	t.output.trim(b, t.data, t.applied, low)
	// The requests are read before the decision, so that the next flush serves one that arrives in between.
	stored := storedCut{at: began, rowsIn: t.rows.totalIn(), releases: t.rt.durability.requests.Load(), repeated: t.positions.repeatsTick(t.applied)}
	withPositions := t.positions.due(began, t.applied, stored.rowsIn, t.group)
	if err := t.positions.writeProgress(b, t.describe(), withPositions); err != nil {
		return err
	}
	if err := t.commit(b); err != nil {
		return err
	}
	t.data.Written(t.rt.usage.tight())
	t.usage.measure(t.data)
	if len(*t.output.readers.Load()) == 0 && t.applied > recentTicks {
		t.data.ForgetOlderDeltas(t.applied - recentTicks)
	}
	t.usage.forgetDeltas(t.data, t.rt.all.Load().share(t.rt.cfg.RecentBytes))
	t.usage.setDirty(0)
	t.timer.flushed(began)
	if withPositions {
		t.positions.stored(stored)
	} else {
		t.positions.last.outdated = true
	}
	return nil
}

// begun reports whether the target has anything to store. In a backfill it has nothing before its group has begun.
func (t *target) begun() bool {
	if !t.backfilling() || t.group == nil {
		return true
	}
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	return t.group.state.MayBegin()
}

// commit commits a flush. An unfinished backfill is not shipped if it cannot be resumed. Called with mu held.
func (t *target) commit(b *storage.Batch) error {
	if t.backfilling() && !t.plan.ResumesBackfill() {
		return t.rt.store.Commit(b, false)
	}
	return t.writer.Commit(b, t.applied, t.data.FloorAfter(), !t.timer.clean())
}

// catchCut advances applied and the positions to the group's frontier, unless the target has input waiting. Called with mu held.
func (t *target) catchCut() {
	g := t.group
	g.mu.Lock()
	defer g.mu.Unlock()
	g.catchUp()
	if applied, at, ok := g.state.Rest(t.at, t.applied); ok {
		t.applied, t.positions.cut, t.positions.arrivals = applied, at, g.state.Arrivals()
	}
}

// house does the periodic work: it flushes old changes, and positions that have advanced without rows. It skips a target that is busy, whose
// worker flushes afterwards in settle.
func (t *target) house(now time.Time, refresh bool) error {
	if !t.mu.TryLock() {
		return nil
	}
	defer t.mu.Unlock()
	if f := t.view.failed.Load(); f != nil && !t.closed {
		t.spoiled(f.err) // frees its memory
	}
	if t.closed || t.view.halted() {
		return nil
	}
	t.rested(now)
	blocked := t.group.unblock(t, false)
	due := !t.timer.clean() && now.Sub(t.timer.dirtyFrom) >= t.timer.maxAge(t.backfilling())
	if refresh && t.timer.clean() {
		t.group.mu.Lock()
		due = t.group.state.Arrivals() != t.positions.arrivals
		t.group.mu.Unlock()
	}
	if t.positions.last.repeated && !due {
		done, flushed := t.quiet()
		due = flushed && done > t.applied
	}
	due = due || t.timer.clean() && t.positions.last.outdated && t.positions.expired(now)
	due = due || t.view.switching.Load() && t.timer.clean() && !t.backfilling() // the wider input lacks older changes
	due = due || t.view.patching.Load() && !t.backfilling()
	if !due && !blocked && !(t.timer.clean() && t.hasExpired(now)) {
		t.timer.idle.Store(t.isIdle(now))
		return nil
	}
	if err := t.endPieces(); err != nil {
		return err
	}
	err := t.flush()
	if errors.Is(err, fault.Of(fault.Exhausted)) {
		return nil // again next time
	}
	if err == nil && blocked {
		t.group.unblock(t, true)
		t.rt.sched.Wake(t)
	}
	return err
}

// isIdle reports whether the passing of time alone can give house nothing to do. Called with mu held.
func (t *target) isIdle(now time.Time) bool {
	stored := t.timer.clean() && t.partial == 0 && !t.positions.last.repeated && !t.positions.last.outdated
	expires := t.view.Plan.Retention != 0 || t.plan.Timed()
	return stored && !expires && !t.backfilling() && !t.usage.warm && now.Sub(t.ops.worked) >= memory.ScratchIdle
}
