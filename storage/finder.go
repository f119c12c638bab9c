package storage

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/storage/diskio"
)

// Finder looks single keys up, many of which aren't there. Pebble's own Get never uses the filters of the lowest level, where most of a
// store lies: it reads a block there to see that a key is missing. Not safe for concurrent use; the zero value isn't open.
type Finder struct{ it *Iter }

// Finder returns a finder over the keys of [lo, hi) as they are now. It must be closed, as an Iter.
func (s *Store) Finder(lo, hi []byte) (Finder, error) {
	if err := s.enter(); err != nil {
		return Finder{}, err
	}
	defer s.leave()
	age := s.values.ages.enter()
	at, err := s.db.NewIter(finderOptions(lo, hi))
	it, err := s.newIter(at, age, err)
	return Finder{it}, err
}

// Finder is Store.Finder as of the snapshot.
func (n *Snapshot) Finder(lo, hi []byte) (Finder, error) {
	if err := n.s.enter(); err != nil {
		return Finder{}, err
	}
	defer n.s.leave()
	if n.snap == nil {
		return Finder{}, diskio.ErrClosed
	}
	n.s.values.ages.join(n.age)
	at, err := n.newIter(finderOptions(lo, hi))
	it, err := n.s.newIter(at, n.age, err)
	return Finder{it}, err
}

func finderOptions(lo, hi []byte) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: lo, UpperBound: hi, UseL6Filters: true}
}

// Open tells whether the finder has to be closed.
func (f Finder) Open() bool { return f.it != nil }

// Find returns the value of key, valid until the next call, and whether there is one.
func (f Finder) Find(key []byte) (value []byte, ok bool, err error) {
	// What filters know of a key is all of it, so the key itself is found, or nothing.
	if !f.it.it.SeekPrefixGE(key) {
		return nil, false, f.it.Error()
	}
	value = f.it.Value()
	err = f.it.Error()
	return value, err == nil, err
}

// Close ends the finder. Safe to call twice.
func (f Finder) Close() error {
	if f.it == nil {
		return nil
	}
	return f.it.Close()
}
