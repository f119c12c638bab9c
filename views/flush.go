package views

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/store"
)

// stateMemory sums the state that all targets hold in memory. Each target remembers its own contribution.
type stateMemory struct {
	dirty atomic.Int64 // bytes that are not stored
	total atomic.Int64 // bytes, including caches
	warm  atomic.Int64 // targets with a significant cache
}

// flushPacer lengthens the interval between flushes while they are expensive.
type flushPacer struct {
	interval time.Duration // Config.FlushInterval
	spent    atomic.Int64  // nanoseconds in flushes since the last call of adjust
	delay    atomic.Int64  // nanoseconds added to interval
}

// touched notes that something isn't stored.
func (t *target) touched() {
	if t.dirtyFrom.IsZero() {
		t.dirtyFrom = time.Now()
	}
}

// settle keeps the target within its bounds after some work. Called with mu held.
func (t *target) settle(c *progress.Cut) error {
	if c != nil && c.Tick <= t.applied {
		t.cut = *c
	}
	dirty := t.data.UnstoredBytes()
	total := t.rt.usage.dirty.Add(int64(dirty - t.accounted))
	t.accounted = dirty
	age := time.Duration(0)
	if !t.dirtyFrom.IsZero() {
		age = time.Since(t.dirtyFrom)
	}
	cfg := &t.rt.cfg
	spent := t.data.ForgetSpent()
	memory := t.countTables()
	if t.rt.tight() && t.data.ForgetOld() {
		memory = t.countTables()
	}
	// What a target of many may have before it is asked to flush, or counts among those that share the cache.
	little := min(store.ArenaChunk, max(t.rt.share(min(cfg.DirtyBytes, cfg.CacheBytes))/2, store.LeastChunk))
	if warm := memory > little; warm != t.warm {
		t.warm = warm
		if warm {
			t.rt.usage.warm.Add(1)
		} else {
			t.rt.usage.warm.Add(-1)
		}
	}
	t.setLimit()
	old := t.flushAge()
	t.wantsCut.Store(age > old/2 || total > cfg.DirtyBytes/2)
	if int64(dirty) > cfg.DirtyBytes/2 || (total > cfg.DirtyBytes || spent && total > cfg.DirtyBytes/2) && dirty > little ||
		int64(t.data.PlacedBytes()) > cfg.DirtyBytes/2 || t.data.Overfull() || age > old {
		t.account.Begin(t.applied < t.view.Created)
		defer t.account.End()
		return t.flush()
	}
	t.data.ForgetDeltas(t.rt.share(cfg.RecentBytes))
	return nil
}

// countTables tells the runtime what the target's state takes in memory, and returns it, in bytes.
func (t *target) countTables() int {
	memory := t.data.Memory()
	t.rt.usage.total.Add(int64(memory - t.counted))
	t.view.stateMemory.Add(int64(memory - t.counted))
	t.diskBytes.Store(t.data.StoredBytes())
	t.counted = memory
	return memory
}

// setLimit gives the target's caches their share, of which each holds two generations.
func (t *target) setLimit() {
	t.data.SetLimit(int(t.rt.cfg.CacheBytes/max(1, t.rt.usage.warm.Load())) / 2)
}

// flushAge is how old what isn't stored may get.
func (t *target) flushAge() time.Duration {
	age := max(t.rt.cfg.FlushInterval+time.Duration(t.rt.pacer.delay.Load()), 20*t.flushTook)
	if t.applied < t.view.Created {
		age = max(age, 30*t.rt.cfg.FlushInterval)
	}
	return age
}

// slowestFlushes is how many times FlushInterval changes stay in memory at most because of the flushPacer: after a failover so much of the logs is
// read again.
const slowestFlushes = 4

// adjust lets all targets flush less often while that takes more than a twentieth of the time: each of thousands takes little, and
// what changes again and again is written once.
func (p *flushPacer) adjust(since time.Duration) {
	took, wait := time.Duration(p.spent.Swap(0)), time.Duration(p.delay.Load())
	step := p.interval / 4
	switch {
	case took > since/20:
		wait = min(wait+step, (slowestFlushes-1)*p.interval)
	case took < since/40:
		wait = max(wait-step, 0)
	}
	p.delay.Store(int64(wait))
}

