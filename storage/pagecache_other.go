//go:build !linux

package storage

import "github.com/cockroachdb/pebble/v2/vfs"

func makeHole(vfs.File, int64, int64) error { return vfs.ErrUnsupported }
