package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage/pebblefile"
)

// This file attributes the damage in a file of a state store to keys.

// maxIsolated bounds the groups of views that have tables of their own. A flush writes up to two more tables for each group.
const maxIsolated = 16

// Isolate keeps some views, given in ascending order, out of the tables of all other keys. Nothing shows which keys an unreadable table had,
// so it affects every view between its bounds. Above maxIsolated, adjacent views share tables, also with the views between them.
func (s *Store) Isolate(views []ids.StreamID) {
	var keys [][]byte
	if len(views) > 0 {
		for group := range slices.Chunk(views, (len(views)+maxIsolated-1)/maxIsolated) {
			lo, _ := StateViewRange(group[0])
			_, hi := StateViewRange(group[len(group)-1])
			keys = append(keys, lo, hi)
		}
	}
	s.damage.boundaries.Store(&keys)
}

// tableEnd implements pebble.SpanPolicyFunc.
func (d *stateDamage) tableEnd(first []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if keys := d.boundaries.Load(); keys != nil {
		if at := slices.IndexFunc(*keys, func(key []byte) bool { return bytes.Compare(key, first) > 0 }); at >= 0 {
			end = (*keys)[at]
		}
	}
	// The store cannot be opened without its undo records, so damage to a table of other keys must not hide them.
	if undo := []byte{prefixUndo}; end == nil && bytes.Compare(first, undo) < 0 {
		end = undo
	}
	return policy, end, nil
}

// unitOf returns the smallest range around a key that can be discarded: a view's partition, or all keys of another kind.
func unitOf(key []byte) keyRange {
	prefix := make([]byte, 1, StatePrefixLen)
	if len(key) > 0 && key[0] == prefixState {
		prefix = prefix[:StatePrefixLen-1]
	}
	copy(prefix, key)
	lo, hi := PrefixRange(prefix)
	return keyRange{lo[:min(len(lo), len(key))], hi} // the bound of a range deletion may be shorter
}

// units returns the range of the units in which a table may have keys.
func (t table) units() keyRange {
	last := unitOf(t.last)
	if t.endsBefore && bytes.Equal(last.lo, t.last) {
		last.hi = t.last
	}
	return keyRange{unitOf(t.first).lo, last.hi}
}

// uses reports whether a table is stored in a file, or has values in it.
func (t table) uses(in tree, name string) bool {
	return t.file == name || slices.ContainsFunc(t.blobs, func(id uint64) bool { return in.blobNames[id] == name })
}

// rangesOf returns the units of the tables that use a file.
func (s *Store) rangesOf(name string) (out []keyRange) {
	tree := s.tree()
	for _, t := range tree.tables {
		if t.uses(tree, name) {
			out = append(out, t.units())
		}
	}
	return out
}

// locateDamage verifies a table or a blob file.
func (s *Store) locateDamage(ctx context.Context, name string) (f damagedFile, err error) {
	path := s.disk.PathJoin(s.dir, name)
	err = s.withTree(func(tree tree) error {
		if !tree.files[name] {
			return nil
		}
		var fs vfs.FS = s.disk
		if pebblefile.IsBlob(name) {
			fs = s.disk.fs // only Pebble's own reads are to count for badBlobs
		}
		if f.cause = pebblefile.VerifyBlocks(fs, path); !isDamage(f.cause) {
			s.disk.badBlobs.remove(name)
			return f.cause
		}
		if pebblefile.IsBlob(name) {
			return s.findBadValues(ctx, name, &f)
		}
		for _, t := range tree.tables {
			if t.file == name {
				f.ranges = append(f.ranges, s.unreadableUnits(t)...)
			}
		}
		return nil
	})
	return f, err
}

// unreadableUnits returns the range from the last key before a table's damaged data blocks to the first key after them. It includes these
// keys, so no seek outside the range reads such a block. It returns nothing if the damage is in another part of the file.
func (s *Store) unreadableUnits(t table) []keyRange {
	hi, out := append(slices.Clone(t.last), 0), t.units()
	if t.endsBefore {
		hi = t.last
	}
	before, after, damaged := pebblefile.KeysAroundDamage(s.disk, s.disk.PathJoin(s.dir, t.file), t.first, hi)
	if !damaged {
		return nil
	}
	if before != nil {
		out.lo = unitOf(before).lo
	}
	if after != nil && bytes.Compare(after, before) >= 0 {
		out.hi = unitOf(after).hi
	}
	return []keyRange{out}
}

