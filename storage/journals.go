package storage

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/errors/oserror"

	"github.com/millrace/millrace/internal/damage"
)

// A log store's folder lists the files of its write-ahead log in the file WALS: a name a line, and with it, once the store
// was closed in good order, the size. Pebble replays what it finds, and takes a log that is gone, or ends early, for one
// that never was: everything acknowledged in it would be missing without a word. So a file is listed before it holds anything, and
// taken off the list before it is removed; one that is listed and isn't there is damage.
//
// The first line has the checksum of the others, in a form that earlier releases ignore: a listed name with a negative size.
const (
	journalFile  = "WALS"
	journalTemp  = "WALS.tmp"
	journalLines = 1 << 20 // bytes of the file at most
)

// journals is the list. Only a log store has one.
type journals struct {
	fs  *redundantFS
	dir string

	// The WALs at the time of opening.
	closed  string // the last one, after a clean shutdown
	missing []string
	newest  uint64

	mu    sync.Mutex
	names []string // base names
	text  string   // the content of the file
}

// openJournals reads the list, if there is one, and compares it with the directory. It replaces a damaged list, because the mirrors also reveal
// missing WALs.
func openJournals(fs *redundantFS, dir string) (*journals, error) {
	j := &journals{fs: fs, dir: dir}
	present, err := fs.List(dir)
	if err != nil {
		return nil, err
	}
	present = slices.DeleteFunc(present, func(name string) bool { return !isWAL(name) })
	for _, name := range present {
		j.newest = max(j.newest, walNumber(name))
	}
	b, err := readFile(fs, fs.PathJoin(dir, journalFile), journalLines)
	if err != nil && !oserror.IsNotExist(err) && !unreadable(err) {
		return nil, err
	}
	if unreadable(err) || !j.parse(string(b)) {
		j.names, j.closed = present, ""
		fs.report(journalFile, damage.Repaired, corrupted("%s is damaged", fs.path(journalFile)))
		return j, j.write(false)
	}
	for _, name := range j.names {
		if !slices.Contains(present, name) {
			j.missing = append(j.missing, name)
		}
	}
	return j, nil
}

// parse reports whether the list is intact.
func (j *journals) parse(text string) bool {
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

// verify rewrites the file if it is damaged.
func (j *journals) verify() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.fs.ensureContent(journalTemp, journalFile, j.text)
}

func isWAL(name string) bool { return strings.HasSuffix(name, ".log") }

// add lists a file that was just made.
func (j *journals) add(name string) error { return j.change(name, true) }

// remove takes a file off the list that will be removed.
func (j *journals) remove(name string) error { return j.change(name, false) }

func (j *journals) change(name string, listed bool) error {
	name = j.fs.PathBase(name)
	j.mu.Lock()
	defer j.mu.Unlock()
	if slices.Contains(j.names, name) == listed {
		return nil
	}
	if listed {
		// The list must not get to the disk before the file itself.
		if err := syncDir(j.fs, j.dir); err != nil {
			return err
		}
		j.names = append(j.names, name)
	} else {
		j.names = slices.DeleteFunc(j.names, func(n string) bool { return n == name })
	}
	return j.write(false)
}

// finish writes the list with the files' sizes: nothing is written to them any more.
func (j *journals) finish() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.write(true)
}

func (j *journals) write(sizes bool) error {
	var text strings.Builder
	for _, n := range j.names {
		text.WriteString(n)
		if sizes {
			st, err := j.fs.Stat(j.fs.PathJoin(j.dir, n))
			if err == nil {
				fmt.Fprintf(&text, " %d", max(0, st.Size()-j.fs.d.headerSize()))
			} else if !oserror.IsNotExist(err) {
				return err
			}
		}
		text.WriteByte('\n')
	}
	j.text = withChecksum(text.String())
	return replaceFile(j.fs, j.dir, journalTemp, journalFile, j.text)
}
