package storage

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// This file handles a state store that does not open.

// openDespiteTables opens a state store. If Pebble refuses because of some tables, it opens the store with these treated as unreadable.
func openDespiteTables(dir string, o Options) (*Store, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	// SetStateAside leaves a link without its target. Any other such link may lead to a disk that is not mounted.
	target := resolveLink(o.FS, dir)
	if aside, _ := listBeside(o.FS, target); len(aside) > 0 {
		if err := makeDir(o.FS, target); err != nil {
			return nil, diskio.Classify(err, "create the directory %s", target)
		}
	}
	s, err := open(kindState, dir, o)
	if err == nil {
		return s, nil
	}
	o.lostTables = append(o.lostTables, pebblefile.InconsistentTables(err)...)
	if len(o.lostTables) == 0 {
		return nil, err
	}
	if s, err = open(kindState, dir, o); err != nil {
		return nil, err
	}
	for _, name := range o.lostTables {
		s.damage.suspect(fileNamedBy(name))
	}
	return s, nil
}

// maxSetAside bounds the stores that are set aside in one data directory.
const maxSetAside = 4

// AsideStore is a former state store, in a directory next to the current one.
type AsideStore struct {
	Name       string // of the directory; its absolute path if it is next to the target of a link
	Mismatched bool   // it belongs to another log store; otherwise it is damaged
}

var asideSuffix = regexp.MustCompile(`^\.(damaged|mismatched)\.\d+$`)

// listBeside lists the stores that were set aside next to a path.
func listBeside(fs vfs.FS, dir string) (out []AsideStore, err error) {
	names, err := fs.List(fs.PathDir(dir))
	if oserror.IsNotExist(err) || oserror.IsPermission(err) { // nothing can have been set aside there
		return nil, nil
	}
	slices.Sort(names)
	for _, name := range names {
		if suffix, ok := strings.CutPrefix(name, fs.PathBase(dir)); ok && asideSuffix.MatchString(suffix) {
			out = append(out, AsideStore{name, strings.Contains(suffix, "mismatched")})
		}
	}
	return out, diskio.Classify(err, "list the directory %s", fs.PathDir(dir))
}

// listAside lists those next to a store's directory and, if that is a link, those next to its target.
func listAside(fs vfs.FS, dir string) ([]AsideStore, error) {
	out, err := listBeside(fs, dir)
	target := resolveLink(fs, dir)
	if target == dir || err != nil {
		return out, err
	}
	elsewhere, err := listBeside(fs, target)
	for _, a := range elsewhere {
		a.Name, _ = filepath.Abs(fs.PathJoin(fs.PathDir(target), a.Name)) // the relative path has just been used
		out = append(out, a)
	}
	return out, err
}

// SetStateAside renames the directory of a closed state store that cannot be used, and returns its new path. It may have the only copy of a view.
func SetStateAside(fs vfs.FS, dir string, mismatched bool) (string, error) {
	aside, err := listAside(fs, dir)
	if err != nil {
		return "", err
	}
	if len(aside) >= maxSetAside {
		return "", diskio.Corrupted("the view state in %s cannot be used, and %d earlier directories such as %s are still set aside; check the disk, then move or delete them",
			dir, len(aside), aside[0].Name)
	}
	why := "damaged"
	if mismatched {
		why = "mismatched"
	}
	dir = resolveLink(fs, dir)
	for i := 1; ; i++ {
		to := fmt.Sprintf("%s.%s.%d", dir, why, i)
		if slices.ContainsFunc(aside, func(a AsideStore) bool { return fs.PathBase(a.Name) == fs.PathBase(to) }) {
			continue
		}
		if err := cmp.Or(fs.Rename(dir, to), diskio.SyncDir(fs, fs.PathDir(dir))); err != nil {
			return "", fault.Wrap(fault.Unavailable, err, "the view state in %s cannot be used, and could not be renamed; move its files away, then restart the node", dir).
				WithReason(ReasonIOError)
		}
		return to, nil
	}
}

// SetAside lists the predecessors of a state store that SetStateAside has kept.
func (s *Store) SetAside() ([]AsideStore, error) { return listAside(s.disk.redundant.FS, s.dir) }

// RemoveAside deletes one of them, after it has made the store durable.
func (s *Store) RemoveAside(a AsideStore) error {
	if err := s.Flush(); err != nil {
		return err
	}
	fs, path := s.disk.redundant.FS, a.Name
	if !filepath.IsAbs(path) {
		path = fs.PathJoin(fs.PathDir(s.dir), a.Name)
	}
	// Release 0.5.0 set the link aside instead of its target, which an operator may since have made the current store again.
	if !sameDirectory(fs, path, s.dir) {
		if err := Empty(fs, path); err != nil {
			return diskio.Classify(err, "remove the files of %s", path)
		}
	}
	return diskio.Classify(cmp.Or(fs.RemoveAll(path), diskio.SyncDir(fs, fs.PathDir(path))), "remove %s", path)
}
