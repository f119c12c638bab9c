package storage

import (
	"cmp"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/version"
)

// This file repairs the small files of a store. See also openJournals and checkManifest.

var (
	formatPattern  = regexp.MustCompile(`^millrace (log|state) ([1-9][0-9]*)( .+)?$`)
	releasePattern = regexp.MustCompile(`^([0-9]+)\.([0-9]+)\.`)
)

// repairFormat rewrites a damaged format file with a version. It does so only if the other files prove that the directory is a store of this kind
// whose format this release knows.
func (r *redundantFS) repairFormat(format int) error {
	line, err := readLine(r.FS, r.path(formatFile))
	if err != nil && !oserror.IsNotExist(err) && !unreadable(err) {
		return err
	}
	if m := formatPattern.FindStringSubmatch(line); m != nil && m[1] == r.kind && !r.isFlippedVersion(m[2]) {
		return nil
	}
	writer, _ := readLine(r.FS, r.path(writerFile))
	_, err = r.FS.Stat(r.path(journalFile))
	if release := releaseOrder(writer); release == "" || release > releaseOrder(version.Number) || (err == nil) != (r.kind == kindLog) {
		return nil
	}
	if err := writeLine(r.FS, r.d.dir, formatLine(r.kind, format)); err != nil {
		return err
	}
	r.report(formatFile, damage.Repaired, corrupted("%s is missing or damaged", r.path(formatFile)))
	return nil
}

// assumedFormat is the version that replaces a damaged one. The node marks a log store as upgraded again when it has loaded the cluster's state.
func (s *Store) assumedFormat() int {
	if s.kind == kindState {
		return knownVersion(s.kind)
	}
	return max(formatVersion, s.upgradedTo)
}

// isFlippedVersion reports whether an unknown format version differs from a known one in one bit.
func (r *redundantFS) isFlippedVersion(digits string) bool {
	known := byte('0' + knownVersion(r.kind))
	for v := byte('0' + formatVersion); v <= known; v++ {
		if len(digits) == 1 && digits[0] > known && bits.OnesCount8(digits[0]^v) == 1 {
			return true
		}
	}
	return false
}

// releaseOrder returns a string that sorts as the release does, or "" for an invalid release.
func releaseOrder(release string) string {
	m := releasePattern.FindStringSubmatch(release)
	if m == nil {
		return ""
	}
	return fmt.Sprintf("%9s%9s", m[1], m[2])
}

// repairMarkers recreates the empty files whose names give Pebble its format and its manifest.
func (r *redundantFS) repairMarkers() error {
	names, err := r.List(r.d.dir)
	if err != nil {
		return err
	}
	manifest, _, err := r.readTables()
	if err != nil || !slices.Contains(names, manifest) {
		return nil // checkPebble reports what is missing
	}
	for _, m := range [][2]string{{"marker.manifest.", manifest}, {"marker.format-version.", pebble.FormatValueSeparation.String()}} {
		if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, m[0]) }) {
			name := r.path(m[0] + "000001." + m[1])
			if err := cmp.Or(writeFile(r.FS, name, nil), syncDir(r.FS, r.d.dir)); err != nil {
				return err
			}
			r.report(name, damage.Repaired, corrupted("%s* is missing", r.path(m[0])))
		}
	}
	return nil
}

// readKeyCopy returns the copy of the key file, if it is intact.
func (r *redundantFS) readKeyCopy() (string, bool) {
	b, _ := readFile(r.FS, r.path(keySidecar), frameHeader+maxLine)
	f, ok := parseFrame(b, r.seed(encryption.KeyFile))
	return string(f.data), ok
}

// repairKey restores the key file from its copy.
func (r *redundantFS) repairKey() error {
	want, ok := r.readKeyCopy()
	if !ok {
		return nil
	}
	return r.ensureContent(keyTemp, encryption.KeyFile, want+"\n")
}

// ensureContent rewrites a small file unless it has the given lines.
func (r *redundantFS) ensureContent(temp, name, want string) error {
	if has, _ := readFile(r.FS, r.path(name), int64(len(want))+1); strings.TrimSuffix(string(has), "\n") == strings.TrimSuffix(want, "\n") {
		return nil
	}
	if err := r.d.do(func() error { return replaceFile(r.FS, r.d.dir, temp, name, want) }); err != nil {
		return err
	}
	r.report(name, damage.Repaired, corrupted("%s is missing or damaged", r.path(name)))
	return nil
}

// copyKey writes the copy of a key file that has been verified, unless an intact copy exists.
func (r *redundantFS) copyKey(file string) error {
	if _, ok := r.readKeyCopy(); ok {
		return nil
	}
	r.repairs.Lock()
	defer r.repairs.Unlock()
	return r.replaceSidecar(r.path(keySidecar), frame{data: []byte(strings.TrimRight(file, "\n"))}.appendTo(nil, r.seed(encryption.KeyFile)))
}

// removeKeyCopy must precede a change of the key file, which repairKey would otherwise undo.
func (r *redundantFS) removeKeyCopy() error {
	if err := r.FS.Remove(r.path(keySidecar)); err != nil && !oserror.IsNotExist(err) {
		return err
	}
	return syncDir(r.FS, r.d.dir)
}
