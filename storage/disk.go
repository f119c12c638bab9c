package storage

import (
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

// disk stands between Pebble and the file system. At the first failed write it freezes: what is on the disk stays as it
// is at that moment, exactly as if the machine had crashed there, and nothing of this store changes it any more. Pebble,
// which would end the process (or stand with its locks held) on such an error, is told that all is well:
//
//   - what it writes to its journals (write-ahead log, manifest, markers) is dropped. Whoever waits for such a write has
//     to look at failed() afterwards; Store does.
//   - a flush goes into files in memory (no more than the tables in memory that are there), so that a writer that waits
//     for room in memory gets through to see the error, and reads find everything. Files that were being written go on
//     in memory too.
//   - a compaction would read and write without bound: it waits for its next file until the store is closed, then fails.
//   - removals are dropped.
//
// That is so from the start: opening a store on a disk that fails succeeds as far as Pebble can see, and Store looks at
// failed() then.
type disk struct {
	fs  vfs.FS
	dir string

	cause   atomic.Pointer[ioError]
	onFail  func(error) // called once, by whoever met the error
	onSync  func(time.Duration)
	frozen  chan struct{}
	closed  chan struct{} // no compaction waits any longer
	opened  atomic.Bool   // Pebble has opened the store
	purging atomic.Bool   // no file is reused, because it would keep a part of its old content

	overlay *vfs.MemFS // files made since the disk froze
	mu      sync.Mutex
	names   map[string]bool // of the overlay

	redundant   *sidecar.FS // the layer of fs that is below encryption
	lostTables  []string    // base names; see openDespiteTables
	badBlobs    badBlobs
	throttle    throttle
	removals    *removals
	journals    *sidecar.WALList // nil in a state store
	beforeTable func() error     // called before a table that a flush has made is synced; nil in a log store
	zeros       []byte           // see fillAhead

	skipHoles bool          // see Options.SkipWALHoles
	holes     []damage.Loss // one for each WAL

	syncs     atomic.Int64 // of the write-ahead log and of value files
	syncNanos atomic.Int64
}

type ioError struct{ err error }

func newDisk(fs vfs.FS, dir string) *disk {
	return &disk{
		fs: fs, dir: dir, frozen: make(chan struct{}), closed: make(chan struct{}),
		overlay: vfs.NewMem(), names: map[string]bool{}, removals: newRemovals(),
	}
}

// failed returns the error at which the disk froze, or nil.
func (d *disk) failed() error {
	if e := d.cause.Load(); e != nil {
		return e.err
	}
	return nil
}

// freeze stops all writing because of err. Later errors are consequences, or come too late to matter.
func (d *disk) freeze(err error) {
	if err == nil || !d.cause.CompareAndSwap(nil, &ioError{err}) {
		return
	}
	close(d.frozen)
	if d.onFail != nil {
		d.onFail(err)
	}
}

// mutate runs one change of a directory, or drops it once frozen.
func (d *disk) mutate(change func() error) error {
	if d.failed() == nil {
		d.freeze(change())
	}
	return nil
}

// do makes one change for the store itself, not for Pebble: unlike that, it hears of the error. Once frozen, the change isn't made.
func (d *disk) do(change func() error) error {
	if err := d.failed(); err != nil {
		return err
	}
	err := change()
	d.freeze(err)
	return err
}

// sidecarDisk implements sidecar.Disk.
type sidecarDisk struct{ d *disk }

func (s sidecarDisk) Failed() error                        { return s.d.failed() }
func (s sidecarDisk) Change(write func() error) error      { return s.d.do(write) }
func (s sidecarDisk) Opened() bool                         { return s.d.opened.Load() }
func (s sidecarDisk) Release(fs vfs.FS, name string) error { return s.d.removals.remove(fs, name) }

// noteSync counts an fsync that commits wait for.
func (d *disk) noteSync(took time.Duration) {
	d.syncs.Add(1)
	d.syncNanos.Add(int64(took))
	if d.onSync != nil {
		d.onSync(took)
	}
}

func (d *disk) inOverlay(name string) bool {
	if d.failed() == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.names[name]
}

func (d *disk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == pebblefile.BlobRewriteCategory {
		if err := d.checkBlobRewrite(name); err != nil {
			return nil, err
		}
	}
	if d.failed() == nil {
		f, err := d.fs.Create(name, category)
		if err == nil {
			if pebblefile.IsManifest(name) {
				// The marker that points at it gets into the folder later, but with nothing in between that makes sure that
				// it gets to the disk later.
				d.freeze(diskio.SyncDir(d.fs, d.fs.PathDir(name)))
			}
			d.listJournal(name)
			w := d.wrap(f, name)
			w.category = category
			w.flushed = category == pebblefile.FlushCategory && pebblefile.IsTable(name)
			return w, nil
		}
		d.freeze(err)
	}
	return d.createFrozen(name, category)
}

func (d *disk) createFrozen(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	switch {
	case pebblefile.IsWriteOnly(name):
		return d.wrap(nil, name), nil
	case category == pebblefile.CompactionCategory:
		if d.opened.Load() { // until then Pebble waits for it, and doesn't begin another one
			<-d.closed
		}
		return nil, d.failed()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	f, err := d.overlay.Create(d.PathBase(name), category)
	if err == nil {
		d.names[name] = true
	}
	return f, err
}

func (d *disk) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if d.redundant.IsDamagedWAL(oldname) || d.purging.Load() {
		if err := d.Remove(oldname); !oserror.IsNotExist(err) {
			d.freeze(err)
		}
		return d.Create(newname, category)
	}
	d.unlistJournal(oldname)
	if d.failed() == nil {
		f, err := d.fs.ReuseForWrite(oldname, newname, category)
		if err == nil {
			d.listJournal(newname)
			w := d.wrap(f, newname)
			w.ahead.reused(f)
			return w, nil
		}
		d.freeze(err)
	}
	return d.createFrozen(newname, category)
}

func (d *disk) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	if d.failed() == nil {
		f, err := d.fs.OpenReadWrite(name, category, opts...)
		if err == nil {
			return d.wrap(f, name), nil
		}
		d.freeze(err)
	}
	return d.createFrozen(name, category)
}

