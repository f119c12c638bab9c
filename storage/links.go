package storage

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
)

// A store's directory may be a symbolic link to another disk. Renaming or removing that path would affect only the link: the old data would stay
// behind unnoticed, and a new store would be on the wrong disk.

// maxLinks bounds a chain of symbolic links, as Linux does.
const maxLinks = 40

// resolveLink follows a symbolic link, also to a directory that is missing.
func resolveLink(fs vfs.FS, dir string) string {
	for i := 0; i < maxLinks && vfs.Root(fs) == vfs.Default; i++ {
		target, err := os.Readlink(dir)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			parent, _ := filepath.EvalSymlinks(filepath.Dir(dir)) // it exists, because the link does
			target = filepath.Join(parent, target)
		}
		dir = filepath.Clean(target)
	}
	return dir
}

// sameDirectory reports whether two paths lead to one directory.
func sameDirectory(fs vfs.FS, a, b string) bool {
	if vfs.Root(fs) != vfs.Default {
		return a == b
	}
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return cmp.Or(errA, errB) == nil && os.SameFile(first, second)
}

// Empty deletes the files of a closed store. It keeps the directory, which may be a symbolic link or a mount point.
func Empty(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if oserror.IsNotExist(err) {
		return nil
	}
	for _, name := range names {
		err = cmp.Or(err, fs.RemoveAll(fs.PathJoin(dir, name)))
	}
	return cmp.Or(err, diskio.SyncDir(fs, dir))
}
