package storage

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/fault"
)

// A state store's own keys, the seal and the places, can be damaged like those of a view. Both are derived again from the references.

// lostPlacesKey exists from before the places are discarded until they have been restored. Value files would look unused meanwhile.
var lostPlacesKey = MetaKey("lost places")

var errLostPlaces = fault.New(fault.Unavailable, "the index of the value files was damaged, and has yet to be rebuilt")

// stateFileEnds reads the seal, and returns the result of placeEnds. If the places are damaged, all value files count as used to their ends.
func (v *values) stateFileEnds(db *pebble.DB, names []string) (map[uint64]int64, error) {
	if err := v.later.readSeal(db); err != nil && !isDamage(err) {
		return nil, err
	}
	if _, closer, err := db.Get(lostPlacesKey); err == nil {
		v.lostPlaces.Store(true)
		_ = closer.Close()
	}
	ends, err := placeEnds(db)
	if isDamage(err) || v.lostPlaces.Load() {
		ends, err = map[uint64]int64{}, nil
		for _, name := range names {
			if number, ok := numberOf(name); ok {
				info, err := v.d.fs.Stat(v.name(number))
				if err != nil {
					return nil, err
				}
				ends[number] = info.Size()
			}
		}
	}
	if err == nil && len(ends) > 0 && v.later.seal.Load() == 0 {
		err = v.later.recoverSeal(db)
	}
	return ends, err
}

// recoverSeal takes the seal from a reference that its place confirms. It fails if damage may hide all references.
func (l *laterSync) recoverSeal(db *pebble.DB) (failure error) {
	it, err := placeIter(db)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		file, offset, _ := parsePlaceKey(it.Key())
		length, key, err := parsePlaceValue(it)
		if err != nil {
			return err
		}
		stored, closer, err := db.Get(key)
		if err != nil {
			if !errors.Is(err, pebble.ErrNotFound) {
				failure = err
			}
			continue
		}
		if len(stored) == stateRefLen && string(stored[:refLen]) == string(place{file, offset, int(length)}.append(nil, refState)) {
			l.seal.Store(binary.LittleEndian.Uint64(stored[stateRefLen-8:]))
			return cmp.Or(closer.Close(), l.writeSeal(db))
		}
		_ = closer.Close()
	}
	return cmp.Or(failure, it.Error())
}

// writeSeal stores the seal again, if the store has one.
func (l *laterSync) writeSeal(db *pebble.DB) error {
	if seal := l.seal.Load(); seal != 0 {
		return db.Set(sealKey, binary.LittleEndian.AppendUint64(nil, seal), pebble.NoSync)
	}
	return nil
}

// expectLostPlaces suspends the freeing of value files until restorePlaces has succeeded. The caller flushes the store.
func (s *Store) expectLostPlaces() error {
	s.values.sweeping.Lock()
	defer s.values.sweeping.Unlock()
	s.values.lostPlaces.Store(true)
	return s.db.Set(lostPlacesKey, nil, pebble.NoSync)
}

// restorePlaces writes the place of each reference, if the places have been discarded. Concurrent commits write their own.
func (s *Store) restorePlaces(ctx context.Context) error {
	if !s.values.lostPlaces.Load() || len(s.damagedRanges()) > 0 {
		return nil
	}
	it, err := s.Iter(PrefixRange([]byte{prefixState}))
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
		if value := it.it.LazyValue(); value.Len() != stateRefLen {
			continue
		}
		stored, err := it.it.ValueAndErr()
		if ref, is, _ := s.values.referenceOf(it.Key(), stored); is {
			err = s.db.Set(placeKey(ref.file, ref.offset), append(binary.LittleEndian.AppendUint32(nil, uint32(ref.length)), it.Key()...), pebble.NoSync)
		}
		if err != nil {
			return s.readError(err)
		}
	}
	if err := cmp.Or(it.Error(), ctx.Err()); err != nil {
		return err
	}
	if err := s.db.Delete(lostPlacesKey, pebble.NoSync); err != nil {
		return err
	}
	s.values.lostPlaces.Store(false)
	return nil
}
