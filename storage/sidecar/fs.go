package sidecar

import (
	"cmp"
	"hash/crc32"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

const sidecarCategory vfs.DiskWriteCategory = "millrace-sidecar"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Disk is the layer above FS, which stops all writes of a store after its first failure.
type Disk interface {
	// Failed returns that failure, or nil.
	Failed() error
	// Change runs a write unless the store has failed. An error of the write fails the store.
	Change(write func() error) error
	// Opened reports whether Pebble has finished opening the store.
	Opened() bool
	// Release removes a file, and frees its blocks gradually.
	Release(fs vfs.FS, name string) error
}

// Config describes the store whose files an FS protects.
type Config struct {
	Dir string
	// Kind names the store in reports, and is a part of the stored checksums.
	Kind string
	// Log is set for a store that has WALs, and whose tables have data that no other node can replace.
	Log bool
	// SizeOnlyWALMirrors treats all WAL data as exceeding mirrorRate, so that tests can reach that state with little data.
	SizeOnlyWALMirrors bool
	// Damage receives the reports of damage and repairs. It may be nil.
	Damage *damage.Registry
}

// FS keeps a sidecar for some files of a store, and repairs the files from them: a mirror for each WAL and manifest (mirror.go), and
// parity for each table and blob file (parity.go). It is below encryption, so sidecars contain only encrypted data.
type FS struct {
	vfs.FS
	disk   Disk
	config Config
	budget mirrorBudget

	// repairs is held while a file or its sidecar is repaired. Removals wait for it, because a repair would recreate the file.
	repairs sync.Mutex

	// damagedWALs has the paths of the existing WALs in which a scrub has found damage. They are not reused, because a write to a part of an
	// unreadable page would freeze the store.
	damagedWALs sync.Map

	tables struct {
		sync.Mutex
		line string // the content of TablesFile, if this process has written it
	}

	mu      sync.Mutex
	sizes   map[string]int64          // of the sidecars, by path
	sums    map[string]*pageSums      // of the tables and blob files that are open
	mirrors map[string]*mirroredFile  // the WALs and manifests that are being written
	staged  map[string]*parityBuilder // of the staged tables
}

// New returns an FS on top of fs.
func New(fs vfs.FS, disk Disk, config Config) *FS {
	return &FS{
		FS: fs, disk: disk, config: config,
		sizes: map[string]int64{}, sums: map[string]*pageSums{}, mirrors: map[string]*mirroredFile{}, staged: map[string]*parityBuilder{},
	}
}

func (r *FS) hasMirror(name string) bool {
	return r.config.Log && pebblefile.IsWAL(name) || pebblefile.IsManifest(name)
}

// Path returns the path of a file in the store's directory.
func (r *FS) Path(base string) string { return r.PathJoin(r.config.Dir, base) }

// SidecarOf returns the path of a file's sidecar. It has the name of a temporary file of Pebble, so a release that does not maintain sidecars
// deletes them when it opens the store. They would otherwise become stale, and retain erased data.
func (r *FS) SidecarOf(name string) string {
	return r.Path(pebblefile.TempName(pebblefile.Digits(name)))
}

// seed identifies a file among those of both stores.
func (r *FS) seed(name string) uint32 {
	return crc32.Checksum([]byte(r.config.Kind+"/"+r.PathBase(name)), castagnoli)
}

// Registry returns Config.Damage.
func (r *FS) Registry() *damage.Registry { return r.config.Damage }

// Report notifies the registry of a damaged file.
func (r *FS) Report(name string, state damage.State, cause error) {
	r.config.Damage.Found(r.Location(name), cause)
	r.config.Damage.Update(r.Location(name), state)
}

// Location identifies a file in reports of damage.
func (r *FS) Location(name string) damage.Location {
	return damage.Location{Kind: damage.File, File: filepath.Join(r.config.Kind, r.PathBase(name))}
}

// AdoptSidecars runs before Pebble opens the store. It creates an empty file for each sidecar whose file is missing. Only Pebble knows whether that
// file was lost or deleted: it either reads the file, which repairs it, or deletes it again.
func (r *FS) AdoptSidecars() error {
	names, err := r.FS.List(r.config.Dir)
	if err != nil {
		return err
	}
	slices.Sort(names)
	exists := func(name string) bool { _, found := slices.BinarySearch(names, name); return found }
	for _, name := range names {
		if !pebblefile.IsTemp(name) || name == KeyCopy {
			continue
		}
		owners := pebblefile.DataNames(pebblefile.Digits(name))
		if !slices.ContainsFunc(owners, exists) {
			if at := slices.IndexFunc(owners, func(owner string) bool { _, ok := r.firstFrame(owner); return ok }); at >= 0 {
				err = diskio.WriteFile(r.FS, r.Path(owners[at]), nil)
			} else {
				err = r.FS.Remove(r.Path(name))
			}
			if err != nil {
				return err
			}
		}
		if info, err := r.FS.Stat(r.Path(name)); err == nil {
			r.noteSize(r.Path(name), info.Size())
		}
	}
	return nil
}

// firstFrame returns the empty frame with which a file's sidecar begins.
func (r *FS) firstFrame(name string) (frame, bool) {
	f, err := r.FS.Open(r.SidecarOf(name))
	if err != nil {
		return frame{}, false
	}
	defer f.Close()
	return readFrame(f, 0, 0, r.seed(name))
}

func (r *FS) noteSize(sidecar string, size int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sizes[sidecar] = size
}

// Usage returns the size of all sidecars, in bytes.
func (r *FS) Usage() (bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, size := range r.sizes {
		bytes += size
	}
	return bytes
}

func (r *FS) removeSidecar(name string) error {
	sidecar := r.SidecarOf(name)
	if err := r.disk.Release(r.FS, sidecar); err != nil && !oserror.IsNotExist(err) {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sizes, sidecar)
	return nil
}

func (r *FS) Unwrap() vfs.FS { return r.FS }

// List hides the sidecars, which Pebble would delete.
func (r *FS) List(dir string) ([]string, error) {
	names, err := r.FS.List(dir)
	return slices.DeleteFunc(names, pebblefile.IsTemp), err
}

func (r *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := r.FS.Create(name, category)
	switch {
	case err != nil:
	case r.hasMirror(name):
		return r.mirror(f, name)
	case pebblefile.IsImmutable(name):
		return &parityFile{File: f, r: r, name: name, parity: parityBuilder{width: r.parityWidth(name)}}, nil
	case IsStaged(name):
		return &parityFile{File: f, r: r, name: name, parity: parityBuilder{width: narrowParity}}, nil
	}
	return f, err
}

func (r *FS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !r.hasMirror(newname) {
		return r.FS.ReuseForWrite(oldname, newname, category)
	}
	if err := r.removeSidecar(oldname); err != nil {
		return nil, err
	}
	f, err := r.FS.ReuseForWrite(oldname, newname, category)
	if oserror.IsNotExist(err) { // its content was no longer needed
		f, err = r.FS.Create(newname, category)
	}
	if err != nil {
		return nil, err
	}
	return r.mirror(f, newname)
}

// Open repairs a mirrored file first, unless the store is already open. A file with parity is verified and repaired as it is read.
func (r *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if pebblefile.IsImmutable(name) {
		return r.openVerified(name, opts)
	}
	if r.hasMirror(name) && !r.disk.Opened() {
		if err := r.Restore(name); err != nil {
			return nil, err
		}
	}
	return r.FS.Open(name, opts...)
}

// Stat reports the size that a file with parity has after its repair.
func (r *FS) Stat(name string) (vfs.FileInfo, error) {
	info, err := r.FS.Stat(name)
	if err == nil && pebblefile.IsImmutable(name) {
		if first, ok := r.firstFrame(name); ok {
			return sizedInfo{info, first.offset}, nil
		}
	}
	return info, err
}

type sizedInfo struct {
	vfs.FileInfo
	size int64
}

func (i sizedInfo) Size() int64 { return i.size }

func (r *FS) Remove(name string) error {
	if IsStaged(name) {
		return r.removeStaged(name)
	}
	if !r.hasMirror(name) && !pebblefile.IsImmutable(name) {
		return r.FS.Remove(name)
	}
	if !pebblefile.IsWAL(name) { // commits may wait for the removal of a WAL, which an open store never repairs
		r.repairs.Lock()
		defer r.repairs.Unlock()
	}
	if err := r.removeSidecar(name); err != nil {
		return err
	}
	r.damagedWALs.Delete(name)
	r.config.Damage.Update(r.Location(name), damage.Removed)
	return r.FS.Remove(name)
}

// Rename durably removes the sidecar of a file that it replaces, which would otherwise restore the old content.
func (r *FS) Rename(oldname, newname string) error {
	if r.hasMirror(newname) || pebblefile.IsImmutable(newname) {
		if err := cmp.Or(r.removeSidecar(newname), diskio.SyncDir(r.FS, r.config.Dir)); err != nil {
			return err
		}
	}
	return r.FS.Rename(oldname, newname)
}

// replaceSidecar writes a sidecar that is missing or damaged. The caller holds repairs.
func (r *FS) replaceSidecar(sidecar string, content []byte) error {
	_, missing := r.FS.Stat(sidecar)
	if err := r.disk.Change(func() error {
		return diskio.ReplaceFile(r.FS, r.config.Dir, pebblefile.ScratchName, r.PathBase(sidecar), string(content))
	}); err != nil {
		return err
	}
	if r.noteSize(sidecar, int64(len(content))); missing == nil {
		r.Report(sidecar, damage.Repaired, diskio.Corrupted("the redundant data in %s is damaged", sidecar))
	}
	return nil
}
