package storage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/storage/diskio"
)

// Value files are freed behind the deletions: the reclaimer calls sweep after it has compacted what was deleted.
//
//   - A file of which no key refers to anything goes as a whole. Logs are cut at their old end, so that is what happens to most. To find out takes
//     one look at the first value that was in use the last time.
//   - A file of which less than half is in use, as something in it is kept for longer, is written anew, with holes in the places of garbage:
//     what is in use stays where it is, so no reference changes. Counting takes a look at each value, so it is done for some files at a time.
//
// What is deleted may come back after a crash until the deletion is on the disk, and may be read by who began before it. So both are waited for first.

const (
	sweepCounts = 32 // files that are counted in each sweep
	// readersPause is between two looks whether readers are gone, of which readersLooks are taken; then the next sweep goes on.
	readersPause = 50 * time.Millisecond
	readersLooks = 100
	sweepCopy    = 1 << 20 // bytes read at once
	unfilled     = 4       // files that are written to again when a store is opened: about as many as were at once
)

// span is a part of a value file.
type span struct{ from, to int64 }

// sweepFile is a value file as it was before the store was looked at.
type sweepFile struct {
	*valueFile
	number     uint64
	first, end int64
	bytes      int64
	live       []span // counted
	size       int64  // of live
	garbage    [][]byte
}

// openValues finds the value files and compares them with what the store refers to. A file that nothing refers to was left behind by a crash.
func openValues(db *pebble.DB, d *disk, o *Options, kind string) (*values, error) {
	v := newValues(d, o)
	if kind == kindLog && d.encrypts() {
		v.decrypted.limit, v.decrypted.values = o.DecryptedBytes, map[place][]byte{}
	}
	names, err := d.List(d.dir)
	if err != nil {
		return nil, err
	}
	var ends map[uint64]int64
	if v.later.on = kind == kindState; v.later.on {
		ends, err = v.stateFileEnds(db, names)
	} else {
		ends, err = placeEnds(db)
	}
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		number, ok := numberOf(name)
		if _, used := ends[number]; ok && used {
			continue
		} else if ok || strings.HasSuffix(name, valuesTemp) {
			if err := d.Remove(d.PathJoin(d.dir, name)); err != nil {
				return nil, err
			}
		}
		v.last = max(v.last, number)
	}
	for number, end := range ends {
		st, err := d.fs.Stat(v.name(number))
		if err != nil && !oserror.IsNotExist(err) {
			return nil, err
		}
		// A missing or truncated file is an error only for the readers of its values.
		var size, bytes int64
		if err == nil {
			size, bytes = st.Size(), bytesOnDisk(st)
		}
		f := &valueFile{number: number, end: end, bytes: bytes, live: min(bytes, end), pushed: end, exists: true}
		v.files[number], v.last = f, max(v.last, number)
		if end <= size && end < v.size && !d.encrypts() { // a key stream must not be used again, and uncommitted values may follow
			v.idle = append(v.idle, f) // it goes on where its last value ends
		}
	}
	slices.SortFunc(v.idle, func(a, b *valueFile) int { return cmp.Compare(a.number, b.number) })
	v.idle = v.idle[max(0, len(v.idle)-unfilled):]
	return v, nil
}

// placeEnds returns where the last value of each value file ends.
func placeEnds(db *pebble.DB) (ends map[uint64]int64, err error) {
	it, err := placeIter(db)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	ends = map[uint64]int64{}
	for ok := it.First(); ok; {
		file, _, isPlace := parsePlaceKey(it.Key())
		if !isPlace || !it.SeekLT(placeKey(file+1, 0)) {
			return nil, cmp.Or(it.Error(), badPlace(it.Key()))
		}
		_, offset, _ := parsePlaceKey(it.Key())
		length, _, err := parsePlaceValue(it)
		if err != nil {
			return nil, err
		}
		ends[file] = offset + length
		ok = it.SeekGE(placeKey(file+1, 0))
	}
	return ends, it.Error()
}

