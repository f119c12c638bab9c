package machine

import (
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// file is an open file or directory of a Disk.
type file struct {
	disk     *Disk
	inode    *inode
	name     string
	position int64
	locks    bool
}

func (f *file) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.position)
	if f.position += int64(n); n > 0 {
		err = nil
	}
	return n, err
}

func (f *file) ReadAt(b []byte, offset int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	n := copy(b, f.inode.data[min(int(offset), len(f.inode.data)):])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) Write(b []byte) (int, error) {
	n, err := f.WriteAt(b, f.position)
	f.position += int64(n)
	return n, err
}

func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	n, from, to := f.inode, int(offset), int(offset)+len(b)
	size := len(n.data)
	n.unsynced = append(n.unsynced, undo{size, from, slices.Clone(n.data[min(from, size):min(to, size)])})
	if to > size {
		n.data = append(n.data, make([]byte, to-size)...)
	}
	n.modified = time.Now()
	return copy(n.data[from:], b), nil
}

func (f *file) Sync() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.inode.unsynced, f.inode.synced = nil, maps.Clone(f.inode.entries)
	return nil
}

func (f *file) Close() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.locks {
		delete(f.disk.locked, f.inode)
	}
	return nil
}

func (f *file) Stat() (vfs.FileInfo, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return fileInfo{path.Base(f.name), int64(len(f.inode.data)), f.inode.modified, f.inode.entries != nil}, nil
}

func (f *file) SyncData() error                       { return f.Sync() }
func (*file) SyncTo(int64) (fullSync bool, err error) { return false, nil } // promises no durability
func (*file) Preallocate(offset, length int64) error  { return nil }
func (*file) Prefetch(offset, length int64) error     { return nil }
func (*file) Fd() uintptr                             { return vfs.InvalidFd }

type fileInfo struct {
	name     string
	size     int64
	modified time.Time
	dir      bool
}

func (i fileInfo) Name() string         { return i.name }
func (i fileInfo) Size() int64          { return i.size }
func (i fileInfo) ModTime() time.Time   { return i.modified }
func (i fileInfo) IsDir() bool          { return i.dir }
func (fileInfo) Sys() any               { return nil }
func (fileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

func (i fileInfo) Mode() fs.FileMode {
	if i.dir {
		return fs.ModeDir | 0o700
	}
	return 0o600
}
