package storage

import (
	"fmt"
	"math/bits"
	"regexp"

	"github.com/cockroachdb/errors/oserror"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/sidecar"
)

var (
	formatPattern  = regexp.MustCompile(`^millrace (log|state) ([1-9][0-9]*)( .+)?$`)
	releasePattern = regexp.MustCompile(`^([0-9]+)\.([0-9]+)\.`)
)

// repairFormat rewrites a damaged format file with assumedFormat. It does so only if the other files prove that the directory is a store of this kind
// whose format this release knows.
func (s *Store) repairFormat() error {
	r := s.disk.redundant
	line, err := readLine(r.FS, r.Path(formatFile))
	if err != nil && !oserror.IsNotExist(err) && !diskio.Unreadable(err) {
		return err
	}
	if m := formatPattern.FindStringSubmatch(line); m != nil && m[1] == s.kind && !s.isFlippedVersion(m[2]) {
		return nil
	}
	writer, _ := readLine(r.FS, r.Path(writerFile))
	_, err = r.FS.Stat(r.Path(sidecar.WALsFile))
	if release := releaseOrder(writer); release == "" || release > releaseOrder(version.Number) || (err == nil) != (s.kind == kindLog) {
		return nil
	}
	if err := writeLine(r.FS, s.dir, formatLine(s.kind, s.assumedFormat())); err != nil {
		return err
	}
	r.Report(formatFile, damage.Repaired, diskio.Corrupted("%s is missing or damaged", r.Path(formatFile)))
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
func (s *Store) isFlippedVersion(digits string) bool {
	known := byte('0' + knownVersion(s.kind))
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
