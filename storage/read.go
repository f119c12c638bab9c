package storage

import (
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/storage/diskio"
)

// Reader is what can be read: a Store as it is now, or a Snapshot as it was.
type Reader interface {
	// Get returns the value of key, valid until the closer is closed; NotFound when there is none.
	Get(key []byte) ([]byte, io.Closer, error)
	// Load is Get into memory of the caller's: dst if the value fits, else more.
	Load(dst, key []byte) ([]byte, error)
	// Iter walks the keys from lo, inclusive, to hi, exclusive; nil is open. It sees one moment, that of the call.
	Iter(lo, hi []byte) (*Iter, error)
	// Finder looks many keys of that range up. It sees one moment, too.
	Finder(lo, hi []byte) (Finder, error)
}

// Iter returns an iterator over [lo, hi), nil being open, as of now. It must be closed; the store's Close waits for it.
func (s *Store) Iter(lo, hi []byte) (*Iter, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	age := s.values.ages.enter()
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	return s.newIter(it, age, err)
}

func (s *Store) newIter(it *pebble.Iterator, age uint64, err error) (*Iter, error) {
	if err != nil {
		s.values.ages.leave(age)
		return nil, s.readError(err)
	}
	s.open.Add(1)
	return &Iter{s: s, it: it, age: age}, nil
}

// Iter walks a range of keys. It isn't positioned at first. After an error it finds no further key. Not safe for concurrent use.
type Iter struct {
	s   *Store
	it  *pebble.Iterator
	age uint64
	buf *[]byte // holds a value that was read from a value file
	err error

	evicted evictions // see Snapshot.FromDisk
}

// First goes to the first key.
func (i *Iter) First() bool { return i.err == nil && i.it.First() }

// Last goes to the last key.
func (i *Iter) Last() bool { return i.err == nil && i.it.Last() }

// SeekGE goes to the first key at or above key.
func (i *Iter) SeekGE(key []byte) bool { return i.err == nil && i.it.SeekGE(key) }

// SeekLT goes to the last key below key.
func (i *Iter) SeekLT(key []byte) bool { return i.err == nil && i.it.SeekLT(key) }

// NextRewritten is Next for keys that may have been overwritten many times. It seeks past their old versions, which Next would visit one by one.
func (i *Iter) NextRewritten() bool { return i.err == nil && i.it.NextPrefix() }

// Next goes one key up.
func (i *Iter) Next() bool { return i.err == nil && i.it.Next() }

// Prev goes one key down.
func (i *Iter) Prev() bool { return i.err == nil && i.it.Prev() }

// SetBounds moves the range to [lo, hi), nil being open. The iterator isn't positioned then, and sees the same moment as
// before. It must not have failed.
func (i *Iter) SetBounds(lo, hi []byte) { i.it.SetBounds(lo, hi) }

// Valid tells whether the iterator stands on a key. When it doesn't, Error tells the end from a failure.
func (i *Iter) Valid() bool { return i.it.Valid() && i.err == nil }

// Key returns the key, valid until the next move.
func (i *Iter) Key() []byte { return i.it.Key() }

// ValueLen returns the length of the value, which it doesn't read.
func (i *Iter) ValueLen() int {
	v := i.it.LazyValue()
	if n := v.Len(); n > refLen+maxHead || !mayLieApart(i.it.Key()) {
		return n
	}
	stored, err := i.it.ValueAndErr()
	if err != nil {
		i.err = err
		return 0
	}
	if ref, elsewhere, err := i.s.values.referenceOf(i.it.Key(), stored); elsewhere && err == nil {
		return ref.size()
	}
	return len(stored)
}

// valueBuffers holds the memory in which closed iterators read large values. A scan of a log opens an iterator for every few batches.
var valueBuffers = sync.Pool{New: func() any { return new([]byte) }}

// maxValueBuffer bounds each of valueBuffers, in bytes.
const maxValueBuffer = 2 << 20

