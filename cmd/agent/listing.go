package agent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// candidate is a file that a scan has found.
type candidate struct {
	path   string   // absolute and without symbolic links
	names  []string // the selected paths that refer to it; empty if it only lies next to a log
	id     string
	info   os.FileInfo
	failed bool // an attempt to read it failed, so this scan must not draw conclusions about it
}

func (c *candidate) selected() bool { return len(c.names) > 0 }

// logName is a path from which rotation derives the names of other files.
type logName struct {
	origin string // absolute and without symbolic links
	path   string // the selected path that leads to it
}

// logKey groups the logs of one directory by family.
type logKey struct{ dir, family string }

// listing holds the files that may contain lines of an input's logs.
type listing struct {
	byID       map[string]*candidate
	logs       map[logKey][]logName
	added      map[logName]bool  // the elements of logs
	unreadable map[string]bool   // the directories that exist but could not be listed
	dirs       map[string]string // a cache of resolve
}

func newListing() listing {
	return listing{byID: map[string]*candidate{}, logs: map[logKey][]logName{}, added: map[logName]bool{}, unreadable: map[string]bool{}, dirs: map[string]string{}}
}

// resolve returns the absolute path without symbolic links. The file need not exist, because rotation leaves links dangling for a while.
func resolve(path string) string {
	const maxLinks = 40
	for range maxLinks {
		dir, err := filepath.Abs(filepath.Dir(path))
		if err != nil {
			return path
		}
		if direct, err := filepath.EvalSymlinks(dir); err == nil {
			dir = direct
		}
		path = filepath.Join(dir, filepath.Base(path))
		target, err := os.Readlink(path)
		if err != nil {
			return path
		}
		if path = target; !filepath.IsAbs(target) {
			path = filepath.Join(dir, target)
		}
	}
	return path
}

// addSelected adds a path that matches the patterns.
func (l *listing) addSelected(path string) {
	dir := filepath.Dir(path)
	if l.dirs[dir] == "" {
		l.dirs[dir] = resolve(dir)
	}
	direct := filepath.Join(l.dirs[dir], filepath.Base(path))
	l.addLog(direct, path)
	c := l.add(direct)
	if c == nil {
		target := resolve(direct)
		l.addLog(target, path)
		c = l.add(target)
	}
	if c != nil {
		c.names = append(c.names, path)
	}
}

// add adds a regular file. It returns nil for anything else, including a symbolic link.
func (l *listing) add(path string) *candidate {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	id := fileID(path, info)
	if l.byID[id] == nil {
		l.byID[id] = &candidate{path: path, id: id, info: info}
	}
	return l.byID[id]
}

func (l *listing) addLog(origin, path string) {
	if name := (logName{origin, path}); !l.added[name] {
		key := logKey{filepath.Dir(origin), family(origin)}
		l.logs[key], l.added[name] = append(l.logs[key], name), true
	}
}

// addNeighbors adds the files whose names resemble those of the logs in their directory. For each lost log it adds every file of the directory, because a
// file can be renamed to anything, and the similarly named files of the subdirectories, where logrotate's olddir puts them.
func (l *listing) addNeighbors(lost []string) {
	families := map[string][]string{} // of the lost logs, by directory
	for _, path := range lost {
		families[filepath.Dir(path)] = append(families[filepath.Dir(path)], family(path))
	}
	for key := range l.logs {
		if _, ok := families[key.dir]; !ok {
			families[key.dir] = nil
		}
	}
	for dir, wanted := range families {
		for _, e := range l.readDir(dir) {
			path := filepath.Join(dir, e.Name())
			switch {
			case !e.IsDir() && (wanted != nil || l.logs[logKey{dir, family(path)}] != nil):
				l.addNeighbor(path)
			case e.IsDir() && wanted != nil:
				for _, e := range l.readDir(path) {
					if slices.Contains(wanted, family(e.Name())) {
						l.addNeighbor(filepath.Join(path, e.Name()))
					}
				}
			}
		}
	}
}

func (l *listing) addNeighbor(path string) {
	if source, ok := strings.CutSuffix(path, gzipExtension); ok {
		if _, err := os.Lstat(source); err == nil {
			return // the compressor removes its source when it has finished
		}
	} else if hasCompressedName(path) {
		return
	}
	l.add(path)
}

func (l *listing) readDir(dir string) []os.DirEntry {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.unreadable[dir] = true
	}
	return entries
}
