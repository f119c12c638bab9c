package store

import (
	"bytes"
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/storage"
)

// stateTable is one space of a target's keyed state: what changed lately in memory, over a cache of what was read or
// written before, over the state store. It is the State of the stage's operators. Not safe for concurrent use.
//
// The cache is two generations of entries: once the younger one is large and holds nothing dirty, it becomes the older
// one, and what that one held is forgotten unless it was looked up since. Generations are a fraction of the limit until keys are seen to come
// again: most state of joins and deduplication is written, read for a moment, and never after.
type stateTable struct {
	store  storage.Reader
	prefix []byte // of the space's keys
	room   []byte // scratch for whole keys
	young  *table
	old    *table         // only clean entries; nil: none
	dirty  []int32        // entries of young
	tail   *tail          // nil unless the space has a table's rows, or receives a transfer
	orders []*keyOrder    // of dirty entries, as far as they were scanned
	spans  []keySpan      // of dirty entries, as far as unstoredIn has visited them
	cursor *storage.Iter  // over the whole space, kept from one Scan to the next; nil: none is open
	inScan bool           // cursor is in use
	finder storage.Finder // for lookups, once there are many; like cursor kept until release
	asked  int            // lookups that went to the store since release
	// complete: no key is stored that isn't in memory too, or in forgotten; for others the store needn't be asked.
	complete  bool
	recalled  int  // entries of young that a small cache would have to read from the store
	recurring bool // many entries of old were such
	forgotten keyFilter
	bytes     int64                  // of keys and values of the whole space, about: exact for entries that were known when they changed
	watch     func(more int64) error // see Options.WatchState; may be nil
	pace      func()                 // see Partition.BeginTransfer; may be nil
	scanned   int                    // stored entries that scans have visited
	watched   int                    // changing() at the last call of watch
	copyCost  int                    // since the last flush; see copyBudget
	dirtyBytes,
	limit int // of young, in bytes, beyond which flush turns the generations over
}

// newStateTable makes the table of the keys that begin with prefix.
func newStateTable(store storage.Reader, prefix []byte) *stateTable {
	return &stateTable{store: store, prefix: prefix, young: newTable()}
}

func (s *stateTable) storeKey(key []byte) []byte {
	s.room = append(append(s.room[:0], s.prefix...), key...)
	return s.room
}

// lookup returns key's entry in the younger generation, read from below if need be.
func (s *stateTable) lookup(key []byte) (int32, error) {
	if err := s.leaveTail(key); err != nil {
		return 0, err
	}
	if i := s.young.find(key); i >= 0 {
		return i, nil
	}
	if s.old != nil {
		if o := s.old.find(key); o >= 0 {
			i := s.young.add(key)
			if !s.old.entries[o].absent {
				s.young.put(i, s.old.value(o))
				s.recall(i, s.recurring)
			}
			return i, nil
		}
	}
	if s.unstored(key) {
		return s.young.add(key), nil
	}
	if s.asked++; s.asked > fewLookups {
		return s.find(key)
	}
	value, closer, err := s.store.Get(s.storeKey(key))
	if err != nil {
		if errors.Is(err, fault.Of(fault.NotFound)) {
			return s.young.add(key), nil
		}
		return 0, err
	}
	i := s.young.add(key)
	s.young.put(i, value)
	s.recall(i, true)
	return i, closer.Close()
}

// recall notes that a new entry of young had a value before. far: in the store, or in a large generation; a small one costs little.
func (s *stateTable) recall(i int32, far bool) {
	if far {
		s.young.entries[i].recalled = true
		s.recalled++
	}
}

const (
	// recurringShare is the part of a generation's keys, as 1/recurringShare, that must have been there before for a large cache to be worth its memory.
	recurringShare = 32
	// frugalShare is how much of the limit a generation takes otherwise, as 1/frugalShare.
	frugalShare = 8
	// leastGeneration is what it takes in any case, if the limit allows, in bytes: with less a key that is just being used would be forgotten.
	leastGeneration = 3 << 20
)

// recurs tells whether many of the younger generation's keys were there before it.
func (s *stateTable) recurs() bool { return s.recalled*recurringShare > len(s.young.entries) }

