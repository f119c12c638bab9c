package store

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// Tables and keyed views are stored by row. A partition that queries scan also gets a column copy, which scans build and refresh. See "Column
// copies" in dataflow/columnscan/DESIGN.md.

const (
	// maxCopies bounds the partitions of a node that have a copy.
	maxCopies = 4096
	// copyIdle is how long a copy is kept without a scan.
	copyIdle = 24 * time.Hour
	// copyDiskShare is the part of the free disk space that all copies may take.
	copyDiskShare = 4
	// checkpointEvery is how often a copy's changed keys are stored. It must be well below the retention of output deltas.
	checkpointEvery = 10 * time.Second
	// flushEvery bounds how often the store is flushed to make new files durable.
	flushEvery = time.Minute
	// sweepEvery is how often the stored copies of partitions that this node does not run are deleted. Until then, they can be used again.
	sweepEvery = 30 * time.Minute
	// maintainPatience is how long Maintain waits for a busy partition.
	maintainPatience = 100 * time.Millisecond
)

// ErrStopped is the error of a CopySource that no longer runs.
var ErrStopped = errors.New("the partition has stopped")

// CopySource is the owner of a Partition. It must be comparable.
type CopySource interface {
	// WithRows calls fn while the partition does not change. last is the tick of the last output delta, or any later one that is stored
	// whenever all rows are. With stored, it stores the rows first. Errors: ErrStopped; those of ctx, of storing and of fn.
	WithRows(ctx context.Context, stored bool, fn func(p *Partition, last ids.Tick) error) error
}

// CopyStore is the state store.
type CopyStore interface {
	storage.Reader
	NewBatch() *storage.Batch
	Commit(b *storage.Batch, sync bool) error
	Flush() error
	Tight() bool
}

// Copies is the column copies of a node. Its exported fields are set before the first use, and it is safe for concurrent use.
type Copies struct {
	Store CopyStore
	// MaxMemory bounds the changed keys of all copies, in bytes.
	MaxMemory int64
	// MaxBuilders bounds the scans that build files at once.
	MaxBuilders int32
	// Account receives the growth of the memory that copies and their builders use.
	Account func(bytes int64)

	builders atomic.Int32
	memory   atomic.Int64 // of the parts and changed keys
	disk     atomic.Int64 // bytes of the files
	unsynced atomic.Int64 // bytes of files that a crash would lose

	// Only Maintain uses these.
	sweepAt, flushAt time.Time
	wasShort         bool // the disk was short of space in the last call

	// mu is held for every write to a copy's keys, so none follows its removal. It is locked after the lock of a CopySource.
	mu sync.Mutex
	of map[string]*columnCopy // by the prefix of their keys
}

// Copyable reports whether the rows can have a column copy: each is stored under its key.
func (c *Codec) Copyable() bool {
	return c.layout == keyed && c.ranked == nil && c.grouped == nil && c.retention == 0
}

func (o *Options) copyPrefix() []byte { return storage.CopyPrefix(o.Prefix(storage.SpaceLocal)) }

// find returns a partition's copy. It creates one without files if create is set. The caller holds the source's lock.
func (cs *Copies) find(src CopySource, p *Partition, last ids.Tick, create bool) *columnCopy {
	prefix := p.o.copyPrefix()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.of[string(prefix)]; c != nil && c.source == src {
		return c
	}
	if !create || len(cs.of) >= maxCopies || cs.deleteLocked(prefix) != nil {
		return nil
	}
	c := cs.addLocked(src, p, prefix)
	c.at, c.parts = position{last, p.rows.count}, []copyPart{{}}
	return c
}

func (cs *Copies) addLocked(src CopySource, p *Partition, prefix []byte) *columnCopy {
	c := &columnCopy{all: cs, source: src, codec: p.o.Codec, prefix: prefix, turn: make(chan struct{}, 1)}
	c.scanned.Store(time.Now().UnixNano())
	if cs.of == nil {
		cs.of = map[string]*columnCopy{}
	}
	cs.of[string(prefix)] = c
	return c
}

// Load resumes the stored copy of a partition that has just been restored, or deletes it if it does not describe these rows. It must precede the
// partition's first flush, which may discard output deltas that the copy has yet to follow. last is as in CopySource. Nothing depends on a copy,
// so there is no error.
func (cs *Copies) Load(src CopySource, p *Partition, last ids.Tick) {
	prefix := p.o.copyPrefix()
	cs.mu.Lock()
	cs.forgetLocked(cs.of[string(prefix)])
	var c *columnCopy
	if at, parts, ok := readManifest(cs.Store, prefix, p.o.Codec); ok && len(cs.of) < maxCopies {
		c = cs.addLocked(src, p, prefix)
		c.at, c.parts = at, parts
		c.turn <- struct{}{}
	}
	cs.mu.Unlock()
	if c == nil {
		return
	}
	defer c.unlock()
	err := c.findGarbage()
	if err == nil {
		var step followStep
		if step, err = c.nextStep(p, last); err == nil {
			err = c.apply(step)
		}
	}
	if err != nil {
		c.drop()
	}
}

