package storage

import (
	"cmp"
	"hash/crc32"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
)

// A sidecar has the name of a temporary file of Pebble, with the number of the file that it protects. A release that does not maintain sidecars
// therefore deletes them when it opens the store. They would otherwise become stale, and retain erased data.
const (
	sidecarPrefix, sidecarSuffix = "temporary.", ".dbtmp"
	// keySidecar is the copy of the key file. Pebble never uses the number 0.
	keySidecar = sidecarPrefix + "000000" + sidecarSuffix
	// sidecarTemp is a sidecar that is being replaced. Pebble deletes this name, too.
	sidecarTemp = "CURRENT.000000.dbtmp"

	sidecarCategory vfs.DiskWriteCategory = "millrace-sidecar"
)

// redundantFS keeps a sidecar for some files of a store, and repairs the files from them: a mirror for each WAL and manifest (mirror.go), and
// parity for each table and blob file (parity.go). It is below encryption, so sidecars contain only encrypted data.
type redundantFS struct {
	vfs.FS
	d      *disk
	kind   string
	damage *damage.Registry
	budget mirrorBudget

	// repairs is held while a file or its sidecar is repaired. Removals wait for it, because a repair would recreate the file.
	repairs sync.Mutex

	// damagedWALs has the paths of the existing WALs in which a scrub has found damage. They are not reused, because a write to a part of an
	// unreadable page would freeze the store.
	damagedWALs sync.Map

	tables struct {
		sync.Mutex
		line string // the content of tablesFile, if this process has written it
	}

	mu      sync.Mutex
	sizes   map[string]int64          // of the sidecars, by path
	sums    map[string]*pageSums      // of the tables and blob files that are open
	mirrors map[string]*mirroredFile  // the WALs and manifests that are being written
	staged  map[string]*parityBuilder // of the staged tables
}

func newRedundantFS(d *disk, kind string, registry *damage.Registry) *redundantFS {
	return &redundantFS{
		FS: d.fs, d: d, kind: kind, damage: registry,
		sizes: map[string]int64{}, sums: map[string]*pageSums{}, mirrors: map[string]*mirroredFile{}, staged: map[string]*parityBuilder{},
	}
}

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

func isSidecar(base string) bool {
	return strings.HasPrefix(base, sidecarPrefix) && strings.HasSuffix(base, sidecarSuffix)
}

func (r *redundantFS) hasMirror(name string) bool {
	return r.kind == kindLog && isWAL(name) || isManifest(r.PathBase(name))
}

func hasParity(name string) bool { return isTable(name) || isBlob(name) }

func (r *redundantFS) path(base string) string { return r.PathJoin(r.d.dir, base) }

// sidecar returns the path of a file's sidecar.
func (r *redundantFS) sidecar(name string) string {
	number, _, _ := strings.Cut(strings.TrimPrefix(r.PathBase(name), manifestPrefix), ".")
	return r.path(sidecarPrefix + number + sidecarSuffix)
}

// seed identifies a file among those of both stores.
func (r *redundantFS) seed(name string) uint32 {
	return crc32.Checksum([]byte(r.kind+"/"+r.PathBase(name)), castagnoli)
}

// report notifies the registry of a damaged file.
func (r *redundantFS) report(name string, state damage.State, cause error) {
	r.damage.Found(r.location(name), cause)
	r.damage.Update(r.location(name), state)
}

func (r *redundantFS) location(name string) damage.Location {
	return damage.Location{Kind: damage.File, File: filepath.Join(r.kind, r.PathBase(name))}
}

func corrupted(format string, args ...any) error {
	return fault.New(fault.Corrupted, format, args...).WithReason(ReasonCorrupted)
}

// adoptSidecars runs before Pebble opens the store. It creates an empty file for each sidecar whose file is missing. Only Pebble knows whether that
// file was lost or deleted: it either reads the file, which repairs it, or deletes it again.
func (r *redundantFS) adoptSidecars() error {
	names, err := r.FS.List(r.d.dir)
	if err != nil {
		return err
	}
	slices.Sort(names)
	exists := func(name string) bool { _, found := slices.BinarySearch(names, name); return found }
	for _, name := range names {
		if !isSidecar(name) || name == keySidecar {
			continue
		}
		number := strings.TrimSuffix(strings.TrimPrefix(name, sidecarPrefix), sidecarSuffix)
		owners := []string{number + ".log", number + ".sst", number + blobSuffix, manifestPrefix + number}
		if !slices.ContainsFunc(owners, exists) {
			if at := slices.IndexFunc(owners, func(owner string) bool { _, ok := r.firstFrame(owner); return ok }); at >= 0 {
				err = writeFile(r.FS, r.path(owners[at]), nil)
			} else {
				err = r.FS.Remove(r.path(name))
			}
			if err != nil {
				return err
			}
		}
		if info, err := r.FS.Stat(r.path(name)); err == nil {
			r.noteSize(r.path(name), info.Size())
		}
	}
	return nil
}