// recentTicks is for how long stored output deltas stay in memory for readers and subscribers, who are seldom further behind. Stages may be.
const recentTicks = ids.Tick(3_000_000)

// batchSlack is room in a batch for what isn't counted: the positions, and what belongs to few entries.
const batchSlack = 16 << 10

// flush stores everything that isn't, in one batch. Called with mu held. In the middle of a tick that was pushed early that is what was
// before it: operators change their state at its end alone. In the history positions are those behind all pieces that were pushed, so
// these have to end first.
func (t *target) flush() error {
	if t.closed || !t.begun() || t.partial != 0 && t.applied < t.view.Created {
		return nil
	}
	if err := t.flushReaders(); err != nil {
		return err
	}
	began := time.Now()
	t.catchCut()
	low := t.needed()
	if err := t.expireRows(began, low); err != nil {
		return err
	}
	size := t.data.BatchBytes(low)
	b := t.rt.store.NewBatchOf(size + size/16 + batchSlack) // once full it would be copied to one twice as large
	defer b.Close()
	t.data.Write(b)
	t.trim(b, low)
	releases, withPositions, repeated := t.rt.durability.requests.Load(), t.positionsDue(began), t.repeatsTick()
	if err := t.writeProgress(b, withPositions); err != nil {
		return err
	}
	if err := t.commit(b); err != nil {
		return err
	}
	t.data.Written(t.rt.tight())
	t.countTables()
	if len(*t.outs.Load()) == 0 && t.applied > recentTicks {
		t.data.ForgetOlderDeltas(t.applied - recentTicks)
	}
	t.data.ForgetDeltas(t.rt.share(t.rt.cfg.RecentBytes))
	t.rt.usage.dirty.Add(int64(-t.accounted))
	t.accounted, t.dirtyFrom, t.flushTook = 0, time.Time{}, time.Since(began)
	t.rt.pacer.spent.Add(int64(t.flushTook))
	if t.positions.outdated = !withPositions; withPositions {
		t.positions = storedCut{at: began, rowsIn: t.allRowsIn(), releases: releases, repeated: repeated}
		if !repeated {
			t.noteSaved()
		}
	}
	return nil
}

// noteSaved notes the positions that are stored by now, for who can't wait for mu. Called with mu held.
func (t *target) noteSaved() {
	t.saved.Store(&shipping.Positions{Tick: t.writer.Tick(), Cut: t.cut})
}

// begun tells whether the target has anything to store: in the history not before its group has begun.
func (t *target) begun() bool {
	if t.applied >= t.view.Created || t.group == nil {
		return true
	}
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	return t.group.state.MayBegin()
}

// trim adds the newest output deltas to a batch, and the deletion of what nobody needs any more: of the last stage what
// lies further back than the retention, and of all what those who read it have taken for good.
func (t *target) trim(b *storage.Batch, low ids.Tick) {
	if t.plan.Last {
		t.data.KeepDeltas(t.neededByIrreplaceable)
		low = t.withSinks(low)
		maxBytes := int64(t.rt.share(t.rt.cfg.RetainBytes))
		if t.view.hasSubTicks() && low < t.subTick && t.applied < t.subTick+bulkRetention {
			maxBytes = math.MaxInt64 // a dependent view would have to be recomputed, and a sink to start over
		}
		t.late.Store(t.data.Trim(b, t.applied, t.history(), maxBytes, low))
		return
	}
	// Dropped too early it would be computed again and again: what bounds it is the room on the disk, without which
	// nothing more is taken.
	t.data.Trim(b, t.applied, 0, math.MaxInt64, low)
	if t.base && t.applied >= t.view.Created && low >= t.view.Created {
		t.base = false
		t.data.DropRows(b)
	}
}
