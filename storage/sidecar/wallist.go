package sidecar

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// WALsFile lists the WALs of a log store, one name on each line. After a clean shutdown, each name is followed by the file's size. Pebble replays
// the WALs that it finds, and does not notice that one is missing or ends early. A WAL is therefore listed before it has any data, and unlisted
// before it is removed, so a listed WAL that does not exist is damage.
//
// The first line has the checksum of the others, in a form that earlier releases ignore: a listed name with a negative size.
const (
	WALsFile     = "WALS"
	journalTemp  = "WALS.tmp"
	journalLines = 1 << 20 // bytes of the file at most
)

// WALList is the content of WALsFile.
type WALList struct {
	fs  *FS
	dir string

	// The WALs at the time of opening.
	closed  string // the last one, after a clean shutdown
	missing []string
	newest  uint64

	mu    sync.Mutex
	names []string // base names
	text  string   // the content of the file
}

// OpenWALList reads the list, if there is one, and compares it with the directory. It replaces a damaged list, because the mirrors also reveal
// missing WALs.
func (fs *FS) OpenWALList() (*WALList, error) {
	dir := fs.config.Dir
	j := &WALList{fs: fs, dir: dir}
	present, err := fs.List(dir)
	if err != nil {
		return nil, err
	}
	present = slices.DeleteFunc(present, func(name string) bool { return !pebblefile.IsWAL(name) })
	for _, name := range present {
		j.newest = max(j.newest, pebblefile.Number(name))
	}
	b, err := diskio.ReadFile(fs, fs.PathJoin(dir, WALsFile), journalLines)
	if err != nil && !oserror.IsNotExist(err) && !diskio.Unreadable(err) {
		return nil, err
	}
	if diskio.Unreadable(err) || !j.parse(string(b)) {
		j.names, j.closed = present, ""
		fs.Report(WALsFile, damage.Repaired, diskio.Corrupted("%s is damaged", fs.Path(WALsFile)))
		return j, j.write(false, 0)
	}
	for _, name := range j.names {
		if !slices.Contains(present, name) {
			j.missing = append(j.missing, name)
		}
	}
	return j, nil
}

// parse reports whether the list is intact.
func (j *WALList) parse(text string) bool {
	if first, rest, _ := strings.Cut(text, "\n"); strings.Contains(first, "-") {
		if text != withChecksum(rest) {
			return false
		}
		text = rest
	}
	for line := range strings.Lines(text) {
		m := journalPattern.FindStringSubmatch(line)
		if m == nil {
			return false
		}
		if !slices.Contains(j.names, m[1]) { // an earlier release repeats the name of the checksum's line
			j.names = append(j.names, m[1])
		}
		if m[2] != "" {
			j.closed = m[1]
		}
	}
	return true
}

var journalPattern = regexp.MustCompile(`^([0-9]+\.log)( [0-9]+)?\n$`)

func withChecksum(list string) string {
	words := strings.Fields(list)
	if len(words) == 0 {
		return list
	}
	return fmt.Sprintf("%s -%d\n%s", words[0], crc32.Checksum([]byte(list), castagnoli), list)
}

// Verify rewrites the file if it is damaged.
func (j *WALList) Verify() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.fs.ensureContent(journalTemp, WALsFile, j.text)
}

// Add lists a WAL that has just been created.
func (j *WALList) Add(name string) error { return j.change(name, true) }

// Remove unlists a WAL that is about to be removed.
func (j *WALList) Remove(name string) error { return j.change(name, false) }

func (j *WALList) change(name string, listed bool) error {
	name = j.fs.PathBase(name)
	j.mu.Lock()
	defer j.mu.Unlock()
	if slices.Contains(j.names, name) == listed {
		return nil
	}
	if listed {
		// The list must not get to the disk before the file itself.
		if err := diskio.SyncDir(j.fs, j.dir); err != nil {
			return err
		}
		j.names = append(j.names, name)
	} else {
		j.names = slices.DeleteFunc(j.names, func(n string) bool { return n == name })
	}
	return j.write(false, 0)
}

// Finish records a clean shutdown by writing the sizes of the WALs, without their first header bytes.
func (j *WALList) Finish(header int64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.write(true, header)
}

func (j *WALList) write(sizes bool, header int64) error {
	var text strings.Builder
	for _, n := range j.names {
		text.WriteString(n)
		if sizes {
			st, err := j.fs.Stat(j.fs.PathJoin(j.dir, n))
			if err == nil {
				fmt.Fprintf(&text, " %d", max(0, st.Size()-header))
			} else if !oserror.IsNotExist(err) {
				return err
			}
		}
		text.WriteByte('\n')
	}
	j.text = withChecksum(text.String())
	return diskio.ReplaceFile(j.fs, j.dir, journalTemp, WALsFile, j.text)
}

// Missing returns the base names of the listed WALs that did not exist when the list was opened.
func (j *WALList) Missing() []string { return j.missing }

// Read returns a WAL's records. If acknowledged ones are missing, it returns the others and Corrupted. decrypted and header are as in CheckManifest.
func (j *WALList) Read(decrypted vfs.FS, name string, header int64) ([][]byte, error) {
	f, err := decrypted.Open(name)
	if oserror.IsNotExist(err) {
		return nil, diskio.Corrupted("the write-ahead log %s is missing, so acknowledged writes may be lost", name)
	}
	if err != nil {
		return nil, err
	}
	// Pebble closes a WAL before it creates the next.
	closed := j.closed == j.fs.PathBase(name) || j.newest > pebblefile.Number(name)
	wal, err := pebblefile.ReadWAL(f, name, j.fs.durableSize(name)-header, closed)
	if err := cmp.Or(err, f.Close()); err != nil {
		return nil, err
	}
	if len(wal.Holes) > 0 {
		return wal.Records, diskio.Corrupted("the write-ahead log %s is damaged at offset %d, so acknowledged writes are missing", name, wal.Holes[0])
	}
	if len(wal.Corrected) > 0 {
		j.fs.Report(name, damage.Repaired, diskio.Corrupted("the write-ahead log %s has a flipped bit in the record at offset %d", name, wal.Corrected[0]))
	}
	return wal.Records, nil
}