func (d *disk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if d.inOverlay(name) {
		return d.overlay.Open(d.PathBase(name), opts...)
	}
	switch {
	case slices.Contains(d.lostTables, d.PathBase(name)):
		return nil, diskio.Corrupted("the table %s is missing or has the wrong size", name)
	case pebblefile.IsBlob(name):
		return d.openBlob(name, opts)
	case pebblefile.IsWAL(name) && d.journals != nil:
		return d.replayWAL(name)
	case pebblefile.IsWAL(name), pebblefile.IsOptions(name):
		// Damage in these must not matter. A state store's WAL has no records, and the options that Pebble compares never change.
		return vfs.NewMemFile(nil), nil
	}
	return d.fs.Open(name, opts...)
}

// List includes the missing WALs while Pebble opens the store. Pebble then either fails to replay one, or removes it as obsolete.
func (d *disk) List(dir string) ([]string, error) {
	names, err := d.fs.List(dir)
	if d.journals != nil && !d.opened.Load() {
		names = append(names, d.journals.Missing()...)
	}
	return names, err
}

// listJournal notes a file of the write-ahead log that was made.
func (d *disk) listJournal(name string) {
	if d.journals != nil && pebblefile.IsWAL(name) && d.failed() == nil {
		d.freeze(d.journals.Add(name))
	}
}

// unlistJournal notes that one is about to go.
func (d *disk) unlistJournal(name string) {
	if d.journals != nil && pebblefile.IsWAL(name) && d.failed() == nil {
		d.freeze(d.journals.Remove(name))
	}
}

