//go:build unix

package diskio

import (
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Truncate sets the size of a file.
func Truncate(f vfs.File, bytes int64) error { return syscall.Ftruncate(int(f.Fd()), bytes) }
