package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
)

// Pebble takes a damaged record of its manifest for the end of it, and opens the store as it was before: tables that came later, and
// whose write-ahead logs are gone, would be missing without a word. So a folder says in the file TABLES how many bytes of which manifest are
// on the disk. Up to there it must be whole; behind that a record may be half written, by a crash.
const (
	tablesFile = "TABLES"
	tablesTemp = "TABLES.tmp"
)

const manifestPrefix = "MANIFEST-"

func isManifest(name string) bool { return strings.HasPrefix(name, manifestPrefix) }

// tablesLine returns the content of tablesFile. Earlier releases neither write nor read the checksum.
func (r *redundantFS) tablesLine(manifest string, size int64) (line, unchecked string) {
	text := fmt.Sprintf("%s %d", manifest, size)
	return fmt.Sprintf("%s crc=%08x\n", text, crc32.Update(r.seed(tablesFile), castagnoli, []byte(text))), text + "\n"
}

// noteManifest records that so many bytes of a manifest are durable.
func (r *redundantFS) noteManifest(name string, size int64) error {
	r.tables.Lock()
	defer r.tables.Unlock()
	r.tables.line, _ = r.tablesLine(r.PathBase(name), size)
	return replaceFile(r.FS, r.d.dir, tablesTemp, tablesFile, r.tables.line)
}

func (r *redundantFS) readTables() (manifest string, size int64, err error) {
	b, err := readFile(r.FS, r.path(tablesFile), maxLine)
	if err != nil && !unreadable(err) { // an unreadable file fails the comparison
		return "", 0, err
	}
	_, _ = fmt.Sscanf(string(b), "%s %d", &manifest, &size) // the comparison detects a failure
	if line, unchecked := r.tablesLine(manifest, size); !isManifest(manifest) || string(b) != line && string(b) != unchecked {
		return "", 0, corrupted("%s is damaged", r.path(tablesFile))
	}
	return manifest, size, nil
}

// verifyTables rewrites tablesFile if it differs from what this process has written.
func (r *redundantFS) verifyTables() error {
	r.tables.Lock()
	defer r.tables.Unlock()
	if r.tables.line == "" {
		return nil
	}
	return r.ensureContent(tablesTemp, tablesFile, r.tables.line)
}

// checkManifest repairs and verifies the durable part of the manifest with which the store will be opened. Both tablesFile and the mirror record the
// size of that part, so either may be damaged. tablesFile may name a manifest that was created just before a crash and is not in use.
func (d *disk) checkManifest() error {
	r := d.redundant
	used, err := pebble.Peek(d.dir, d.fs)
	if err != nil || !used.Exists {
		return err
	}
	name, size := used.ManifestFilename, r.durableSize(used.ManifestFilename)-d.headerSize()
	listed, listedSize, cause := r.readTables()
	damaged := fault.HasReason(cause, ReasonCorrupted)
	switch {
	case cause == nil && listed == d.PathBase(name):
		size = max(size, listedSize)
	case damaged && size <= 0: // without any record, the whole manifest must be intact
		if info, err := d.fs.Stat(name); err == nil {
			size = info.Size()
		}
	case cause != nil && !damaged && !oserror.IsNotExist(cause):
		return cause
	}
	if err := d.readManifest(name, size); err != nil || !damaged {
		return err
	}
	r.report(tablesFile, damage.Repaired, cause)
	return r.noteManifest(name, size)
}

// readManifest verifies the first size bytes of a manifest.
func (d *disk) readManifest(name string, size int64) error {
	f, err := d.fs.Open(name)
	if oserror.IsNotExist(err) {
		return corrupted("%s, the list of the store's tables, is missing", name)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if err := readRecords(f, size); err != nil {
		return corrupted("%s, the list of the store's tables, is damaged, so the newest tables cannot be identified: %v", name, err)
	}
	return nil
}

// readRecords reads the records in the first size bytes.
func readRecords(f io.Reader, size int64) error {
	in := &io.LimitedReader{R: f, N: size}
	records := record.NewReader(in, 0)
	for {
		r, err := records.Next()
		if errors.Is(err, io.EOF) {
			if in.N > 0 {
				return io.ErrUnexpectedEOF
			}
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, r); err != nil {
			return err
		}
	}
}