func placeIter(db *pebble.DB) (*pebble.Iterator, error) {
	lo, hi := PrefixRange([]byte{prefixPlace})
	return db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
}

// parsePlaceValue returns how long the value is at whose place it stands, and its key.
func parsePlaceValue(it *pebble.Iterator) (length int64, key []byte, err error) {
	value, err := it.ValueAndErr()
	if err == nil && len(value) < 4 {
		err = badPlace(it.Key())
	}
	if err != nil {
		return 0, nil, err
	}
	return int64(binary.LittleEndian.Uint32(value)), value[4:], nil
}

func badPlace(key []byte) error {
	return fault.New(fault.Corrupted, "storage: key %x does not contain a value pointer", key).WithReason(ReasonCorrupted)
}

// sweep frees what it can; all: as much as possible, as the disk is nearly full. again: it has more to do later, such as what waits for readers.
func (s *Store) sweep(ctx context.Context, all bool) (again bool, err error) {
	s.values.sweeping.Lock()
	defer s.values.sweeping.Unlock()
	if err := s.dropSurplus(all); err != nil {
		return false, err
	}
	if err := s.values.syncLate(); err != nil { // what isn't synced is left alone
		return false, err
	}
	files := s.values.sweepable()
	count, more := s.values.due(files, all)
	again, err = s.sweepFiles(ctx, files, count, all)
	return again || more || s.values.spared() > minSpares, err
}

// sweepWhole frees files of which nothing is in use, where others are being filled: they can take their place.
func (s *Store) sweepWhole(ctx context.Context) error {
	if !s.values.filling() {
		return nil
	}
	s.values.sweeping.Lock()
	defer s.values.sweeping.Unlock()
	if err := s.dropSurplus(false); err != nil {
		return err
	}
	_, err := s.sweepFiles(ctx, s.values.sweepable(), nil, false)
	return err
}

func (s *Store) dropSurplus(all bool) error {
	for _, f := range s.values.surplus(all, s.space.free.Load()) {
		if err := s.values.remove(f, false); err != nil {
			return err
		}
	}
	return nil
}

// sweepFiles frees what it can of some files. count has those whose values are counted, and not only looked for.
func (s *Store) sweepFiles(ctx context.Context, files []*sweepFile, count map[uint64]bool, all bool) (again bool, err error) {
	var free []*sweepFile
	for _, f := range files {
		if ctx.Err() != nil {
			return false, nil
		}
		if err := s.look(f, count[f.number]); err != nil {
			return false, err
		}
		if s.values.note(f, count[f.number]) {
			free = append(free, f)
		}
	}
	if len(free) == 0 {
		return false, nil
	}
	return s.free(ctx, free, all)
}

// free removes the garbage that look has found in some files. again reports that readers have prevented it.
func (s *Store) free(ctx context.Context, free []*sweepFile, all bool) (again bool, err error) {
	if err := s.forgetPlaces(free); err != nil {
		return false, err
	}
	// From here on a crash doesn't bring back what was deleted, and nobody who begins finds it.
	age := s.values.ages.end()
	for look := 0; !s.values.ages.over(age); look++ {
		if look == readersLooks {
			return true, nil
		}
		if retry.Pause(ctx, readersPause) != nil {
			return false, nil
		}
	}
	for _, f := range free {
		if len(f.live) == 0 {
			err = errors.Join(err, s.values.remove(f.valueFile, !all))
		} else if s.space.roomFor(f.size) {
			err = errors.Join(err, s.values.remake(f))
		}
	}
	return false, err
}

// forgetPlaces deletes what is noted of garbage, and syncs that and all deletions before it.
func (s *Store) forgetPlaces(files []*sweepFile) error {
	b := s.NewBatch()
	defer b.Close()
	for _, f := range files {
		if len(f.live) == 0 {
			b.DeleteRange(placeKey(f.number, 0), placeKey(f.number+1, 0))
			continue
		}
		b.Delete(placeKey(f.number, f.end)) // where there is nothing: an empty batch wouldn't be synced
		for _, key := range f.garbage {
			b.Delete(key)
		}
	}
	return s.Commit(b, true)
}

