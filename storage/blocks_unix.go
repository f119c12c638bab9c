//go:build unix

package storage

import (
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// nameless tells whether a file is in no folder any more.
func nameless(info vfs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Nlink == 0
}

// bytesOnDisk is what a file takes, which is less than its size if it has holes.
func bytesOnDisk(info vfs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return min(info.Size(), int64(st.Blocks)*512)
	}
	return info.Size()
}
