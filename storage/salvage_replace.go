package storage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
)

// Suffixes of a log store's directory: for the copy while it is written, and for the original, followed by a number.
const salvageCopySuffix, salvageOriginalSuffix = ".salvage", ".damaged."

// Replace copies the store, lets repair make the copy consistent, and puts the copy in the store's place. It returns the new path of the original.
// A dry run deletes the copy instead.
func (v *Salvage) Replace(repair func(*Store) error, dryRun bool) (original string, err error) {
	fs, dir := v.options.FS, resolveLink(v.options.FS, v.Store.dir)
	temp, parent := dir+salvageCopySuffix, fs.PathDir(dir)
	if err := v.writeCopy(temp, repair); err != nil || dryRun {
		return "", cmp.Or(err, fs.RemoveAll(temp))
	}
	names, err := fs.List(parent)
	for i := 1; original == "" || slices.Contains(names, fs.PathBase(original)); i++ {
		original = fmt.Sprint(dir, salvageOriginalSuffix, i)
	}
	for _, move := range [][2]string{{dir, original}, {temp, dir}} {
		if err == nil {
			err = cmp.Or(fs.Rename(move[0], move[1]), diskio.SyncDir(fs, parent))
		}
	}
	if err != nil {
		return "", fault.Wrap(fault.Unavailable, err, "the salvaged store in %s cannot replace %s; move the files of %[2]s away, and those of %[1]s there", temp, dir)
	}
	return original, nil
}

func (v *Salvage) writeCopy(dir string, repair func(*Store) error) error {
	if err := v.options.FS.RemoveAll(dir); err != nil && !oserror.IsNotExist(err) {
		return diskio.Classify(err, "remove %s", dir)
	}
	dst, err := OpenLog(dir, v.options)
	if err != nil {
		return err
	}
	// An earlier release would not understand how repair marks the missing writes.
	if err = cmp.Or(dst.MarkUpgraded(v.Store.upgradedTo == upgradedVersion), v.copyTo(dst)); err == nil {
		err = repair(dst)
	}
	return cmp.Or(err, dst.Close())
}

// CheckReplaced fails if a crash has interrupted Replace between its two renames, so that the log store in dir is missing.
func CheckReplaced(fs vfs.FS, dir string) error {
	dir = resolveLink(fs, dir)
	_, missing := fs.Stat(dir)
	if _, err := fs.Stat(dir + salvageCopySuffix); err == nil && oserror.IsNotExist(missing) {
		return fault.New(fault.Conflict, "a salvage was interrupted at its last step; rename %s to %s", dir+salvageCopySuffix, dir)
	}
	return nil
}

// HasOriginal reports whether the original from an earlier salvage of the log store in dir still exists.
func HasOriginal(fs vfs.FS, dir string) bool {
	dir = resolveLink(fs, dir)
	names, _ := fs.List(fs.PathDir(dir)) // Replace fails on the same error
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, fs.PathBase(dir)+salvageOriginalSuffix) })
}

// checkNoOriginal keeps a purge from succeeding while the files that a salvage has left may contain the purged data.
func (s *Store) checkNoOriginal(context.Context) error {
	if s.kind != kindLog {
		return nil
	}
	fs := s.disk.redundant.FS
	dir := resolveLink(fs, s.dir)
	names, err := fs.List(fs.PathDir(dir))
	for _, name := range names {
		if base := fs.PathBase(dir); name == base+salvageCopySuffix || strings.HasPrefix(name, base+salvageOriginalSuffix) {
			return fault.New(fault.Unavailable, "the directory %s, which a salvage has left, may contain erased data; delete it", fs.PathJoin(fs.PathDir(dir), name))
		}
	}
	if oserror.IsPermission(err) || oserror.IsNotExist(err) { // a salvage could not have worked there either
		return nil
	}
	return err
}
