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
