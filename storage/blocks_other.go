//go:build !unix

package storage

import "github.com/cockroachdb/pebble/v2/vfs"

// nameless is false where files can't be told apart from their names.
func nameless(vfs.FileInfo) bool { return false }

// bytesOnDisk is what a file takes, as far as its size tells.
func bytesOnDisk(info vfs.FileInfo) int64 { return info.Size() }
