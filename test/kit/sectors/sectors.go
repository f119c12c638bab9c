// Package sectors is a file system in which sectors of real files can be made unreadable. It behaves as Linux does without a cached copy. A read
// fails at the page that has such a sector. So does a write of a part of that page, because the kernel first reads the rest. A write of the whole
// page cures it, and so does a truncation that frees it.
package sectors

import (
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// PageBytes is the size of a page.
const PageBytes = 4096

// FS wraps the operating system's file system.
type FS struct {
	vfs.FS

	mu    sync.Mutex
	pages []page
}

type page struct {
	file      *os.File // stays open, which keeps a new file from getting the same inode
	offset    int64
	permanent bool
}

// New returns a file system without damage.
func New() *FS { return &FS{FS: vfs.Default} }

// Break makes the sector at an offset unreadable. Writes to a permanent one succeed, but do not cure it.
func (s *FS) Break(name string, offset int64, permanent bool) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pages = append(s.pages, page{f, offset - offset%PageBytes, permanent})
	return nil
}

// Unwrap implements vfs.FS.
func (s *FS) Unwrap() vfs.FS { return s.FS }

// Open implements vfs.FS.
func (s *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return s.wrap(s.FS.Open(name, opts...))
}

// Create implements vfs.FS.
func (s *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return s.wrap(s.FS.Create(name, category))
}

// OpenReadWrite implements vfs.FS.
func (s *FS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return s.wrap(s.FS.OpenReadWrite(name, category, opts...))
}

// ReuseForWrite implements vfs.FS.
func (s *FS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return s.wrap(s.FS.ReuseForWrite(oldname, newname, category))
}

func (s *FS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &file{File: f, fs: s}, nil
}

type file struct {
	vfs.File
	fs       *FS
	position int64
}

// access returns the number of bytes that a read or write can pass before it fails.
func (f *file) access(offset int64, length int, write bool) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	end := offset + int64(length)
	var err error
	f.fs.pages = slices.DeleteFunc(f.fs.pages, func(p page) bool {
		if p.offset >= end || p.offset+PageBytes <= offset {
			return false
		}
		info, _ := p.file.Stat()
		own, _ := f.Stat()
		if own == nil || own.Sys().(*syscall.Stat_t).Ino != info.Sys().(*syscall.Stat_t).Ino {
			return false
		}
		if p.offset >= info.Size() || write && offset <= p.offset && p.offset+PageBytes <= end {
			return !p.permanent
		}
		end, err = max(offset, p.offset), &fs.PathError{Op: "access", Path: own.Name(), Err: syscall.EIO}
		return false
	})
	return int(end - offset), err
}

func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	good, failure := f.access(offset, len(p), false)
	n, err := f.File.ReadAt(p[:good], offset)
	if err == nil {
		err = failure
	}
	return n, err
}

func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	good, failure := f.access(offset, len(p), true)
	n, err := f.File.WriteAt(p[:good], offset)
	if err == nil {
		err = failure
	}
	return n, err
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.position)
	if f.position += int64(n); n > 0 {
		err = nil // the next read reports it
	}
	return n, err
}

func (f *file) Write(p []byte) (int, error) {
	n, err := f.WriteAt(p, f.position)
	f.position += int64(n)
	return n, err
}
