package diskio

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Evict asks the operating system to remove a part of a file from the page cache. A length of 0 extends to the end of the file.
func Evict(f vfs.File, from, length int64) {
	if fd := f.Fd(); fd != vfs.InvalidFd {
		_ = unix.Fadvise(int(fd), from, length, unix.FADV_DONTNEED) // only advice
	}
}
