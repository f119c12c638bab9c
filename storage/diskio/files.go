// Package diskio has the file operations that package storage and its subpackages share, and converts their errors to faults. It knows nothing
// about the content of a file.
package diskio

import (
	"cmp"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// PageBytes is the unit in which a disk loses data, and in which Linux reads a file.
const PageBytes = 4096

// ReadFile returns at most limit bytes of a file.
func ReadFile(fs vfs.FS, name string, limit int64) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

// WriteFile creates a file and syncs it. It may modify content.
func WriteFile(fs vfs.FS, name string, content []byte) error {
	f, err := fs.Create(name, "millrace-format")
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}

// ReplaceFile atomically and durably replaces a small file, through a temporary one.
func ReplaceFile(fs vfs.FS, dir, temp, name, text string) error {
	temp = fs.PathJoin(dir, temp)
	err := WriteFile(fs, temp, []byte(text))
	if err == nil {
		err = fs.Rename(temp, fs.PathJoin(dir, name))
	}
	if err != nil {
		return err
	}
	return SyncDir(fs, dir)
}

// SyncDir makes the entries of a directory durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

// ReadAround fills buf from an offset at which a page begins, with zeros for the pages that the disk cannot read. It returns their positions in buf.
func ReadAround(f io.ReaderAt, buf []byte, offset int64) (skipped []int, err error) {
	if _, err := f.ReadAt(buf, offset); !Unreadable(err) {
		return nil, err
	}
	for at := 0; at < len(buf); at += PageBytes {
		page := buf[at:min(at+PageBytes, len(buf))]
		if _, err := f.ReadAt(page, offset+int64(at)); Unreadable(err) {
			clear(page)
			skipped = append(skipped, at)
		} else if err != nil {
			return nil, err
		}
	}
	return skipped, nil
}