// forgetLocked gives up a copy, which may be nil, but leaves its keys in the store.
func (cs *Copies) forgetLocked(c *columnCopy) {
	if c == nil || c.gone {
		return
	}
	c.setUsageLocked(0, 0)
	c.gone = true
	delete(cs.of, string(c.prefix))
}

// deleteLocked gives up the copy with a prefix, and deletes its keys.
func (cs *Copies) deleteLocked(prefix []byte) error {
	cs.forgetLocked(cs.of[string(prefix)])
	lo, hi := storage.PrefixRange(prefix)
	it, err := cs.Store.Iter(lo, hi)
	if err != nil {
		return err
	}
	found := it.First() // a range deletion slows down all readers, so none is written in vain
	if err := it.Close(); err != nil || !found {
		return err
	}
	b := cs.Store.NewBatch()
	defer b.Close()
	b.DeleteRange(lo, hi)
	return cs.Store.Commit(b, false)
}

// DropAll deletes all copies, also those of partitions that this node does not run. Later copies have only rows that exist after the call.
func (cs *Copies) DropAll() error {
	cs.mu.Lock()
	for _, c := range cs.of {
		cs.forgetLocked(c)
	}
	cs.mu.Unlock()
	return cs.sweep(true)
}

// sweep deletes the stored copies that are not in use, or all of them.
func (cs *Copies) sweep(all bool) error {
	prefixes, err := storedCopies(cs.Store)
	for _, prefix := range prefixes {
		cs.mu.Lock()
		if all || cs.of[string(prefix)] == nil {
			err = errors.Join(err, cs.deleteLocked(prefix))
		}
		cs.mu.Unlock()
	}
	return err
}

// storedCopies returns the prefixes of the copies in a store.
func storedCopies(r storage.Reader) (prefixes [][]byte, err error) {
	from, _ := storage.StateViewRange(0)
	_, end := storage.StateViewRange(^ids.StreamID(0))
	it, err := r.Iter(from, end)
	if err != nil {
		return nil, err
	}
	for it.SeekGE(from) {
		view, p, _, _, ok := storage.ParseStateKey(it.Key())
		if !ok {
			break
		}
		if lo, hi := storage.CopyRange(view, p); it.SeekGE(lo) && string(it.Key()) < string(hi) {
			prefixes = append(prefixes, lo)
		}
		_, from = storage.StatePartitionRange(view, p)
	}
	return prefixes, it.Close()
}

// hasRoom reports whether the copies may grow, on a disk with some free bytes.
func (cs *Copies) hasRoom(free uint64) bool {
	return uint64(cs.disk.Load()) < free/copyDiskShare && !cs.Store.Tight()
}

// Maintain follows the changes of all partitions with copies, stores what a restart needs, and deletes the copies that are not worth their
// space. It must be called every few seconds, by one goroutine. free returns the free disk space in bytes.
func (cs *Copies) Maintain(ctx context.Context, now time.Time, free func() uint64) error {
	cs.mu.Lock()
	all := slices.Collect(maps.Values(cs.of))
	cs.mu.Unlock()
	wasShort := cs.wasShort
	cs.wasShort = cs.Store.Tight() || len(all) > 0 && uint64(cs.disk.Load())/2 > free()/copyDiskShare
	if cs.wasShort && (!wasShort || cs.disk.Load() > 0) {
		return cs.DropAll()
	}
	// The copies that were scanned longest ago are the first to give up memory.
	scanned := make(map[*columnCopy]int64, len(all))
	for _, c := range all {
		scanned[c] = c.scanned.Load()
	}
	slices.SortFunc(all, func(a, b *columnCopy) int { return cmp.Compare(scanned[a], scanned[b]) })
	for _, c := range all {
		c.maintain(ctx, now)
	}
	// The state store has no WAL, and an idle one is never flushed.
	if unsynced := cs.unsynced.Load(); unsynced > 0 && 4*unsynced >= cs.disk.Load() && !now.Before(cs.flushAt) {
		cs.flushAt = now.Add(flushEvery)
		cs.unsynced.Add(-unsynced)
		if err := cs.Store.Flush(); err != nil {
			return err
		}
	}
	if cs.sweepAt.IsZero() {
		cs.sweepAt = now.Add(sweepEvery)
	}
	if now.Before(cs.sweepAt) {
		return nil
	}
	cs.sweepAt = now.Add(sweepEvery)
	return cs.sweep(false)
}
