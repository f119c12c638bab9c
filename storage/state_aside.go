package storage

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// This file handles a state store that does not open.

// inconsistentTable finds the tables that Pebble has found missing, or of the wrong size, when it opened a store.
var inconsistentTable = regexp.MustCompile(`\bL\d: (\d{6,}): `)

// openDespiteTables opens a state store. If Pebble refuses because of some tables, it opens the store with these treated as unreadable.
func openDespiteTables(dir string, o Options) (*Store, error) {
	s, err := open(kindState, dir, o)
	if err == nil {
		return s, nil
	}
	for _, m := range inconsistentTable.FindAllStringSubmatch(err.Error(), -1) {
		o.lostTables = append(o.lostTables, m[1]+".sst")
	}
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
	Name       string // of the directory
	Mismatched bool   // it belongs to another log store; otherwise it is damaged
}

var asideSuffix = regexp.MustCompile(`^\.(damaged|mismatched)\.\d+$`)

func listAside(fs vfs.FS, dir string) (out []AsideStore, err error) {
	names, err := fs.List(fs.PathDir(dir))
	if oserror.IsNotExist(err) { // a file system in memory has no working directory
		return nil, nil
	}
	slices.Sort(names)
	for _, name := range names {
		if suffix, ok := strings.CutPrefix(name, fs.PathBase(dir)); ok && asideSuffix.MatchString(suffix) {
			out = append(out, AsideStore{name, strings.Contains(suffix, "mismatched")})
		}
	}
	return out, classify(err, "list the directory %s", fs.PathDir(dir))
}

// SetStateAside renames the directory of a closed state store that cannot be used, and returns its new path. It may have the only copy of a view.
func SetStateAside(fs vfs.FS, dir string, mismatched bool) (string, error) {
	aside, err := listAside(fs, dir)
	if err != nil {
		return "", err
	}
	if len(aside) >= maxSetAside {
		return "", corrupted("the view state in %s cannot be used, and %d earlier directories such as %s are still set aside; check the disk, then move or delete them",
			dir, len(aside), aside[0].Name)
	}
	why := "damaged"
	if mismatched {
		why = "mismatched"
	}
	for i := 1; ; i++ {
		if to := fmt.Sprintf("%s.%s.%d", dir, why, i); !slices.Contains(aside, AsideStore{fs.PathBase(to), mismatched}) {
			return to, classify(cmp.Or(fs.Rename(dir, to), syncDir(fs, fs.PathDir(dir))), "rename %s", dir)
		}
	}
}

// SetAside lists the predecessors of a state store that SetStateAside has kept.
func (s *Store) SetAside() ([]AsideStore, error) { return listAside(s.disk.redundant.FS, s.dir) }

// RemoveAside deletes one of them, after it has made the store durable.
func (s *Store) RemoveAside(a AsideStore) error {
	if err := s.Flush(); err != nil {
		return err
	}
	fs, parent := s.disk.redundant.FS, s.disk.PathDir(s.dir)
	return classify(cmp.Or(fs.RemoveAll(fs.PathJoin(parent, a.Name)), syncDir(fs, parent)), "remove %s from %s", a.Name, parent)
}
