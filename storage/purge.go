package storage

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/errors/oserror"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// purgePause is the delay between two checks of something that a purge waits for.
const purgePause = 20 * time.Millisecond

// purger is the state of Store.Purge.
type purger struct {
	rewriteBlobs atomic.Bool   // compactions copy values instead of references to them
	manifest     atomic.Uint64 // the number of the current manifest
}

// Purge returns when no file of the store has anything that was deleted or overwritten before the call. It waits for the readers that began
// earlier. Calls must not overlap, and ctx must end before Close. See "Purging" in DESIGN.md.
func (s *Store) Purge(ctx context.Context) error { return s.maintain(ctx, s.purge) }

// maintain runs a long task. It keeps the store open, and cancels the task if the disk freezes.
func (s *Store) maintain(ctx context.Context, task func(context.Context) error) error {
	if err := s.enter(); err != nil {
		return err
	}
	s.open.Add(1)
	s.leave()
	defer s.open.Done()
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() { // the compactions of a frozen disk never end
		select {
		case <-s.disk.frozen:
			cancel()
		case <-ctx.Done():
		}
	})
	return task(ctx)
}

func (s *Store) purge(ctx context.Context) error {
	s.disk.purging.Store(true)
	defer s.disk.purging.Store(false)
	for _, step := range []func(context.Context) error{
		s.checkPurgeable, s.checkNoOriginal, s.awaitReaders, s.purgeTables, s.purgeBlobs, s.purgeValues, s.purgeWALs, s.purgeManifests, s.awaitObsolete,
	} {
		if err := step(ctx); err != nil {
			return cmp.Or(s.Healthy(), diskio.Classify(err, "purge the %s store in %s", s.kind, s.dir))
		}
	}
	return s.disk.do(func() error { return diskio.SyncDir(s.disk.fs, s.dir) })
}

// until calls done until it returns true or an error.
func until(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := retry.Pause(ctx, purgePause); err != nil {
			return err
		}
	}
}

func (s *Store) awaitReaders(ctx context.Context) error {
	age, began := s.values.ages.end(), time.Now()
	return until(ctx, func() (bool, error) {
		if time.Since(began) > time.Minute {
			return false, fault.New(fault.Unavailable, "a backup, query or cursor is still reading an old snapshot")
		}
		return s.values.ages.over(age), nil
	})
}

// purgeValues makes holes in the value files wherever no key refers to them.
func (s *Store) purgeValues(ctx context.Context) error {
	var left map[*valueFile]bool
	return until(ctx, func() (bool, error) {
		s.values.sweeping.Lock()
		defer s.values.sweeping.Unlock()
		if err := cmp.Or(s.dropSurplus(true), s.values.syncLate()); err != nil {
			return false, err
		}
		if left == nil { // after the spares are gone, because a reused file ends with old values
			left = s.values.retireAll()
		}
		for _, f := range s.values.sweepable() {
			if left[f.valueFile] {
				done, err := s.purgeValueFile(ctx, f)
				if !done || err != nil {
					return false, err
				}
				delete(left, f.valueFile)
			}
		}
		s.values.mu.Lock()
		defer s.values.mu.Unlock()
		maps.DeleteFunc(left, func(f *valueFile, _ bool) bool { return s.values.files[f.number] != f })
		return len(left) == 0, nil
	})
}

// retireAll closes all files to new values, and returns them.
func (v *values) retireAll() map[*valueFile]bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := map[*valueFile]bool{}
	for _, f := range v.files {
		v.retire(f)
		all[f] = true
	}
	return all
}

func (s *Store) purgeValueFile(ctx context.Context, f *sweepFile) (done bool, err error) {
	if err := s.look(f, true); err != nil {
		return false, err
	}
	if st, err := s.disk.fs.Stat(s.values.name(f.number)); err == nil && f.size > 0 && (f.live[0] == span{0, st.Size()} || f.size == f.purged) {
		return true, nil
	}
	remade := f.remade
	if again, err := s.free(ctx, []*sweepFile{f}, true); again || err != nil || ctx.Err() != nil {
		return false, cmp.Or(err, ctx.Err())
	}
	if f.size > 0 && f.remade == remade {
		return false, fault.New(fault.Exhausted, "the disk has no space to rewrite a value file")
	}
	f.purged = f.size
	return true, nil
}

// files returns the names of the store's files that match.
func (s *Store) files(match func(name string) bool) ([]string, error) {
	names, err := s.disk.List(s.dir)
	return slices.DeleteFunc(names, func(name string) bool { return !match(name) }), err
}

// purgeWALs starts new write-ahead logs until the present ones are gone, including those that Pebble keeps for reuse.
func (s *Store) purgeWALs(ctx context.Context) error {
	old, err := s.files(pebblefile.IsWAL)
	if err != nil || s.kind != kindLog {
		return err
	}
	return until(ctx, func() (bool, error) {
		left, err := s.files(func(name string) bool { return slices.Contains(old, name) })
		if len(left) == 0 || err != nil {
			return true, err
		}
		return false, s.flushTombstones(MetaKey(rand.Text()))
	})
}

// purgeManifests replaces the manifests of a state store, which list the first and last keys of former tables. A log store's keys have no user data.
func (s *Store) purgeManifests(ctx context.Context) error {
	if s.kind != kindState {
		return nil
	}
	for old := s.purger.manifest.Load(); s.purger.manifest.Load() == old; {
		if err := cmp.Or(ctx.Err(), s.flushTombstones(MetaKey(rand.Text()))); err != nil {
			return err
		}
	}
	current := s.purger.manifest.Load()
	old, err := s.files(func(name string) bool {
		number := pebblefile.Number(name)
		return pebblefile.IsManifest(name) && number > 0 && number < current
	})
	for _, name := range old { // Pebble keeps the previous one for debugging
		if failed := s.disk.Remove(s.disk.PathJoin(s.dir, name)); !oserror.IsNotExist(failed) {
			err = cmp.Or(err, failed)
		}
	}
	return err
}

// awaitObsolete waits until Pebble has deleted the tables and blob files that it no longer uses.
func (s *Store) awaitObsolete(ctx context.Context) error {
	left, err := s.files(pebblefile.IsImmutable)
	if err != nil {
		return err
	}
	return until(ctx, func() (bool, error) {
		tree := s.tree()
		left = slices.DeleteFunc(left, func(name string) bool {
			if tree.files[name] {
				return true
			}
			_, err := s.disk.Stat(s.disk.PathJoin(s.dir, name))
			return oserror.IsNotExist(err)
		})
		return len(left) == 0, nil
	})
}

// flushTombstones writes a table that deletes keys which do not exist.
func (s *Store) flushTombstones(keys ...[]byte) error {
	b := s.NewBatch()
	defer b.Close()
	for _, key := range keys {
		b.Delete(key)
	}
	return cmp.Or(s.Commit(b, false), s.Flush())
}