// generation is how many bytes young may have before it becomes the older one.
func (s *stateTable) generation() int {
	if s.recurring || s.recurs() {
		return s.limit
	}
	return min(s.limit, max(s.limit/frugalShare, leastGeneration))
}

// spent tells that young is large enough to become the older generation, and that little of either will be needed again.
func (s *stateTable) spent() bool {
	size := s.generation()
	return size < s.limit && s.young.bytes > size
}

// cache keeps the stored value of a key that is in neither generation, if there is space for it.
func (s *stateTable) cache(key, value []byte) {
	before := s.young.bytes
	if before+entryBytes+len(key)+len(value) > s.limit {
		return
	}
	i := s.young.add(key)
	s.young.put(i, value)
	s.recall(i, true)
	s.watched += s.young.bytes - before // it is not working memory of a tick
}

// unstored tells that a key which isn't in memory isn't in the store either, for certain.
func (s *stateTable) unstored(key []byte) bool {
	return s.complete && !s.tail.unfiltered(key) && (s.forgotten.bytes == 0 || !s.forgotten.has(s.young.hash(key)))
}

// fewLookups is how many keys are asked for one by one: to make a finder takes as long as some of them.
const fewLookups = 8

// findStored reads a key from the store through the finder, which it opens if necessary.
func (s *stateTable) findStored(key []byte) (value []byte, ok bool, err error) {
	if !s.finder.Open() {
		if s.finder, err = s.store.Finder(storage.PrefixRange(s.prefix)); err != nil {
			return nil, false, err
		}
	}
	return s.finder.Find(s.storeKey(key))
}

func (s *stateTable) closeFinder() error {
	err := s.finder.Close()
	s.finder = storage.Finder{}
	return err
}

// find is lookup's way to the store for many keys.
func (s *stateTable) find(key []byte) (int32, error) {
	value, ok, err := s.findStored(key)
	if err != nil {
		return 0, err
	}
	i := s.young.add(key)
	if ok {
		s.young.put(i, value)
		s.recall(i, true)
	}
	return i, nil
}

// watchBytes is the growth of the younger generation after which watch is called.
const watchBytes = 256 << 10

// changing returns the bytes of the younger generation and of the tail.
func (s *stateTable) changing() int { return s.young.bytes + s.tail.size() }

// grown reports the growth of the younger generation and the tail, which keep every entry that a tick reads or writes.
func (s *stateTable) grown() error {
	more := s.changing() - s.watched
	if more >= 0 && more < watchBytes {
		return nil
	}
	if s.watched = s.changing(); more < 0 || s.watch == nil {
		return nil
	}
	return s.watch(int64(more))
}

// Get implements opstate.State. What isn't there is only remembered where the store would have to be asked again.
func (s *stateTable) Get(key []byte) ([]byte, bool, error) {
	if s.tail.covers(key) {
		value, ok := s.tail.get(key)
		return value, ok, nil
	}
	if s.complete {
		if _, known, _ := s.peek(key); !known && s.unstored(key) {
			return nil, false, nil
		}
	}
	i, err := s.lookup(key)
	if err == nil {
		err = s.grown()
	}
	if err != nil || s.young.entries[i].absent {
		return nil, false, err
	}
	return s.young.value(i), true, nil
}

// Warm implements opstate.Warmer.
func (s *stateTable) Warm(keys [][]byte) {
	if len(keys) > 0 && s.tail.above(keys[0]) && s.tail.above(keys[len(keys)-1]) { // probably all are
		return
	}
	s.young.warm(keys)
	if s.old != nil {
		s.old.warm(keys)
	}
}

// NeedsWarming implements opstate.Warmer.
func (s *stateTable) NeedsWarming() bool {
	return len(s.young.slots) >= warmSlots || s.old != nil && len(s.old.slots) >= warmSlots
}

// Expect implements opstate.Expecter.
func (s *stateTable) Expect(keys int) bool {
	s.young.reserve(keys)
	return s.complete && s.forgotten.bytes == 0 && s.old == nil && len(s.young.entries) == 0 && (s.tail == nil || s.tail.top == nil)
}

