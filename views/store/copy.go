package store

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

const (
	// changeCost is about how many rows can be copied again in the time in which a scan merges one changed row.
	changeCost = 8
	// followBytes bounds the output deltas that a copy reads at a time, unless one is larger.
	followBytes = 4 << 20
	// changeOverhead and partOverhead are the memory of a changed key and of a part, besides the bytes of the key.
	changeOverhead, partOverhead = 48, 128
)

var (
	errCopyDropped  = errors.New("the column copy has been dropped")
	errCopyOutdated = errors.New("the output deltas do not lead from the column copy to the rows")
)

// columnCopy is the copy of one partition's rows. Its parts divide all keys among them.
//
// Invariant: if the row of a key in a part's file differs from its row as of any tick from the building of that file up to at.tick, the part lists
// the key as changed. The list may have other keys too.
type columnCopy struct {
	all    *Copies
	source CopySource
	codec  *Codec
	prefix []byte // of its keys in the store

	scanned  atomic.Int64 // Unix nanoseconds
	building atomic.Bool  // set with turn held. Only the scan that has set it changes the bounds of parts.
	pause    atomic.Int32 // scans that build nothing, after building has failed

	// turn guards the following fields. It is a channel so that waiting can end with a context, and is taken before the source's lock.
	turn     chan struct{}
	at       position
	parts    []copyPart
	garbage  []uint64 // stored files that no part has
	unstored bool     // the stored manifest is out of date
	storedAt time.Time

	// Copies.mu guards these.
	gone         bool
	memory, disk int64
}

// position identifies a state of the rows. The count is redundant, and exposes changes that have no output delta.
type position struct {
	tick  ids.Tick
	count int64
}

// copyPart is the rows from its start up to that of the next part. Scans hold copies of it, so changes is replaced and never modified.
type copyPart struct {
	start   string       // a stored key; empty in the first part
	file    *copyFile    // nil: the rows must be read from the store
	changes []*keyChange // in order
}

// copyFile is a column file with the rows of a part, in the order of their keys. Its columns are named by their positions.
type copyFile struct {
	id      uint64 // random, and repeated in the file's metadata
	rows    int    // 0: nothing is stored
	bytes   int64
	merged  atomic.Int64 // changed rows that scans have merged with it
	damaged atomic.Bool
}

// keyChange is a key whose row may differ from that in a file.
type keyChange struct {
	key   string
	place atomic.Int32 // 0 until a scan has searched the file; see locate
}

// locate records the number of the file's rows below the key, and whether the next one has it.
func (k *keyChange) locate(row int, found bool) {
	place := int32(row+1) << 1
	if found {
		place++
	}
	k.place.Store(place)
}

// located returns what locate has recorded. row is negative before that.
func (k *keyChange) located() (row int, found bool) {
	place := k.place.Load()
	return int(place>>1) - 1, place&1 == 1
}

// changed reports whether the part lists a key.
func (p *copyPart) changed(key []byte) bool {
	i := sort.Search(len(p.changes), func(i int) bool { return p.changes[i].key >= string(key) })
	return i < len(p.changes) && p.changes[i].key == string(key)
}

// withKeys returns a new list with the changes and some keys, which may be among them.
func withKeys(changes []*keyChange, keys []string) []*keyChange {
	out := make([]*keyChange, 0, len(changes)+len(keys))
	for _, key := range keys {
		n, found := slices.BinarySearchFunc(changes, key, func(k *keyChange, key string) int { return strings.Compare(k.key, key) })
		if out, changes = append(out, changes[:n]...), changes[n:]; !found {
			out = append(out, &keyChange{key: key})
		}
	}
	return append(out, changes...)
}

// partOf returns the index of the part that has a key.
func (c *columnCopy) partOf(key []byte) int {
	return sort.Search(len(c.parts), func(i int) bool { return c.parts[i].start > string(key) }) - 1
}