// sweepable returns the files whose values are all committed or given up.
func (v *values) sweepable() []*sweepFile {
	v.mu.Lock()
	defer v.mu.Unlock()
	var out []*sweepFile
	for _, f := range v.files {
		if f.pending == 0 && !f.unsynced && !f.syncing {
			out = append(out, &sweepFile{valueFile: f, number: f.number, first: f.first, end: f.end, bytes: f.bytes})
		}
	}
	slices.SortFunc(out, func(a, b *sweepFile) int { return cmp.Compare(a.number, b.number) })
	return out
}

// due chooses the files that are counted this time: all, or some in turn. more reports that some have had no turn since values were last replaced.
func (v *values) due(files []*sweepFile, all bool) (out map[uint64]bool, more bool) {
	out = map[uint64]bool{}
	if v.replaced.Swap(false) {
		v.uncounted = len(files)
	}
	v.uncounted = max(v.uncounted-sweepCounts, 0)
	for range min(len(files), sweepCounts) {
		i := slices.IndexFunc(files, func(f *sweepFile) bool { return f.number > v.turn })
		v.turn = files[max(i, 0)].number
		out[v.turn] = true
	}
	for i := range files {
		if all {
			out[files[i].number] = true
		}
	}
	return out, v.uncounted > 0
}

// look finds the values of a file that are in use: only the first one, unless all are to be counted.
func (s *Store) look(f *sweepFile, all bool) (err error) {
	if s.values.lostPlaces.Load() {
		return errLostPlaces
	}
	it, err := placeIter(s.db)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	end := placeKey(f.number+1, 0)
	for ok := it.SeekGE(placeKey(f.number, f.first)); ok && bytes.Compare(it.Key(), end) < 0; ok = it.Next() {
		_, offset, _ := parsePlaceKey(it.Key())
		length, key, err := parsePlaceValue(it)
		if err != nil {
			return err
		}
		used, err := s.refers(key, place{f.number, offset, int(length)})
		if err != nil {
			return err
		}
		if !used {
			f.garbage = append(f.garbage, bytes.Clone(it.Key()))
			continue
		}
		if f.size += length; len(f.live) > 0 && f.live[len(f.live)-1].to == offset {
			f.live[len(f.live)-1].to += length
		} else {
			f.live = append(f.live, span{offset, offset + length})
		}
		if !all {
			break
		}
	}
	return it.Error()
}

// refers tells whether a key has its value at a place.
func (s *Store) refers(key []byte, at place) (bool, error) {
	stored, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if s.kind == kindState && isDamage(err) { // the value stays, and other files can still be freed
		s.damage.suspectOnce(err)
		return true, nil
	}
	if err != nil {
		return false, err
	}
	defer closer.Close()
	ref, is, err := s.values.referenceOf(key, stored)
	return is && ref.place == at, err
}

// note keeps what was found in a file, and tells whether it is to be freed, as a whole or in part.
func (v *values) note(f *sweepFile, counted bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if f.pending > 0 || f.valueFile.end != f.end { // written to meanwhile
		return false
	}
	if len(f.live) == 0 {
		v.retire(f.valueFile)
		return true
	}
	f.valueFile.first = f.live[0].from
	if counted {
		f.valueFile.live = f.size
	}
	willBeFilled := len(v.idle) > 0 && v.idle[len(v.idle)-1] == f.valueFile && f.bytes-f.size < v.size/8
	if !counted || f.size >= f.bytes/2 || willBeFilled {
		return false
	}
	v.retire(f.valueFile)
	return true
}

