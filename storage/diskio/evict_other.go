//go:build !linux

package diskio

import "github.com/cockroachdb/pebble/v2/vfs"

// Evict does nothing on this system.
func Evict(vfs.File, int64, int64) {}