func (c *columnCopy) lock(ctx context.Context) error {
	select {
	case c.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *columnCopy) unlock() { <-c.turn }

// drop deletes the copy. If that fails, a later sweep or the partition's next copy does.
func (c *columnCopy) drop() {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if !c.gone {
		_ = c.all.deleteLocked(c.prefix)
	}
}

// discard gives up a part's file.
func (c *columnCopy) discard(p *copyPart) {
	if p.file != nil && p.file.rows > 0 {
		c.garbage = append(c.garbage, p.file.id)
	}
	p.file, p.changes, c.unstored = nil, nil, true
}

// measure updates the node's sums after the parts have changed.
func (c *columnCopy) measure() {
	var memory, disk int64
	for i := range c.parts {
		p := &c.parts[i]
		if memory += int64(partOverhead + len(p.start)); p.file != nil {
			disk += p.file.bytes
		}
		for _, k := range p.changes {
			memory += int64(changeOverhead + len(k.key))
		}
	}
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if !c.gone {
		c.setUsageLocked(memory, disk)
	}
}

func (c *columnCopy) setUsageLocked(memory, disk int64) {
	c.all.Account(memory - c.memory)
	c.all.memory.Add(memory - c.memory)
	c.all.disk.Add(disk - c.disk)
	c.memory, c.disk = memory, disk
}

// followStep is some output deltas after a copy's position.
type followStep struct {
	deltas []TickDelta
	last   bool     // they are all that exist
	now    position // of the partition
}

// nextStep reads the next output deltas. The caller holds the source's lock.
func (c *columnCopy) nextStep(p *Partition, last ids.Tick) (step followStep, err error) {
	step = followStep{last: true, now: position{last, p.rows.count}}
	if c.at.tick > last {
		return step, errCopyOutdated
	}
	if c.at.tick < last {
		step.deltas, step.last, err = p.deltas.between(p.o.Store, c.at.tick, last, followBytes)
	}
	return step, err
}

// follow advances the copy to the partition's current rows. It drops the copy if that is impossible.
func (c *columnCopy) follow(ctx context.Context) error {
	for {
		var step followStep
		var failure error
		err := c.source.WithRows(ctx, false, func(p *Partition, last ids.Tick) error {
			step, failure = c.nextStep(p, last)
			return nil
		})
		if err != nil {
			return err
		}
		if failure == nil && step.last && step.now == c.at {
			return nil
		}
		if failure == nil {
			failure = c.apply(step)
		}
		if failure != nil {
			c.drop()
		}
		if failure != nil || step.last {
			return failure
		}
	}
}

// apply lists the keys of some output deltas as changed. It discards the files that have too many to be useful, or for which there is no memory.
func (c *columnCopy) apply(step followStep) error {
	added := map[int]map[string]struct{}{} // by part
	room := c.all.MaxMemory - c.all.memory.Load()
	var key []byte
	for _, td := range step.deltas {
		d, err := td.Decoded(c.codec.changes)
		if err != nil {
			return err
		}
		for i := range d.N {
			c.at.count += d.Weight(i)
			key = c.codec.appendKey(key[:0], d, i)
			n := c.partOf(key)
			p := &c.parts[n]
			if _, known := added[n][string(key)]; p.file == nil || known || p.changed(key) {
				continue
			}
			if room -= int64(changeOverhead + len(key)); room < 0 || (len(p.changes)+len(added[n]))*changeCost > p.file.rows {
				c.discard(p)
				delete(added, n)
				continue
			}
			if added[n] == nil {
				added[n] = map[string]struct{}{}
			}
			added[n][string(key)] = struct{}{}
		}
		c.at.tick, c.unstored = td.Tick, true
	}
	for n, keys := range added {
		c.parts[n].changes = withKeys(c.parts[n].changes, slices.Sorted(maps.Keys(keys)))
	}
	if c.measure(); step.last {
		if c.at.tick = step.now.tick; c.at != step.now {
			return errCopyOutdated
		}
	}
	return nil
}

// shed discards the files with at least the average number of changed keys.
func (c *columnCopy) shed() {
	total := 0
	for i := range c.parts {
		total += len(c.parts[i].changes)
	}
	for i := range c.parts {
		if p := &c.parts[i]; len(p.changes) > 0 && len(p.changes)*len(c.parts) >= total {
			c.discard(p)
		}
	}
	c.measure()
}

// commit commits a batch with keys of the copy, unless the copy has been dropped or its partition has stopped. A partition is always stopped
// before its state is deleted, so the batch cannot leave keys behind. stored is as in CopySource.
func (c *columnCopy) commit(ctx context.Context, b *storage.Batch, stored bool) error {
	return c.source.WithRows(ctx, stored, func(*Partition, ids.Tick) error {
		c.all.mu.Lock()
		defer c.all.mu.Unlock()
		if c.gone {
			return errCopyDropped
		}
		return c.all.Store.Commit(b, false)
	})
}

// checkpoint stores the manifest, and deletes the files that it no longer lists. The rows are stored first, so that no crash leaves a manifest
// that is ahead of them.
func (c *columnCopy) checkpoint(ctx context.Context, now time.Time) error {
	b := c.all.Store.NewBatch()
	defer b.Close()
	for _, id := range c.garbage {
		b.Delete(fileKey(c.prefix, id))
	}
	b.Set(manifestKey(c.prefix), appendManifest(nil, c.codec, c.at, c.parts))
	if err := c.commit(ctx, b, true); err != nil {
		return err
	}
	c.garbage, c.unstored, c.storedAt = nil, false, now
	return nil
}

// maintain is Copies.Maintain for one copy. Whatever fails is repeated by the next call.
func (c *columnCopy) maintain(ctx context.Context, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, maintainPatience)
	defer cancel()
	if c.lock(ctx) != nil {
		return
	}
	defer c.unlock()
	err := c.follow(ctx)
	if errors.Is(err, ErrStopped) {
		c.all.mu.Lock()
		c.all.forgetLocked(c)
		c.all.mu.Unlock()
	}
	if err != nil {
		return
	}
	if c.all.memory.Load() > c.all.MaxMemory-c.all.MaxMemory/4 {
		c.shed()
	}
	useful := c.building.Load() || c.pause.Load() > 0 || slices.ContainsFunc(c.parts, func(p copyPart) bool { return p.file != nil && p.file.rows > 0 })
	switch {
	case !useful || now.Sub(time.Unix(0, c.scanned.Load())) > copyIdle:
		c.drop()
	case c.unstored && now.Sub(c.storedAt) >= checkpointEvery:
		_ = c.checkpoint(ctx, now)
	}
}
