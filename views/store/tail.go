package store

import (
	"bytes"
	"slices"
	"sort"

	"github.com/millrace/millrace/storage"
)

// A table is often loaded in the order of its key. Its stateTable therefore knows the highest key. A key above that needs no lookup, and is
// appended to the tail: dirty entries in order, without a hash table. Any other access that changes the tail first moves it to the hash table.

// tail is the part of a stateTable that handles ascending keys. Its entries are above all keys in the store and in both generations.
type tail struct {
	known  bool          // top and stored have been set
	top    []byte        // no key in memory or in the store is above it, nor was since it became known
	stored []byte        // the same for the store alone
	arena  table         // has the keys and values, and no entries of its own
	pages  [][]tailEntry // all but the last have tailPage entries; one large slice would take milliseconds to grow
	count  int           // of entries

	// The keys of former tails are from lo to hi, including both. They are not in stateTable.forgotten. hi is nil if there are none.
	lo, hi []byte
}

// tailEntry locates a key, which its value follows.
type tailEntry struct {
	at               uint64
	keyLen, valueLen uint32
}

const (
	tailEntryBytes = 16
	tailPage       = 4096
)

// cachedTail is the size in bytes up to which a flush keeps the rows of a tail in the cache. A larger one is a load, whose rows are seldom read soon.
const cachedTail = 1 << 20

func (t *tail) entry(i int) (key, value []byte) {
	e := t.pages[i/tailPage][i%tailPage]
	return t.arena.at(e.at, e.keyLen), t.arena.at(e.at+uint64(e.keyLen), e.valueLen)
}

// above reports whether a key is known to be above all others. t may be nil, as in the following methods.
func (t *tail) above(key []byte) bool { return t != nil && t.known && bytes.Compare(key, t.top) > 0 }

// covers reports whether no part of the stateTable but the tail can have a key.
func (t *tail) covers(key []byte) bool {
	if t == nil || t.count == 0 {
		return t.above(key)
	}
	first, _ := t.entry(0)
	return bytes.Compare(key, first) >= 0
}

// unfiltered reports whether a key may have been in a former tail.
func (t *tail) unfiltered(key []byte) bool {
	return t != nil && t.hi != nil && bytes.Compare(key, t.lo) >= 0 && bytes.Compare(key, t.hi) <= 0
}

// size returns the bytes of the keys and values.
func (t *tail) size() int {
	if t == nil {
		return 0
	}
	return t.arena.bytes
}

// memory returns the bytes that the entries use.
func (t *tail) memory() int {
	if t == nil {
		return 0
	}
	return t.arena.bytes + t.count*tailEntryBytes
}

// get returns the value of a key that the tail covers.
func (t *tail) get(key []byte) (value []byte, ok bool) {
	if t.above(key) {
		return nil, false
	}
	i, ok := sort.Find(t.count, func(i int) int {
		have, _ := t.entry(i)
		return bytes.Compare(key, have)
	})
	if ok {
		_, value = t.entry(i)
	}
	return value, ok
}

func (t *tail) reset() {
	t.arena.free()
	t.pages, t.count = nil, 0
}

// findTop reads the highest stored key. It precedes the first change, and the first entry for a missing key.
func (s *stateTable) findTop() error {
	t := s.tail
	if t == nil || t.known {
		return nil
	}
	it, err := s.store.Iter(storage.PrefixRange(s.prefix))
	if err != nil {
		return err
	}
	if it.Last() {
		t.top = slices.Clone(it.Key()[len(s.prefix):])
		t.stored = slices.Clone(t.top)
	}
	err = it.Close()
	t.known = err == nil
	return err
}

// appendTail sets a key that is above all others.
func (s *stateTable) appendTail(key, value []byte) {
	t, n := s.tail, len(key)+len(value)
	at := t.arena.alloc(n)
	both := t.arena.at(at, uint32(n))
	copy(both[copy(both, key):], value)
	if t.count%tailPage == 0 {
		t.pages = append(t.pages, make([]tailEntry, 0, min(t.count, tailPage)))
	}
	page := &t.pages[len(t.pages)-1]
	*page = append(*page, tailEntry{at, uint32(len(key)), uint32(len(value))})
	t.count, t.top = t.count+1, append(t.top[:0], key...)
	s.dirtyBytes += tailEntryBytes + n
	s.bytes += int64(n)
}

// leaveTail prepares for a key to get an entry in the younger generation.
func (s *stateTable) leaveTail(key []byte) error {
	if err := s.findTop(); err != nil || !s.tail.covers(key) {
		return err
	}
	if s.spillTail(); s.tail.above(key) {
		s.tail.top = append(s.tail.top[:0], key...)
	}
	return nil
}

// spillTail moves the entries of the tail to the younger generation.
func (s *stateTable) spillTail() {
	t := s.tail
	if t == nil || t.count == 0 {
		return
	}
	for n := range t.count {
		s.step()
		key, value := t.entry(n)
		i := s.young.add(key)
		s.young.put(i, value)
		s.young.entries[i].dirty = true
		s.dirty = append(s.dirty, i)
	}
	s.dirtyBytes += t.count * (entryBytes - tailEntryBytes)
	t.reset()
}

// belowTail returns how many of the sorted dirty entries are not known to be above all stored keys.
func (s *stateTable) belowTail() int {
	if s.tail == nil {
		return len(s.dirty)
	}
	return sort.Search(len(s.dirty), func(n int) bool { return bytes.Compare(s.young.key(s.dirty[n]), s.tail.stored) > 0 })
}

// writeTail adds one run to a batch: the sorted dirty entries that are above all stored keys, and then the tail.
func (s *stateTable) writeTail(b *storage.Batch, hashed []int32) {
	t := s.tail
	if t.size() == 0 && len(hashed) == 0 {
		return
	}
	size := t.size()
	for _, i := range hashed {
		size += int(s.young.entries[i].keyLen) + int(s.young.entries[i].valueLen)
	}
	b.SetRun(storage.Run{Prefix: s.prefix, Len: len(hashed) + t.count, Bytes: size, Paced: s.pace != nil, Entry: func(n int) (key, value []byte, deleted bool) {
		if s.step(); n >= len(hashed) {
			key, value = t.entry(n - len(hashed))
			return key, value, false
		}
		i := hashed[n]
		if s.young.entries[i].absent {
			return s.young.key(i), nil, true
		}
		return s.young.key(i), s.young.value(i), false
	}})
}

// tailWritten empties the tail after the batch of writeTail was committed. A small one joins the dirty entries, which become clean next.
func (s *stateTable) tailWritten() {
	t := s.tail
	if t == nil {
		return
	}
	t.stored = append(t.stored[:0], t.top...)
	if t.size() <= min(cachedTail, s.limit) {
		s.spillTail()
		return
	}
	if first, _ := t.entry(0); t.hi == nil {
		t.lo = slices.Clone(first)
	}
	t.hi = append(t.hi[:0], t.top...)
	t.reset()
}

// dropTail ends the special treatment of ascending keys.
func (s *stateTable) dropTail() {
	if s.spillTail(); s.tail.hi != nil {
		s.complete, s.forgotten = false, keyFilter{}
	}
	s.tail = nil
}
