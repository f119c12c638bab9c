package storage

import (
	"bytes"
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/arrays"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

func (r keyRange) overlaps(lo, hi []byte) bool {
	return bytes.Compare(lo, r.hi) < 0 && (hi == nil || bytes.Compare(r.lo, hi) < 0)
}

// RestoreValue replaces a damaged value in a value file by another replica's, if the checksum in the key's reference proves them equal.
// Nothing else may write to the key meanwhile.
func (s *Store) RestoreValue(key, value []byte) (done bool, err error) {
	ref, err := s.referenceAt(key)
	if err != nil || !ref.summed || ref.full != len(value) {
		return false, err
	}
	stored := value
	if ref.packed() {
		stored = arrays.Pack(nil, value, s.arraysOf(value))
	}
	if len(stored) != ref.length || crc32.Checksum(stored, castagnoli) != ref.sum {
		return false, nil
	}
	b := s.NewBatch()
	defer b.Close()
	b.Set(key, value)
	err = s.Commit(b, false)
	return err == nil, err
}

// referenceAt returns the reference that a key of a state store has, or the zero value.
func (s *Store) referenceAt(key []byte) (ref reference, err error) {
	it, err := s.Iter(key, append(slices.Clip(key), 0))
	if err != nil {
		return ref, err
	}
	if it.First() {
		if stored := it.it.LazyValue(); stored.Fetcher == nil { // a reference is too short for a blob file
			ref, _, err = s.values.referenceOf(key, stored.ValueOrHandle)
		}
	}
	return ref, cmp.Or(err, it.Close())
}

// Discard durably removes all keys of a range that Examine has returned, without reading them. Nothing may write to its views meanwhile. It
// returns false, and changes nothing, if it finds more damage; Examine may then return a wider range.
func (s *Store) Discard(ctx context.Context, r DamagedRange) (done bool, err error) {
	span := keyRange{r.Lo, r.Hi}
	err = s.maintain(ctx, func(ctx context.Context) error {
		if ok, err := s.mayCut(ctx, span); !ok || err != nil {
			return err
		}
		if within([]byte{prefixPlace}, r.Lo, r.Hi) {
			if err := s.expectLostPlaces(); err != nil {
				return err
			}
		}
		if span.overlaps(PrefixRange([]byte{prefixUndo})) { // the flush makes the existing undo records unnecessary
			s.ingest.mu.RLock()
			defer s.ingest.mu.RUnlock()
		}
		// Pebble would otherwise defer the removal to a flush, which could not report an error.
		if err := s.Flush(); err != nil {
			return err
		}
		s.damage.logDiscard(span)
		err := s.db.Excise(ctx, pebble.KeyRange{Start: r.Lo, End: r.Hi})
		s.damage.logDiscard(span) // for the snapshots that were taken meanwhile
		if err := cmp.Or(err, s.values.later.writeSeal(s.db), s.Flush()); err != nil {
			return err
		}
		for name, f := range s.damage.known() {
			f.ranges = slices.DeleteFunc(slices.Clone(f.ranges), func(k keyRange) bool { return span.overlaps(k.lo, k.hi) })
			if s.damage.note(name, f); len(f.ranges) == 0 {
				s.damage.suspect(fileNamedBy(name)) // Examine rewrites it
			}
		}
		done = true
		s.reclaim.poke()
		return nil
	})
	return done, diskio.Classify(err, "discard damaged data of the state store in %s", s.dir)
}

// mayCut verifies the tables that extend beyond a range. Pebble takes a failed seek at the range's bounds for the end of such a table, and
// would drop the rest of it.
func (s *Store) mayCut(ctx context.Context, span keyRange) (bool, error) {
	for _, t := range s.tree().tables {
		if u := t.units(); span.overlaps(u.lo, u.hi) && (bytes.Compare(u.lo, span.lo) < 0 || bytes.Compare(u.hi, span.hi) > 0) {
			if err := s.examineFile(ctx, t.file); err != nil {
				return false, err
			}
		}
	}
	return slices.ContainsFunc(s.damagedRanges(), func(r DamagedRange) bool { return bytes.Equal(r.Lo, span.lo) && bytes.Equal(r.Hi, span.hi) }), nil
}

// rewrite replaces a table or a blob file by compactions, which read only the parts that are in use.
// It gives up when any compaction meets damage, because Pebble would repeat that one ahead of these indefinitely.
func (s *Store) rewrite(ctx context.Context, name string) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	s.damage.abortRewrite.Store(&abort)
	if err := s.compactAway(ctx, name); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (s *Store) compactAway(ctx context.Context, name string) error {
	if pebblefile.IsTable(name) {
		return s.compactAll(ctx, func(t table) bool { return t.file == name })
	}
	bad, tree := &s.disk.badBlobs, s.tree()
	for _, r := range s.rangesOf(name) { // drops the old versions of keys, whose values would be copied too
		if err := s.db.Compact(ctx, r.lo, r.hi, false); err != nil {
			return err
		}
	}
	bad.remove(name)
	s.damage.copyValues.Store(true)
	defer s.damage.copyValues.Store(false)
	err := s.compactAll(ctx, func(t table) bool { return !bad.any() && t.uses(tree, name) })
	if others := bad.list(); err == nil && len(others) > 0 && s.tree().files[name] {
		err = diskio.Corrupted("values cannot be copied while %s is damaged", others[0])
	}
	return err
}

// discard is an element of the list of discarded ranges. Pebble removes a range from open snapshots too, so a snapshot keeps the element
// that was the newest when it was taken, and checks the later ones. Elements that no snapshot needs are garbage.
type discard struct {
	span keyRange
	next atomic.Pointer[discard]
}

func (d *stateDamage) logDiscard(span keyRange) {
	next := &discard{span: span}
	d.discards.Load().next.Store(next)
	d.discards.Store(next)
}

// checkRead returns an error if a range that a snapshot has just opened was discarded after the snapshot was taken.
func (d *discard) checkRead(lo, hi []byte) error {
	for d = d.next.Load(); d != nil; d = d.next.Load() {
		if d.span.overlaps(lo, hi) || within(lo, d.span.lo, d.span.hi) {
			return fault.New(fault.Unavailable, "damaged view state was replaced during this read; retry")
		}
	}
	return nil
}

// checkGet is checkRead for the result of a lookup.
func (d *discard) checkGet(key []byte, err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(d.checkRead(key, key), err)
}

// newIter opens an iterator of the snapshot.
func (n *Snapshot) newIter(o *pebble.IterOptions) (*pebble.Iterator, error) {
	it, err := n.snap.NewIter(o)
	if err != nil {
		return nil, err
	}
	if err := n.since.checkRead(o.LowerBound, o.UpperBound); err != nil {
		return nil, cmp.Or(err, it.Close())
	}
	return it, nil
}
