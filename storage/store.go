package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/arrays"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

// Kinds of stores, as the format file names them.
const (
	kindLog   = "log"
	kindState = "state"
)

// Store is an ordered map of bytes on disk. All methods are safe for concurrent use; after Close they return an
// Unavailable error with reason STORE_CLOSED.
type Store struct {
	master *encryption.Master // nil unless the store is encrypted
	rewrap sync.Mutex         // held by Rewrap

	kind string
	dir  string
	db   *pebble.DB
	disk *disk
	lock *pebble.Lock
	log  *slog.Logger

	// life is held for reading by every call into Pebble (which panics once closed), for writing by Close.
	life   sync.RWMutex
	closed bool
	close  sync.Once
	closeE error
	// open counts the iterators, snapshots and values that somebody holds. It grows only with life held for reading.
	open sync.WaitGroup

	upgrade    sync.Mutex
	upgradedTo int // the version in the format file, as far as MarkUpgraded has raised it

	sick     atomic.Pointer[fault.Error]
	space    spaceWatch
	pressure pressure
	reclaim  reclaimer
	quiet    quietState
	purger   purger
	ingest   ingestion
	damage   stateDamage
	values   *values
	arrays   func(block []byte) []arrays.Array // see Options
	roomy    sync.Pool                         // of *pebble.Batch; see roomyBatch

	rangeDeletes atomic.Int64 // counter; of a log store

	commits     atomic.Int64
	commitBytes atomic.Int64
}

// OpenLog opens or makes the log store in dir: write-ahead log on, values of 1 KiB and more in blob files.
//
// Errors: Invalid options; Conflict with reason LOCKED (another process has it) or FOREIGN_FOLDER; Unsupported with
// reason NEWER_FORMAT; Corrupted; Exhausted DISK_FULL; Unavailable IO_ERROR.
func OpenLog(dir string, o Options) (*Store, error) { return open(kindLog, dir, o) }

// OpenState opens or makes the state store in dir: write-ahead log off, so that a crash takes it back to an earlier
// state that is a prefix of its commits; values of 256 bytes and more in blob files. Errors as OpenLog.
func OpenState(dir string, o Options) (*Store, error) { return openDespiteTables(dir, o) }

func open(kind, dir string, o Options) (*Store, error) {
	s, err := openOnce(kind, dir, o)
	if errors.As(err, new(reopenError)) {
		return openOnce(kind, dir, o)
	}
	return s, err
}

func openOnce(kind, dir string, o Options) (_ *Store, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := makeDir(o.FS, dir); err != nil {
		return nil, diskio.Classify(err, "create the directory %s", dir)
	}
	if u, err := o.FS.GetDiskUsage(dir); err == nil && u.TotalBytes > 0 {
		o.fitDisk(u.TotalBytes)
	}
	d := newDisk(o.FS, dir)
	d.redundant = sidecar.New(o.FS, sidecarDisk{d}, sidecar.Config{Dir: dir, Kind: kind, Log: kind == kindLog, SizeOnlyWALMirrors: o.sizeOnlyWALMirrors, Damage: o.Damage})
	d.fs = d.redundant
	s := &Store{kind: kind, dir: dir, disk: d, log: o.Logger.With("store", kind), arrays: o.Arrays}
	d.onFail, d.onSync, d.zeros = s.fail, o.OnSync, zerosFor(o.MemTableBytes)
	s.space.init(d, dir, o.HighWaterBytes, o.ReserveBytes)
	d.removals.hurry = s.space.scarce.Load
	s.pressure.init()
	s.damage.init()
	d.skipHoles, d.lostTables = o.SkipWALHoles, o.lostTables
	if s.lock, err = lockDirectory(dir, o.FS); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			d.removals.close()
			_ = s.lock.Close()
		}
	}()
	if err := s.repairFormat(); err != nil {
		return nil, diskio.Classify(err, "open the %s store in %s", kind, dir)
	}
	format, err := checkFormat(d.redundant, dir, kind)
	if err != nil {
		return nil, err
	}
	encrypting, err := s.beginEncryption(o.Master, format)
	if err != nil {
		return nil, diskio.Classify(err, "open the %s store in %s", kind, dir)
	}
	o.FS = d.fs
	if err = d.checkManifest(); err == nil && kind == kindLog {
		d.journals, err = d.redundant.OpenWALList()
	}
	if err != nil {
		return nil, diskio.Classify(err, "open the %s store in %s", kind, dir)
	}
	if err := s.openPebble(o); err != nil {
		return nil, err
	}
	d.opened.Store(true)
	if err = s.replaceMissingBlobs(); err == nil && encrypting {
		err = s.finishEncryption()
	}
	if err == nil && kind == kindState {
		err = s.undoIngestions()
	}
	if err == nil && o.salvage != nil {
		s.values, err = o.salvage.openValues(d, &o)
	} else if err == nil {
		s.values, err = openValues(s.db, d, &o, kind)
	}
	if cause := d.failed(); cause != nil {
		err = cause
	}
	if s.upgradedTo = format; err == nil && kind == kindLog && d.encrypts() && format < encryptedVersion {
		err = finishFormat(d.fs, dir, kind, encryptedVersion)
	} else if err == nil && format < formatVersion {
		err = finishFormat(o.FS, dir, kind, formatVersion)
	}
	if err != nil {
		close(d.closed)
		_ = s.db.Close()
		return nil, diskio.Classify(err, "open the %s store in %s", kind, dir)
	}
	s.startMaintenance(&o, format)
	return s, nil
}