func (d *disk) OpenDir(name string) (vfs.File, error) {
	f, err := d.fs.OpenDir(name)
	if err != nil {
		return nil, err
	}
	w := d.wrap(f, name)
	w.journal = true // nothing but syncs go to a directory
	return w, nil
}

func (d *disk) Stat(name string) (vfs.FileInfo, error) {
	if d.inOverlay(name) {
		return d.overlay.Stat(d.PathBase(name))
	}
	if d.journals != nil && slices.Contains(d.journals.Missing(), d.PathBase(name)) {
		return vfs.NewMemFile(nil).Stat()
	}
	return d.fs.Stat(name)
}

// Remove passes its errors on without freezing: a file that stays is only waste, and goes at the next start.
func (d *disk) Remove(name string) error {
	if d.inOverlay(name) {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.names, name)
		return d.overlay.Remove(d.PathBase(name))
	}
	d.unlistJournal(name)
	if d.failed() != nil {
		return nil
	}
	d.badBlobs.remove(d.PathBase(name))
	return d.removals.remove(d.fs, name)
}

func (d *disk) RemoveAll(name string) error {
	if d.failed() != nil {
		return nil
	}
	return d.fs.RemoveAll(name)
}

func (d *disk) Link(oldname, newname string) error {
	if sidecar.IsStaged(oldname) {
		return d.linkStaged(oldname, newname)
	}
	return d.mutate(func() error { return d.fs.Link(oldname, newname) })
}

func (d *disk) Rename(oldname, newname string) error {
	return d.mutate(func() error { return d.fs.Rename(oldname, newname) })
}

func (d *disk) MkdirAll(dir string, perm os.FileMode) error {
	return d.mutate(func() error { return d.fs.MkdirAll(dir, perm) })
}

// GetDiskUsage hides errors: Pebble would report them as background errors, but nothing depends on them.
func (d *disk) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	u, err := d.fs.GetDiskUsage(path)
	if err != nil {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}
	return u, nil
}

func (d *disk) Lock(name string) (io.Closer, error) { return d.fs.Lock(name) }
func (d *disk) PathBase(p string) string            { return d.fs.PathBase(p) }
func (d *disk) PathDir(p string) string             { return d.fs.PathDir(p) }
func (d *disk) PathJoin(elem ...string) string      { return d.fs.PathJoin(elem...) }
func (d *disk) Unwrap() vfs.FS                      { return d.fs }

func (d *disk) wrap(f vfs.File, name string) *diskFile {
	return &diskFile{d: d, f: f, name: name, journal: pebblefile.IsWriteOnly(name), wal: pebblefile.IsWAL(name), manifest: pebblefile.IsManifest(name)}
}

// diskFile is a file that is written through a disk, by one goroutine at a time.
type diskFile struct {
	d            *disk
	f            vfs.File // nil: a journal made after the disk froze, which is never read
	name         string
	journal, wal bool
	manifest     bool
	flushed      bool // a table that a flush makes
	category     vfs.DiskWriteCategory
	written      int64 // bytes
	ahead        fillAhead
	copy         vfs.File // of a table that was being written when the disk froze: its copy in memory, where it goes on
}

// change runs one change of the file. Once the disk is frozen a journal drops it, and a table makes it in its copy.
func (f *diskFile) change(do func(vfs.File) error) error {
	if f.f != nil && f.d.failed() == nil {
		err := do(f.f)
		if err == nil {
			return nil
		}
		f.d.freeze(err)
	}
	if f.journal {
		return nil
	}
	if err := f.moveToMemory(); err != nil {
		return err
	}
	return do(f.copy)
}

