package storage

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// makeHole gives a part of a file back to the file system; it reads as zeros then.
func makeHole(f vfs.File, from, length int64) error {
	f, from = unencrypted(f, from)
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return vfs.ErrUnsupported
	}
	return unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from, length)
}

// dropCached takes a part of a file out of the operating system's cache. It only helps.
func dropCached(f vfs.File, from, length int64) {
	f, from = unencrypted(f, from)
	if fd := f.Fd(); fd != vfs.InvalidFd {
		_ = unix.Fadvise(int(fd), from, length, unix.FADV_DONTNEED)
	}
}