func (s *Store) openPebble(o Options) error {
	po, err := s.pebbleOptions(o)
	if err != nil {
		return err
	}
	defer po.Cache.Unref()
	if o.salvage != nil {
		if err := o.salvage.prepare(s.disk, po); err != nil {
			return err
		}
	}
	if s.db, err = pebble.Open(s.dir, po); err != nil {
		if cause := s.disk.failed(); cause != nil {
			err = cause // the first error tells more than what followed from it
		} else if oserror.IsNotExist(err) || pebblefile.IsWrongSize(err) {
			err = fault.Wrap(fault.Corrupted, err, "the %s store in %s has lost or truncated files", s.kind, s.dir).WithReason(ReasonCorrupted)
		}
		return diskio.Classify(err, "open the %s store in %s", s.kind, s.dir)
	}
	po.EnsureDefaults() // Pebble has done so on a copy
	// An ingested table may never be compacted, so it has the compression of the lower levels.
	s.ingest.options = po.MakeWriterOptions(1, s.db.TableFormat())
	s.ingest.least, s.ingest.window = cmp.Or(o.IngestBytes, o.MemTableBytes/16), ingestWindow*int64(o.MemTableBytes)
	return nil
}

// startMaintenance starts the background work of a store that was opened in a format.
func (s *Store) startMaintenance(o *Options, format int) {
	if s.kind == kindLog {
		s.reclaim.sweepWhole = s.sweepWhole
	} else {
		s.reclaim.compactQuiet, s.quiet.below = s.compactQuiet, int64(o.MemTableBytes)
		s.reclaim.much = make(chan struct{}, 1)
		s.values.later.much, s.disk.beforeTable = s.reclaim.much, s.values.syncLate
		s.values.later.begin = func() error {
			if format < valuesVersion {
				if err := finishFormat(o.FS, s.dir, s.kind, valuesVersion); err != nil {
					return err
				}
			}
			return s.makeSeal()
		}
	}
	s.pressure.start(s.db, s.disk)
	if o.salvage != nil {
		return
	}
	s.reclaim.after, s.reclaim.low, s.reclaim.sweep = cmp.Or(o.reclaimAfter, reclaimAfter), s.space.scarce.Load, s.sweep
	s.reclaim.start(s.db, func(err error) {
		s.log.Warn("could not reclaim all space from deleted data; it will be retried after later deletions", "error", err)
	})
}

func lockDirectory(dir string, disk vfs.FS) (*pebble.Lock, error) {
	lock, err := pebble.LockDirectory(dir, disk)
	if path := (*fs.PathError)(nil); err == nil || errors.As(err, &path) { // the lock file cannot be created, so the directory may be unused
		return lock, diskio.Classify(err, "write to the data directory %s", dir)
	}
	return nil, fault.Wrap(fault.Conflict, err, "the data directory %s is in use by another process", dir).WithReason(ReasonLocked)
}

