package sidecar

import (
	"fmt"
	"hash/crc32"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// Pebble treats a damaged record of its manifest as the end, and silently opens the store without the later tables, whose WALs are gone.
// TablesFile therefore records how many bytes of which manifest are durable. These must be intact, while a crash may have torn a later record.
const (
	TablesFile = "TABLES"
	tablesTemp = "TABLES.tmp"
)

// tablesLine returns the content of TablesFile. Earlier releases neither write nor read the checksum.
func (r *FS) tablesLine(manifest string, size int64) (line, unchecked string) {
	text := fmt.Sprintf("%s %d", manifest, size)
	return fmt.Sprintf("%s crc=%08x\n", text, crc32.Update(r.seed(TablesFile), castagnoli, []byte(text))), text + "\n"
}

// NoteManifest records that so many bytes of a manifest are durable.
func (r *FS) NoteManifest(name string, size int64) error {
	r.tables.Lock()
	defer r.tables.Unlock()
	r.tables.line, _ = r.tablesLine(r.PathBase(name), size)
	return diskio.ReplaceFile(r.FS, r.config.Dir, tablesTemp, TablesFile, r.tables.line)
}

func (r *FS) readTables() (manifest string, size int64, err error) {
	b, err := diskio.ReadFile(r.FS, r.Path(TablesFile), maxLine)
	if err != nil && !diskio.Unreadable(err) { // an unreadable file fails the comparison
		return "", 0, err
	}
	_, _ = fmt.Sscanf(string(b), "%s %d", &manifest, &size) // the comparison detects a failure
	if line, unchecked := r.tablesLine(manifest, size); !pebblefile.IsManifest(manifest) || string(b) != line && string(b) != unchecked {
		return "", 0, diskio.Corrupted("%s is damaged", r.Path(TablesFile))
	}
	return manifest, size, nil
}

// VerifyTables rewrites TablesFile if it differs from what this process has written.
func (r *FS) VerifyTables() error {
	r.tables.Lock()
	defer r.tables.Unlock()
	if r.tables.line == "" {
		return nil
	}
	return r.ensureContent(tablesTemp, TablesFile, r.tables.line)
}

// CheckManifest repairs and verifies the durable part of the manifest with which the store will be opened. Both TablesFile and the mirror record the
// size of that part, so either may be damaged. TablesFile may name a manifest that was created just before a crash and is not in use.
// decrypted is the file system above FS, which hides the first header bytes of each data file.
func (r *FS) CheckManifest(decrypted vfs.FS, header int64) error {
	used, err := pebble.Peek(r.config.Dir, decrypted)
	if err != nil || !used.Exists {
		return err
	}
	name, size := used.ManifestFilename, r.durableSize(used.ManifestFilename)-header
	listed, listedSize, cause := r.readTables()
	damaged := fault.HasReason(cause, diskio.ReasonCorrupted)
	switch {
	case cause == nil && listed == r.PathBase(name):
		size = max(size, listedSize)
	case damaged && size <= 0: // without any record, the whole manifest must be intact
		if info, err := decrypted.Stat(name); err == nil {
			size = info.Size()
		}
	case cause != nil && !damaged && !oserror.IsNotExist(cause):
		return cause
	}
	if err := readManifest(decrypted, name, size); err != nil || !damaged {
		return err
	}
	r.Report(TablesFile, damage.Repaired, cause)
	return r.NoteManifest(name, size)
}

// readManifest verifies the first size bytes of a manifest.
func readManifest(decrypted vfs.FS, name string, size int64) error {
	f, err := decrypted.Open(name)
	if oserror.IsNotExist(err) {
		return diskio.Corrupted("%s, the list of the store's tables, is missing", name)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if err := pebblefile.VerifyManifest(f, size); err != nil {
		return diskio.Corrupted("%s, the list of the store's tables, is damaged, so the newest tables cannot be identified: %v", name, err)
	}
	return nil
}