// firstFrame returns the empty frame with which a file's sidecar begins.
func (r *redundantFS) firstFrame(name string) (frame, bool) {
	f, err := r.FS.Open(r.sidecar(name))
	if err != nil {
		return frame{}, false
	}
	defer f.Close()
	return readFrame(f, 0, 0, r.seed(name))
}

func (r *redundantFS) noteSize(sidecar string, size int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sizes[sidecar] = size
}

// usage returns the size of all sidecars, in bytes.
func (r *redundantFS) usage() (bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, size := range r.sizes {
		bytes += size
	}
	return bytes
}

func (r *redundantFS) removeSidecar(name string) error {
	sidecar := r.sidecar(name)
	if err := r.d.removals.remove(r.FS, sidecar); err != nil && !oserror.IsNotExist(err) {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sizes, sidecar)
	return nil
}

func (r *redundantFS) Unwrap() vfs.FS { return r.FS }

// List hides the sidecars, which Pebble would delete.
func (r *redundantFS) List(dir string) ([]string, error) {
	names, err := r.FS.List(dir)
	return slices.DeleteFunc(names, isSidecar), err
}

func (r *redundantFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := r.FS.Create(name, category)
	switch {
	case err != nil:
	case r.hasMirror(name):
		return r.mirror(f, name)
	case hasParity(name):
		return &parityFile{File: f, r: r, name: name, parity: parityBuilder{width: r.parityWidth(name)}}, nil
	case isStaged(name):
		return &parityFile{File: f, r: r, name: name, parity: parityBuilder{width: narrowParity}}, nil
	}
	return f, err
}

func (r *redundantFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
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
func (r *redundantFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if hasParity(name) {
		return r.openVerified(name, opts)
	}
	if r.hasMirror(name) && !r.d.opened.Load() {
		if err := r.restore(name); err != nil {
			return nil, err
		}
	}
	return r.FS.Open(name, opts...)
}

// Stat reports the size that a file with parity has after its repair.
func (r *redundantFS) Stat(name string) (vfs.FileInfo, error) {
	info, err := r.FS.Stat(name)
	if err == nil && hasParity(name) {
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

func (r *redundantFS) Remove(name string) error {
	if isStaged(name) {
		return r.removeStaged(name)
	}
	if !r.hasMirror(name) && !hasParity(name) {
		return r.FS.Remove(name)
	}
	if !isWAL(name) { // commits may wait for the removal of a WAL, which an open store never repairs
		r.repairs.Lock()
		defer r.repairs.Unlock()
	}
	if err := r.removeSidecar(name); err != nil {
		return err
	}
	r.damagedWALs.Delete(name)
	r.damage.Update(r.location(name), damage.Removed)
	return r.FS.Remove(name)
}

// Rename durably removes the sidecar of a file that it replaces, which would otherwise restore the old content.
func (r *redundantFS) Rename(oldname, newname string) error {
	if r.hasMirror(newname) || hasParity(newname) {
		if err := cmp.Or(r.removeSidecar(newname), syncDir(r.FS, r.d.dir)); err != nil {
			return err
		}
	}
	return r.FS.Rename(oldname, newname)
}

// replaceSidecar writes a sidecar that is missing or damaged. The caller holds repairs.
func (r *redundantFS) replaceSidecar(sidecar string, content []byte) error {
	_, missing := r.FS.Stat(sidecar)
	if err := r.d.do(func() error { return replaceFile(r.FS, r.d.dir, sidecarTemp, r.PathBase(sidecar), string(content)) }); err != nil {
		return err
	}
	if r.noteSize(sidecar, int64(len(content))); missing == nil {
		r.report(sidecar, damage.Repaired, corrupted("the redundant data in %s is damaged", sidecar))
	}
	return nil
}
