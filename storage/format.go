package storage

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

// Format versions of a store. They cover the keys and everything that any package stores under them. A store with an unknown version is rejected before
// anything in it is touched. All lower versions, down to version 1 of 47d7088, are readable.
const (
	// formatVersion is what a store gets when it is opened. It must be one that the previous release accepts, so that a node can be rolled back during an upgrade.
	formatVersion = 3
	// valuesVersion is what a state store gets with its first value file.
	valuesVersion = 4
	// encryptedVersion is the least that an encrypted log store has. Releases before 0.4.0 would take its files for damaged.
	encryptedVersion = 6
	// repairableVersion is the least that a log store with marks of missing writes has, and one whose state store ingests files. Releases before
	// 0.5.0 would ignore both.
	repairableVersion = 7
	// upgradedVersion is what a log store gets once the cluster version has risen; see MarkUpgraded.
	upgradedVersion = 8
)

// knownVersion is the highest version that a store of a kind may have.
func knownVersion(kind string) int {
	if kind == kindState {
		return valuesVersion
	}
	return upgradedVersion
}

// MarkUpgraded makes earlier releases reject this log store, and with it the node's data directory. The node calls it when the cluster has reached the
// version of the previous release, and with current when it has reached this release's, before it writes any new format. Repeated calls cost nothing.
func (s *Store) MarkUpgraded(current bool) error {
	to := repairableVersion
	if current {
		to = upgradedVersion
	}
	s.upgrade.Lock()
	defer s.upgrade.Unlock()
	if s.upgradedTo >= to {
		return nil
	}
	if err := finishFormat(s.disk.fs, s.dir, s.kind, to); err != nil {
		return err
	}
	s.upgradedTo = to
	return nil
}

// Repairable reports whether MarkUpgraded has been called, by this process or an earlier one.
func (s *Store) Repairable() bool {
	s.upgrade.Lock()
	defer s.upgrade.Unlock()
	return s.upgradedTo >= repairableVersion
}

// A folder of ours holds a file with one line that says so: "millrace log 1", the kind of store and the format version.
// It is a file and not a key so that a folder that isn't ours is refused before Pebble touches it. While a store is made
// for the first time the line ends in " new"; so a folder whose Pebble files are gone is told from one that never had
// any.
const (
	formatFile    = "MILLRACE"
	formatTemp    = "MILLRACE.tmp"
	writerFile    = "MILLRACE.by" // which version of the program gave the store its format
	formatPending = " new"
)

func formatLine(kind string, version int) string { return fmt.Sprintf("millrace %s %d", kind, version) }

// checkFormat refuses a folder that isn't a store of this kind and of a version that this program knows. It returns the store's; below formatVersion
// finishFormat is to be called once it is open: 0 is for one that is made here for the first time.
func checkFormat(fs *sidecar.FS, dir, kind string) (has int, err error) {
	names, err := fs.FS.List(dir)
	if err != nil {
		return 0, diskio.Classify(err, "read the directory %s", dir)
	}
	line, err := readLine(fs, fs.PathJoin(dir, formatFile))
	if oserror.IsNotExist(err) {
		for _, n := range names {
			if n != pebblefile.Lock && n != formatTemp {
				return 0, fault.New(fault.Conflict,
					"%s is not a Millrace %s store: it contains %q; specify an empty or new directory", dir, kind, n).
					WithReason("FOREIGN_FOLDER")
			}
		}
		return 0, writeLine(fs, dir, formatLine(kind, formatVersion)+formatPending)
	}
	if err != nil {
		return 0, diskio.Classify(err, "read %s in %s", formatFile, dir)
	}
	line, fresh := strings.CutSuffix(line, formatPending)
	has, err = checkLine(fs, line, dir, kind)
	if err != nil || fresh {
		return 0, err
	}
	if err := cmp.Or(fs.AdoptSidecars(), fs.RepairMarkers()); err != nil {
		return 0, diskio.Classify(err, "open the %s store in %s", kind, dir)
	}
	return has, checkPebble(fs, dir)
}

func checkLine(fs vfs.FS, line, dir, kind string) (has int, err error) {
	words := strings.Fields(line)
	if len(words) < 3 || words[0] != "millrace" {
		return 0, fault.New(fault.Corrupted, "%s in %s does not identify the kind of store: %.60q; restore the file", formatFile, dir, line)
	}
	if words[1] != kind {
		return 0, fault.New(fault.Conflict, "%s contains a Millrace %s store, not a %s store; specify the correct directory", dir, words[1], kind).
			WithReason("FOREIGN_FOLDER")
	}
	has, err = strconv.Atoi(words[2])
	if err != nil || has < 1 {
		return 0, fault.New(fault.Corrupted, "%s in %s has no format version: %.60q; restore it", formatFile, dir, line)
	}
	if most := knownVersion(kind); has > most {
		return 0, newer(fs, dir, fmt.Sprintf("format %d", has), fmt.Sprintf("format %d", most))
	}
	return has, nil
}

func checkPebble(fs vfs.FS, dir string) error {
	desc, err := pebble.Peek(dir, fs)
	if err != nil {
		return diskio.Classify(err, "inspect %s", dir)
	}
	if !desc.Exists {
		return fault.New(fault.Corrupted, "the store in %s has lost its files; restore the directory, or empty it to copy the data from other nodes", dir)
	}
	if desc.FormatMajorVersion > pebble.FormatNewest {
		return newer(fs, dir, fmt.Sprintf("Pebble format %d", desc.FormatMajorVersion), fmt.Sprintf("Pebble format %d", pebble.FormatNewest))
	}
	return nil
}

// newer names the version that is needed, if the store has it. The folder is as it was.
func newer(fs vfs.FS, dir, has, knows string) error {
	by := "a newer version of Millrace"
	if line, err := readLine(fs, fs.PathJoin(dir, writerFile)); err == nil && line != "" {
		by = "Millrace " + strconv.QuoteToGraphic(line)
	}
	return fault.New(fault.Unsupported, "the store in %s was written by %s, in %s; this is Millrace %s, which supports up to %s. Nothing was changed: start that version or a later one", dir, by, has, version.Number, knows).WithReason(version.ReasonNewerFormat)
}

// finishFormat notes that the store is there, in a format.
func finishFormat(fs vfs.FS, dir, kind string, format int) error {
	if err := diskio.ReplaceFile(fs, dir, formatTemp, writerFile, version.Number+"\n"); err != nil {
		return diskio.Classify(err, "write %s in %s", writerFile, dir)
	}
	return writeLine(fs, dir, formatLine(kind, format))
}

// maxLine bounds what is read of a format file; a valid one is far shorter.
const maxLine = 256

func readLine(fs vfs.FS, name string) (string, error) {
	b, err := diskio.ReadFile(fs, name, maxLine)
	return string(bytes.TrimRight(b, "\n")), err
}

// writeLine puts the format file in place so that after a crash it is there as a whole or as it was.
func writeLine(fs vfs.FS, dir, line string) error {
	return diskio.Classify(diskio.ReplaceFile(fs, dir, formatTemp, formatFile, line+"\n"), "write %s in %s", formatFile, dir)
}

// makeDir makes dir and its parents and makes sure that they are still there after a crash.
func makeDir(fs vfs.FS, dir string) error {
	var parents []string
	for d := dir; ; d = fs.PathDir(d) {
		if _, err := fs.Stat(d); err == nil {
			break
		}
		parent := fs.PathDir(d)
		if parent == d {
			break
		}
		parents = append(parents, parent)
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, p := range parents {
		if err := diskio.SyncDir(fs, p); err != nil {
			return err
		}
	}
	return nil
}