// As many spares are kept as files were begun since the last sweep: where logs are cut as fast as they grow, no file has to be made, nor removed. They take
// a part of the disk's free space at most. Where less is written they go, half of them in each sweep. A state store has none: nobody waits for an fsync of its new files.
const (
	minSpares  = 2
	spareShare = 16
)

// surplus takes out the spares that are too many: all, if the disk is nearly full. free is its free space in bytes.
func (v *values) surplus(all bool, free uint64) []*valueFile {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.enough = max(minSpares, min(max(v.begun, v.enough/2), int(free/spareShare/uint64(v.size))))
	if v.begun = 0; all || v.later.on {
		v.enough = 0
	}
	n := min(v.enough, len(v.spares))
	out := slices.Clone(v.spares[n:])
	v.spares = slices.Delete(v.spares, n, len(v.spares))
	return out
}

// filling tells whether files were begun since the last sweep.
func (v *values) filling() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.begun > 0
}

func (v *values) spared() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.spares)
}

// remove removes a file that nobody reads any more, or keeps it as a spare one.
func (v *values) remove(f *valueFile, spare bool) error {
	v.decrypted.forget(f.number)
	if _, err := v.d.fs.Stat(v.name(f.number)); err != nil {
		spare = false
	}
	v.mu.Lock()
	v.forget(f)
	delete(v.files, f.number)
	if spare = spare && !f.damaged && f.end > v.size/2 && f.remade == 0 && len(v.spares) < v.enough && !v.d.purging.Load(); spare {
		v.spares = append(v.spares, f)
	}
	v.mu.Unlock()
	if spare {
		return nil
	}
	if err := v.d.Remove(v.name(f.number)); !oserror.IsNotExist(err) { // nothing was written
		return err
	}
	return nil
}

// remake makes holes in the places of garbage, in the file itself or, where the file system can't do that, in one that is written anew.
func (v *values) remake(f *sweepFile) error {
	v.decrypted.forget(f.number)
	if v.punch(f) {
		v.mu.Lock()
		defer v.mu.Unlock()
		f.remade++
		f.valueFile.bytes, f.valueFile.live = f.size, f.size
		return nil
	}
	var src io.ReaderAt = bytes.NewReader(nil) // a file that is missing or cannot be decrypted becomes empty
	if r, err := v.acquire(f.number); err == nil {
		defer v.release(r)
		src = r
	} else if fault.KindOf(err) != fault.Corrupted {
		return err
	}
	temp := strings.TrimSuffix(v.name(f.number), valuesSuffix) + valuesTemp
	if err := v.copySpans(temp, src, f.live); err != nil {
		_ = v.d.Remove(temp)
		return err
	}
	err := v.d.do(func() error {
		if err := v.d.fs.Rename(temp, v.name(f.number)); err != nil {
			return err
		}
		return diskio.SyncDir(v.d.fs, v.d.dir)
	})
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.forget(f.valueFile) // who reads from the old one finds the same there
	f.remade++
	f.valueFile.bytes, f.valueFile.live = f.size, f.size
	return nil
}

// copySpans writes parts of a file to the same places of another.
func (v *values) copySpans(name string, src io.ReaderAt, spans []span) error {
	var dst vfs.File
	if err := v.d.do(func() (err error) { dst, err = v.d.fs.Create(name, valuesCategory); return err }); err != nil {
		return err
	}
	defer dst.Close()
	buf := make([]byte, sweepCopy)
	for _, s := range spans {
		for at := s.from; at < s.to; at += int64(len(buf)) {
			piece := buf[:min(int64(len(buf)), s.to-at)]
			n, err := src.ReadAt(piece, at)
			if err != nil && !errors.Is(err, io.EOF) {
				return diskio.Classify(err, "read %s", name)
			}
			if piece = piece[:n]; n == 0 { // the file has been truncated
				break
			}
			if err := v.d.do(func() error { _, err := dst.WriteAt(piece, at); return err }); err != nil {
				return err
			}
		}
	}
	return v.d.do(dst.Sync)
}