// fail makes the store refuse writes from now on. It is called once.
func (s *Store) fail(err error) {
	var f *fault.Error
	if !errors.As(diskio.Classify(err, "write to the %s store in %s", s.kind, s.dir), &f) {
		f = fault.Wrap(fault.Internal, err, "the %s store in %s failed", s.kind, s.dir)
	}
	s.sick.Store(f)
	s.log.Error("the store now rejects writes; reads continue", "dir", s.dir, "reason", f.GetReason(), "error", err)
}

// Healthy returns nil, or the error that made the store refuse all writes until it is opened anew: Exhausted DISK_FULL,
// Unavailable IO_ERROR, Corrupted CORRUPTED, or Internal for a defect that Pebble found in itself.
func (s *Store) Healthy() error {
	if f := s.sick.Load(); f != nil {
		return f
	}
	if err := s.disk.failed(); err != nil { // frozen an instant ago; fail is about to store it
		return diskio.Classify(err, "write to the %s store in %s", s.kind, s.dir)
	}
	return nil
}

// Failed is closed when the store begins to refuse writes; Healthy then says why.
func (s *Store) Failed() <-chan struct{} { return s.disk.frozen }

// Room returns nil, or why nothing new should be taken: Exhausted DISK_FULL with a delay to retry while less than
// Options.HighWaterBytes are free on the disk. What was taken already can still be committed then. It is cheap.
func (s *Store) Room() error { return s.space.room() }

// Short tells whether Room would refuse, for who only wants to know: it isn't counted as a refusal.
func (s *Store) Short() bool { return s.space.short() }

// Space returns the free bytes of the disk when they were last checked, or 0 if they are unknown, and the mark below which Room refuses.
func (s *Store) Space() (free, mark uint64) { return s.space.free.Load(), s.space.mark }

// Tight reports whether free space is below twice the mark at which Room refuses. Data that has a copy elsewhere should be removed then.
func (s *Store) Tight() bool { return s.space.tight() }

// Spare is Room with a lower mark, halfway down to Options.ReserveBytes: for what others have taken already.
func (s *Store) Spare() error { return s.space.spare() }

// enter keeps the store open until leave.
func (s *Store) enter() error {
	s.life.RLock()
	if s.closed {
		s.life.RUnlock()
		return diskio.ErrClosed
	}
	return nil
}

func (s *Store) leave() { s.life.RUnlock() }