// findBadValues adds the current keys with unreadable values to f, among those of the tables that use a blob file.
func (s *Store) findBadValues(ctx context.Context, name string, f *damagedFile) error {
	ranges := s.rangesOf(name)
	if len(ranges) == 0 {
		return nil
	}
	for _, r := range mergeRanges(ranges, len(ranges)) {
		for bytes.Compare(r.lo, r.hi) < 0 {
			it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: r.lo, UpperBound: r.hi})
			if err != nil {
				return err
			}
			key := slices.Clone(r.lo)
			for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
				key = append(key[:0], it.Key()...)
				if _, err = it.ValueAndErr(); err != nil {
					break
				}
			}
			switch err = cmp.Or(ctx.Err(), err, it.Close()); {
			case err == nil:
				r.lo = r.hi
			case isBadBlob(err):
				f.addValue(key)
				if r.lo = append(slices.Clip(key), 0); len(f.values) == maxBadValues {
					r.lo = unitOf(key).hi
				}
			case isDamage(err): // of a table; continue after its range once that is known
				s.damage.suspectOnce(err)
				known := s.damagedRanges()
				at := slices.IndexFunc(known, func(d DamagedRange) bool { return bytes.Compare(d.Hi, key) > 0 })
				if at < 0 {
					return err
				}
				r.lo = known[at].Hi
			default:
				return err
			}
		}
	}
	return nil
}

// verifyValues reads the current values of a value file. It holds no iterator while it calls pace.
func (s *Store) verifyValues(number uint64, pace func(bytes int) error) (f damagedFile, err error) {
	var buf []byte
	for offset := int64(0); ; {
		at, key, err := s.nextPlace(number, offset)
		if key != nil {
			var bad error
			if buf, bad, err = s.verifyValue(buf, key, at); bad != nil {
				if !isCopyKey(key) { // a scan replaces such a file, so it must not take the partition out of service
					f.cause = bad
					f.addValue(key)
				}
				s.values.retireDamaged(number)
			}
		}
		if isDamage(err) { // of a table
			s.damage.suspectOnce(err)
			err = nil
		}
		if err = cmp.Or(err, pace(at.length)); err != nil || key == nil {
			return f, err
		}
		offset = at.offset + 1
	}
}

// retireDamaged keeps new values out of a file.
func (v *values) retireDamaged(number uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if f := v.files[number]; f != nil {
		f.damaged = true
		v.retire(f)
	}
}

// nextPlace returns the first value of a file at or after an offset, and the key for which it was written, which is nil if there is none.
func (s *Store) nextPlace(number uint64, offset int64) (at place, key []byte, err error) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: placeKey(number, offset), UpperBound: placeKey(number+1, 0)})
	if err != nil {
		return at, nil, err
	}
	if it.First() {
		var length int64
		at.file, at.offset, _ = parsePlaceKey(it.Key())
		length, key, err = parsePlaceValue(it)
		at.length, key = int(length), slices.Clone(key)
	}
	return at, key, cmp.Or(err, it.Close())
}

// verifyValue reads a key's value into buf, if it is still at a place. bad is the damage of that value.
func (s *Store) verifyValue(buf, key []byte, at place) (_ []byte, bad, err error) {
	age := s.values.ages.enter()
	defer s.values.ages.leave(age)
	stored, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return buf, nil, nil
	} else if err != nil {
		return buf, nil, err
	}
	defer closer.Close()
	ref, is, err := s.values.referenceOf(key, stored)
	if !is || err != nil || ref.place != at {
		return buf, nil, err
	}
	if buf, err = s.values.load(buf, ref); isDamage(err) {
		return buf, err, nil
	}
	return buf, nil, err
}