// peek is Get without leaving a trace in the cache.
func (s *stateTable) peek(key []byte) (value []byte, known, ok bool) {
	if s.tail.covers(key) {
		value, ok = s.tail.get(key)
		return value, true, ok
	}
	for _, t := range []*table{s.young, s.old} {
		if t == nil {
			continue
		}
		if i := t.find(key); i >= 0 {
			if t.entries[i].absent {
				return nil, true, false
			}
			return t.value(i), true, true
		}
	}
	return nil, false, false
}

// entryFor returns an entry to write to, whatever it holds.
func (s *stateTable) entryFor(key []byte) int32 {
	i := s.young.find(key)
	if i < 0 {
		i = s.young.add(key)
		if s.old != nil {
			if o := s.old.find(key); o >= 0 && !s.old.entries[o].absent {
				s.bytes -= int64(len(key)) + int64(s.old.entries[o].valueLen)
				s.recall(i, s.recurring)
			}
		}
	}
	e := &s.young.entries[i]
	if !e.absent {
		s.bytes -= int64(len(key)) + int64(e.valueLen)
	}
	if !e.dirty {
		e.dirty = true
		s.dirty = append(s.dirty, i)
		s.dirtyBytes += entryBytes + len(key)
	} else {
		s.dirtyBytes -= int(e.valueLen)
	}
	return i
}

// Set implements opstate.State.
func (s *stateTable) Set(key, value []byte) error {
	if s.step(); s.tail.above(key) {
		s.appendTail(key, value)
		return s.grown()
	}
	if err := s.leaveTail(key); err != nil {
		return err
	}
	i := s.entryFor(key)
	s.young.put(i, value)
	s.dirtyBytes += len(value)
	s.bytes += int64(len(key) + len(value))
	return s.grown()
}

// step marks the work on one entry.
func (s *stateTable) step() {
	if s.pace != nil {
		s.pace()
	}
}

// Append implements opstate.Appender.
func (s *stateTable) Append(key, more []byte) error {
	if _, err := s.lookup(key); err != nil {
		return err
	}
	i := s.entryFor(key)
	s.young.extend(i, more)
	n := int(s.young.entries[i].valueLen)
	s.dirtyBytes += n
	s.bytes += int64(len(key) + n)
	return s.grown()
}

// Delete implements opstate.State.
func (s *stateTable) Delete(key []byte) error {
	if err := s.leaveTail(key); err != nil {
		return err
	}
	i := s.entryFor(key)
	e := &s.young.entries[i]
	if e.recalled { // what is read once more, to expire, isn't worth keeping until then
		s.recalled--
	}
	e.absent, e.valueLen, e.recalled = true, 0, false
	return s.grown()
}

// order returns an order that has all dirty entries with lo <= key < hi.
func (s *stateTable) order(lo, hi []byte) *keyOrder {
	space := spaceOf(lo, hi)
	at := slices.IndexFunc(s.orders, func(o *keyOrder) bool { return o.space == space })
	if at < 0 {
		at = len(s.orders)
		s.orders = append(s.orders, newKeyOrder(space, s.young))
	}
	s.orders[at].place(s.dirty)
	return s.orders[at]
}

// Scan implements opstate.State: the dirty entries in order, merged with the store's.
func (s *stateTable) Scan(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	s.spillTail()
	dirty := s.order(lo, hi)
	from := append(append([]byte(nil), s.prefix...), lo...)
	_, to := storage.PrefixRange(s.prefix)
	if hi != nil {
		to = append(append([]byte(nil), s.prefix...), hi...)
	}
	if s.inScan { // fn scans itself: it gets an iterator of its own
		it, err := s.store.Iter(from, to)
		if err != nil {
			return err
		}
		if err := s.merge(it, dirty, from[len(s.prefix):], hi, fn); err != nil {
			_ = it.Close()
			return err
		}
		return it.Close()
	}
	if s.cursor == nil {
		var err error
		if s.cursor, err = s.store.Iter(from, to); err != nil {
			return err
		}
	} else {
		s.cursor.SetBounds(from, to)
	}
	s.inScan = true
	err := s.merge(s.cursor, dirty, from[len(s.prefix):], hi, fn)
	s.inScan = false
	return err
}

