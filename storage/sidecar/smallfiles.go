package sidecar

import (
	"cmp"
	"slices"
	"strings"

	"github.com/cockroachdb/errors/oserror"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// This file repairs the small files of a store. See also OpenWALList and CheckManifest.

// KeyCopy is the name of the copy of the key file.
var KeyCopy = pebblefile.TempName(pebblefile.UnusedNumber)

// maxLine bounds what is read of the key file and of TablesFile, in bytes. Valid ones are shorter.
const maxLine = 256

// KeyTemp is the name of a key file while it is written.
const KeyTemp = encryption.KeyFile + ".tmp"

// RepairMarkers recreates the empty files whose names give Pebble its format and its manifest.
func (r *FS) RepairMarkers() error {
	names, err := r.List(r.config.Dir)
	if err != nil {
		return err
	}
	manifest, _, err := r.readTables()
	if err != nil || !slices.Contains(names, manifest) {
		return nil // the caller reports what is missing
	}
	for _, m := range pebblefile.Markers(manifest) {
		if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, m.Prefix) }) {
			name := r.Path(m.Name)
			if err := cmp.Or(diskio.WriteFile(r.FS, name, nil), diskio.SyncDir(r.FS, r.config.Dir)); err != nil {
				return err
			}
			r.Report(name, damage.Repaired, diskio.Corrupted("%s* is missing", r.Path(m.Prefix)))
		}
	}
	return nil
}

// ReadKeyCopy returns the copy of the key file, if it is intact.
func (r *FS) ReadKeyCopy() (string, bool) {
	b, _ := diskio.ReadFile(r.FS, r.Path(KeyCopy), frameHeader+maxLine)
	f, ok := parseFrame(b, r.seed(encryption.KeyFile))
	return string(f.data), ok
}

// RepairKey restores the key file from its copy.
func (r *FS) RepairKey() error {
	want, ok := r.ReadKeyCopy()
	if !ok {
		return nil
	}
	return r.ensureContent(KeyTemp, encryption.KeyFile, want+"\n")
}

// ensureContent rewrites a small file unless it has the given lines.
func (r *FS) ensureContent(temp, name, want string) error {
	if has, _ := diskio.ReadFile(r.FS, r.Path(name), int64(len(want))+1); strings.TrimSuffix(string(has), "\n") == strings.TrimSuffix(want, "\n") {
		return nil
	}
	if err := r.disk.Change(func() error { return diskio.ReplaceFile(r.FS, r.config.Dir, temp, name, want) }); err != nil {
		return err
	}
	r.Report(name, damage.Repaired, diskio.Corrupted("%s is missing or damaged", r.Path(name)))
	return nil
}

// CopyKey writes the copy of a key file that has been verified, unless an intact copy exists.
func (r *FS) CopyKey(file string) error {
	if _, ok := r.ReadKeyCopy(); ok {
		return nil
	}
	r.repairs.Lock()
	defer r.repairs.Unlock()
	return r.replaceSidecar(r.Path(KeyCopy), frame{data: []byte(strings.TrimRight(file, "\n"))}.appendTo(nil, r.seed(encryption.KeyFile)))
}

// RemoveKeyCopy must precede a change of the key file, which RepairKey would otherwise undo.
func (r *FS) RemoveKeyCopy() error {
	if err := r.FS.Remove(r.Path(KeyCopy)); err != nil && !oserror.IsNotExist(err) {
		return err
	}
	return diskio.SyncDir(r.FS, r.config.Dir)
}
