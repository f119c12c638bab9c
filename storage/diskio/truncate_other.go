//go:build !unix

package diskio

import "github.com/cockroachdb/pebble/v2/vfs"

// Truncate is not supported on this system.
func Truncate(vfs.File, int64) error { return vfs.ErrUnsupported }