func (f *diskFile) Write(p []byte) (n int, err error) {
	// Not through change: its closure would be allocated for each of the log's 32 KiB blocks.
	if f.f != nil && f.d.failed() == nil {
		if f.wal {
			f.ahead.fill(f.f, f.written, len(p), f.d.zeros)
		}
		if n, err = f.f.Write(p); err == nil {
			f.written += int64(n)
			if f.category == pebblefile.FlushCategory || f.category == pebblefile.CompactionCategory {
				f.d.throttle.rest(f.category == pebblefile.FlushCategory)
			}
			return n, nil
		}
		f.d.freeze(err)
	}
	if f.journal {
		return len(p), nil
	}
	if err := f.moveToMemory(); err != nil {
		return 0, err
	}
	return f.copy.Write(p)
}

// moveToMemory copies what was written so far, so that Pebble can finish the table. It must not get an error instead:
// Pebble 2.1.7 panics in the background when a blob file can't be finished (blob.FileWriter.Close aborts a writable that
// has failed to finish already).
func (f *diskFile) moveToMemory() (err error) {
	if f.copy != nil {
		return nil
	}
	src, err := f.d.fs.Open(f.name)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := f.d.overlay.Create(f.d.PathBase(f.name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err := io.Copy(dst, io.NewSectionReader(src, 0, f.written)); err != nil {
		return err
	}
	f.copy = dst
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	f.d.names[f.name] = true
	return nil
}

// WriteAt isn't used by Pebble.
func (f *diskFile) WriteAt(p []byte, off int64) (int, error) { return 0, vfs.ErrUnsupported }

func (f *diskFile) Sync() error {
	err := f.timed(vfs.File.Sync)
	if err == nil && f.manifest && f.d.failed() == nil {
		f.d.freeze(f.d.redundant.NoteManifest(f.name, f.written))
	}
	return err
}

func (f *diskFile) SyncData() error { return f.timed(vfs.File.SyncData) }

func (f *diskFile) timed(sync func(vfs.File) error) error {
	if f.flushed && f.d.beforeTable != nil {
		_ = f.d.beforeTable() // after an error the disk is frozen
	}
	start := time.Now()
	err := f.change(sync)
	if f.wal {
		f.ahead.sync(f.written)
		f.d.noteSync(time.Since(start))
	}
	return err
}

func (f *diskFile) SyncTo(length int64) (full bool, err error) {
	err = f.change(func(file vfs.File) (err error) { full, err = file.SyncTo(length); return err })
	return full, err
}

// Preallocate only helps: what it can't do (some file systems never can) shows, if at all, when the space is written.
func (f *diskFile) Preallocate(offset, length int64) error {
	if f.f == nil || f.d.failed() != nil {
		return nil
	}
	return f.f.Preallocate(offset, length)
}

func (f *diskFile) Close() error {
	if f.f != nil {
		if err := f.f.Close(); err != nil {
			f.d.freeze(err)
			if err := f.change(func(vfs.File) error { return nil }); err != nil {
				return err
			}
		}
	}
	if f.copy != nil {
		return f.copy.Close()
	}
	return nil
}

func (f *diskFile) Read(p []byte) (int, error) {
	if f.f == nil {
		return 0, oserror.ErrNotExist
	}
	return f.f.Read(p)
}

func (f *diskFile) ReadAt(p []byte, off int64) (int, error) {
	if f.f == nil {
		return 0, oserror.ErrNotExist
	}
	return f.f.ReadAt(p, off)
}

func (f *diskFile) Stat() (vfs.FileInfo, error) {
	if f.f == nil {
		return vfs.NewMemFile(nil).Stat()
	}
	return f.f.Stat()
}

func (f *diskFile) Prefetch(offset, length int64) error {
	if f.f == nil {
		return nil
	}
	return f.f.Prefetch(offset, length)
}

func (f *diskFile) Fd() uintptr {
	if f.f == nil {
		return vfs.InvalidFd
	}
	return f.f.Fd()
}

// checkManifest repairs and verifies the manifest with which the store will be opened.
func (d *disk) checkManifest() error { return d.redundant.CheckManifest(d.fs, d.headerSize()) }