// release closes the iterators that Scan and lookup keep: they hold on to what the store could free, so they live for a tick at most.
func (s *stateTable) release() error {
	err := s.closeFinder()
	s.asked = 0
	if s.cursor != nil {
		err = errors.Join(err, s.cursor.Close())
		s.cursor = nil
	}
	return err
}

// merge calls fn for what it walks over and the dirty entries with lo <= key < hi, which go before stored ones.
func (s *stateTable) merge(it *storage.Iter, dirty *keyOrder, lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	stored, more := it.First(), true
	var err error
	// below hands out the stored entries below a key; nil: all.
	below := func(key []byte) (equal bool) {
		for more && stored {
			k := it.Key()[len(s.prefix):]
			if key != nil {
				if order := bytes.Compare(k, key); order >= 0 {
					return order == 0
				}
			}
			value := it.Value()
			if value == nil { // it couldn't be read, or is empty
				if err = it.Error(); err != nil {
					more = false
					return false
				}
			}
			more, err = fn(k, value)
			if s.scanned++; s.scanned%watchEvery == 0 && s.watch != nil && err == nil {
				err = s.watch(0)
			}
			if more = more && err == nil; more {
				stored = it.Next()
			}
		}
		return false
	}
	dirty.from(lo, func(i int32) bool {
		key := s.young.key(i)
		if hi != nil && bytes.Compare(key, hi) >= 0 {
			return false
		}
		equal := below(key)
		if !more {
			return false
		}
		if equal {
			stored = it.Next()
		}
		if !s.young.entries[i].absent {
			if more, err = fn(key, s.young.value(i)); err != nil {
				more = false
			}
		}
		return more
	})
	below(nil)
	if err != nil {
		return err
	}
	return it.Error()
}

// write adds the dirty entries to a batch, in the order of their keys, which spares the store's tables in memory.
func (s *stateTable) write(b *storage.Batch) {
	s.orders, s.spans = nil, nil // they go by the places of entries in dirty, which may have to be written again
	s.young.sortByKey(s.dirty)
	var turn yield.Turn
	stored := s.belowTail()
	for n, i := range s.dirty[:stored] {
		if s.step(); n%256 == 255 {
			turn.Check()
		}
		e := &s.young.entries[i]
		if e.absent {
			b.Delete(s.storeKey(s.young.key(i)))
			continue
		}
		key, value := b.SetDeferred(len(s.prefix)+int(e.keyLen), int(e.valueLen))
		copy(key[copy(key, s.prefix):], s.young.key(i))
		copy(value, s.young.value(i))
	}
	s.writeTail(b, s.dirty[stored:])
}

// written makes the dirty entries clean, after the batch of write was committed. tight: there is no room for more than the
// limit, as there is when a tick was far larger than it.
func (s *stateTable) written(tight bool) {
	_ = s.release() // an error of it was Scan's before
	s.tailWritten()
	for _, i := range s.dirty {
		s.young.entries[i].dirty = false
	}
	s.dirty, s.dirtyBytes, s.copyCost = s.dirty[:0], 0, 0
	switch {
	case s.limit == 0:
		s.young.reset()
		s.old, s.complete, s.forgotten, s.recalled = nil, false, keyFilter{}, 0
	case s.young.bytes > s.generation():
		s.forgetOld()
		s.recurring, s.recalled = s.recurs(), 0
		s.old, s.young = s.young, s.young.successor()
		if tight && s.old.bytes > s.limit+s.limit/2 {
			s.forgetOld()
		}
	}
}

// forgetOld gives up what was not used lately.
func (s *stateTable) forgetOld() {
	if s.old == nil {
		return
	}
	if s.complete && !s.forgotten.addKeys(s.old, s.limit/2) {
		s.complete, s.forgotten = false, keyFilter{}
	}
	s.old.free()
	s.old = nil
}

// forget gives up all that is stored. Nothing may be dirty.
func (s *stateTable) forget() {
	s.old, s.young, s.orders, s.complete, s.forgotten = nil, newTable(), nil, false, keyFilter{}
	s.recalled = 0
}

// memory is what the table takes, in bytes, about.
func (s *stateTable) memory() int {
	n := s.young.bytes + s.tail.memory() + s.forgotten.bytes
	if s.old != nil {
		n += s.old.bytes
	}
	return n
}