// Value returns the value, valid until the next move. A large one is read from the disk here: if that fails, Value
// returns nil and Error and Valid tell.
func (i *Iter) Value() []byte {
	v, err := i.it.ValueAndErr()
	if err != nil {
		i.err = err
		return nil
	}
	ref, elsewhere, err := i.s.values.referenceOf(i.it.Key(), v)
	if elsewhere && err == nil {
		if i.buf == nil {
			i.buf = valueBuffers.Get().(*[]byte)
		}
		i.evicted.evict(i.s.values, ref.place)
		*i.buf = buffer.Resize(*i.buf, ref.size())
		v, err = i.s.values.load(*i.buf, ref)
	}
	if err != nil {
		i.err = err
		return nil
	}
	return v
}

// Head is Value without the part that is stored in a value file: at least the head that was given to SetParts or SetReplica.
func (i *Iter) Head() []byte {
	v, err := i.it.ValueAndErr()
	if err == nil {
		var ref reference
		var elsewhere bool
		if ref, elsewhere, err = i.s.values.referenceOf(i.it.Key(), v); elsewhere && len(ref.head) > 0 {
			v = ref.head
		} else if elsewhere {
			return i.Value()
		}
	}
	if err != nil {
		i.err = err
		return nil
	}
	return v
}

// Error returns what went wrong, or nil.
func (i *Iter) Error() error {
	if i.err != nil {
		return i.s.readError(i.err)
	}
	return i.s.readError(i.it.Error())
}

// Close ends the iterator; it returns the same as Error. Safe to call twice.
func (i *Iter) Close() error {
	if i.it == nil {
		return nil
	}
	err := i.it.Close()
	if i.buf != nil && cap(*i.buf) <= maxValueBuffer {
		if invariants.Enabled { // exposes a caller that keeps a value
			clear(*i.buf)
		}
		valueBuffers.Put(i.buf)
	}
	i.it, i.buf = nil, nil
	i.s.values.ages.leave(i.age)
	i.s.open.Done()
	if i.err != nil {
		err = i.err
	}
	return i.s.readError(err)
}

// Snapshot is the store as it was at one moment. It must be closed: while it is open, what it sees isn't freed.
type Snapshot struct {
	s     *Store
	snap  *pebble.Snapshot
	since *discard
	age   uint64

	evicted evictions // see FromDisk
}

// Snapshot returns the store as it is now. It waits for an ingestion in progress. On a closed store it returns one whose reads fail.
func (s *Store) Snapshot() *Snapshot {
	if s.enter() != nil {
		return &Snapshot{s: s}
	}
	defer s.leave()
	s.ingest.mu.RLock()
	defer s.ingest.mu.RUnlock()
	s.open.Add(1)
	age := s.values.ages.enter()
	return &Snapshot{s: s, since: s.damage.discards.Load(), snap: s.db.NewSnapshot(), age: age}
}

// Get is Store.Get as of the snapshot.
func (n *Snapshot) Get(key []byte) ([]byte, io.Closer, error) {
	if err := n.s.enter(); err != nil {
		return nil, nil, err
	}
	defer n.s.leave()
	if n.snap == nil {
		return nil, nil, diskio.ErrClosed
	}
	v, c, err := n.snap.Get(key)
	return n.s.held(key, v, c, n.since.checkGet(key, err))
}

// Load is Store.Load as of the snapshot.
func (n *Snapshot) Load(dst, key []byte) ([]byte, error) {
	if err := n.s.enter(); err != nil {
		return nil, err
	}
	defer n.s.leave()
	if n.snap == nil {
		return nil, diskio.ErrClosed
	}
	v, c, err := n.snap.Get(key)
	return n.s.loaded(dst, key, v, c, n.since.checkGet(key, err))
}

// Iter is Store.Iter as of the snapshot.
func (n *Snapshot) Iter(lo, hi []byte) (*Iter, error) {
	if err := n.s.enter(); err != nil {
		return nil, err
	}
	defer n.s.leave()
	if n.snap == nil {
		return nil, diskio.ErrClosed
	}
	n.s.values.ages.join(n.age)
	it, err := n.newIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	i, err := n.s.newIter(it, n.age, err)
	if err == nil {
		i.evicted = n.evicted
	}
	return i, err
}

// Close releases the snapshot. Safe to call twice. The store's Close waits for it.
func (n *Snapshot) Close() error {
	if n.snap == nil {
		return nil
	}
	err := n.snap.Close()
	n.snap = nil
	n.s.values.ages.leave(n.age)
	n.s.open.Done()
	return n.s.readError(err)
}