// Commit applies the batch as a whole, visible to reads at once. With sync it returns when the batch is on the disk:
// in the log store after an fsync, which it shares with the other commits that wait; the state store, which has no
// write-ahead log, flushes its tables in memory. Without sync a crash may lose the batch, but never one before it alone.
// On an error nothing is acknowledged: the batch may or may not be found after the store is opened anew.
//
// Errors: those of Healthy; Exhausted DISK_FULL with a delay to retry while free space is below Options.ReserveBytes;
// TooLarge for a batch over MaxBatchBytes; Unavailable STORE_CLOSED.
//
// It waits while flushes or compactions are far behind.
func (s *Store) Commit(b *Batch, sync bool) error {
	if b.err != nil {
		return b.err
	}
	if b.committed {
		return fault.New(fault.Internal, "storage: a batch was committed twice; Reset it in between")
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := s.prepare(b); err != nil {
		return err
	}
	if err := s.space.admit(int64(b.b.Len()), b.urgency()); err != nil {
		return err
	}
	s.pressure.wait(s.disk.frozen)
	size := int64(b.Len())
	b.committed = true
	s.disk.throttle.committed.Add(size)
	wo := pebble.NoSync
	if sync && s.kind == kindLog {
		wo = pebble.Sync
	}
	if s.kind == kindLog && !b.b.Empty() {
		pebblefile.AppendDigest(b.b)
	}
	var err error
	if b.run != nil {
		err = s.applyWithRun(b)
	} else {
		err = s.db.Apply(b.b, wo)
	}
	if err == nil && sync && s.kind == kindState {
		err = s.db.Flush()
	}
	// Pebble doesn't know of a frozen disk and says that all went well; so this look comes after.
	if sick := s.Healthy(); sick != nil {
		b.err = sick
		return sick
	}
	if err != nil {
		b.err = diskio.Classify(err, "commit to the %s store in %s", s.kind, s.dir)
		return b.err
	}
	s.flushRanges(len(b.ranges))
	s.reclaim.note(b.ranges)
	if b.ranges = nil; b.replaces {
		s.reclaim.poke()
	}
	s.commits.Add(1)
	s.commitBytes.Add(size)
	if b.deletes > 0 {
		s.noteDeletions()
	}
	return nil
}

// rangesInMemory bounds the range deletes in a log store's tables in memory: after each one the next reader sorts them all anew, and a client can have a thousand made in a second.
const rangesInMemory = 2048

// flushRanges counts n range deletes that were committed, and begins a flush with each rangesInMemory.
func (s *Store) flushRanges(n int) {
	if n == 0 {
		return
	}
	if total := s.rangeDeletes.Add(int64(n)); total/rangesInMemory != (total-int64(n))/rangesInMemory {
		_, _ = s.db.AsyncFlush() // it fails only in a store that is read-only
	}
}

// Prepare does the part of Commit that concerns values which lie in files of their own: it writes them to the disk. So who commits one
// batch after the other can have the next one's values written while the one before is being committed. Errors as Commit; after Exhausted the batch may be
// prepared or committed again.
func (s *Store) Prepare(b *Batch) error {
	if b.err != nil {
		return b.err
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	return s.prepare(b)
}

func (s *Store) prepare(b *Batch) error {
	if err := s.Healthy(); err != nil || b.prepared || len(b.large) == 0 || s.kind == kindState {
		return err
	}
	if err := s.space.admit(int64(b.largeBytes), b.urgency()); err != nil {
		return err
	}
	if err := s.values.write(b.large); err != nil {
		return s.Healthy() // the disk is frozen
	}
	b.prepared = true
	return nil
}

// Flush writes the tables in memory to disk: what was committed before it, also without sync, survives a crash.
func (s *Store) Flush() error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := s.Healthy(); err != nil {
		return err
	}
	err := s.db.Flush()
	if sick := s.Healthy(); sick != nil {
		return sick
	}
	return diskio.Classify(err, "flush the %s store in %s", s.kind, s.dir)
}

// Close refuses what comes from now on, waits for the calls that are running and for whoever holds an iterator, a snapshot or a value,
// flushes a healthy store and closes the files. Safe to call twice; the second call returns the same.
func (s *Store) Close() error {
	s.close.Do(func() { s.closeE = s.doClose() })
	return s.closeE
}

// closePatience is how long Close waits for readers.
const closePatience = 20 * time.Second

// readersLeft waits for all readers, and tells whether some are still there.
func (s *Store) readersLeft() bool {
	done := make(chan struct{})
	go func() {
		s.open.Wait()
		close(done)
	}()
	late := time.NewTimer(closePatience)
	defer late.Stop()
	select {
	case <-done:
		return false
	case <-late.C:
		return true
	}
}

func (s *Store) doClose() error {
	var err error
	s.life.Lock()
	s.closed = true
	s.life.Unlock()
	if s.readersLeft() { // Pebble would panic under them
		if s.Healthy() == nil {
			err = s.db.Flush()
		}
		return errors.Join(err, fault.New(fault.Internal, "the %s store in %s still has readers after %v; its files stay open until the process exits",
			s.kind, s.dir, closePatience))
	}
	close(s.disk.closed)
	s.reclaim.stop()
	s.pressure.stop()
	if s.Healthy() == nil && (s.kind == kindState || !s.Short()) { // tables have better protection than the WAL
		err = s.db.Flush()
	}
	if e := s.db.Close(); err == nil {
		err = e
	}
	s.disk.removals.close()
	s.values.close() // a flush may have been syncing them
	if err == nil && s.disk.journals != nil && s.Healthy() == nil {
		s.disk.freeze(s.disk.journals.Finish(s.disk.headerSize()))
	}
	if e := s.lock.Close(); err == nil {
		err = e
	}
	if sick := s.Healthy(); sick != nil {
		return sick
	}
	return diskio.Classify(err, "close the %s store in %s", s.kind, s.dir)
}

// Get returns the value of key; it is valid until the closer is closed. NotFound when there is none.
func (s *Store) Get(key []byte) ([]byte, io.Closer, error) {
	if err := s.enter(); err != nil {
		return nil, nil, err
	}
	defer s.leave()
	if mayLieApart(key) {
		age := s.values.ages.enter()
		defer s.values.ages.leave(age)
	}
	v, c, err := s.db.Get(key)
	return s.held(key, v, c, err)
}

// heldValue is a value that somebody reads: the store stays open under it.
type heldValue struct {
	s      *Store
	closer io.Closer
}

// held counts a value that was found. Called between enter and leave.
func (s *Store) held(key, v []byte, c io.Closer, err error) ([]byte, io.Closer, error) {
	if err = found(v, c, err); err != nil {
		return nil, nil, s.readError(err)
	}
	if ref, elsewhere, err := s.values.referenceOf(key, v); elsewhere {
		if err == nil {
			v, err = s.values.load(nil, ref)
		}
		if cerr := c.Close(); err == nil {
			err = cerr
		}
		return v, nopCloser{}, s.readError(err)
	}
	s.open.Add(1)
	return v, &heldValue{s, c}, nil
}

// found returns the error of a value that Pebble has given.
func found(v []byte, c io.Closer, err error) error {
	if it, ok := c.(*pebble.Iterator); ok && v == nil && err == nil { // Pebble 2.1.7 drops the error of a value in a blob file
		if err = it.Error(); err != nil {
			_ = c.Close()
		}
	}
	return err
}

// Load is Get into memory of the caller's: dst if the value fits, else more.
func (s *Store) Load(dst, key []byte) ([]byte, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	age := s.values.ages.enter()
	defer s.values.ages.leave(age)
	v, c, err := s.db.Get(key)
	return s.loaded(dst, key, v, c, err)
}

// loaded copies a value that was found, or reads it where it lies.
func (s *Store) loaded(dst, key, v []byte, c io.Closer, err error) ([]byte, error) {
	if err = found(v, c, err); err != nil {
		return nil, s.readError(err)
	}
	ref, elsewhere, err := s.values.referenceOf(key, v)
	switch {
	case err != nil:
	case elsewhere:
		dst, err = s.values.load(dst, ref)
	default:
		dst = append(dst[:0], v...)
	}
	if cerr := c.Close(); err == nil {
		err = cerr
	}
	return dst, s.readError(err)
}

type nopCloser struct{}

func (nopCloser) Close() error { return nil }

// Close implements io.Closer. Safe to call twice.
func (h *heldValue) Close() error {
	if h.closer == nil {
		return nil
	}
	err := h.closer.Close()
	h.closer = nil
	h.s.open.Done()
	return err
}

// readError names an error of a read; a missing key is the same error each time, since it is frequent.
func (s *Store) readError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, pebble.ErrNotFound) {
		return errNotFound
	}
	named := diskio.Classify(err, "read from the %s store in %s", s.kind, s.dir)
	if s.kind == kindState && isDamage(err) {
		s.damage.suspect(fileNamedBy(err.Error()))
		return stateDamageError{named}
	}
	return named
}

// pebbleLog hands Pebble's messages on, and keeps its Fatalf from ending the process.
type pebbleLog struct{ s *Store }

func (l pebbleLog) Infof(format string, args ...any) {
	if l.s.log.Enabled(context.Background(), slog.LevelDebug) {
		l.s.log.Debug(fmt.Sprintf(format, args...))
	}
}

func (l pebbleLog) Errorf(format string, args ...any) {
	l.s.log.Error(fmt.Sprintf(format, args...))
}

// Fatalf is called for what Pebble can't go on from. Failed writes don't come here (see disk); what does is damage, or
// a defect. From then on nothing is written, so nothing more can be spoilt.
func (l pebbleLog) Fatalf(format string, args ...any) {
	l.s.disk.freeze(fault.New(fault.Internal, "pebble: "+format, args...))
}
