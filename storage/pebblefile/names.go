package pebblefile

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The functions of this file accept a path or a base name, and return base names.

const (
	walSuffix, tableSuffix, blobSuffix = ".log", ".sst", ".blob"
	manifestPrefix                     = "MANIFEST-"
	optionsPrefix                      = "OPTIONS-"
	markerPrefix                       = "marker."
	tempPrefix, tempSuffix             = "temporary.", ".dbtmp"

	// Lock is the name of the file that Pebble locks.
	Lock = "LOCK"
	// UnusedNumber is a file number that Pebble never assigns.
	UnusedNumber = "000000"
	// ScratchName is a name that Pebble never uses, that is not a TempName, and whose file Pebble deletes when it opens a store.
	ScratchName = "CURRENT." + UnusedNumber + tempSuffix
)

// The categories with which Pebble creates tables and blob files. They identify the job that writes a file.
const (
	FlushCategory       vfs.DiskWriteCategory = "pebble-memtable-flush"
	CompactionCategory  vfs.DiskWriteCategory = "pebble-compaction"
	BlobRewriteCategory vfs.DiskWriteCategory = "pebble-blob-file-rewrite"
)

func hasPrefix(name string, prefixes ...string) bool {
	base := filepath.Base(name)
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(base, prefix) })
}

// IsWAL reports whether a file is a write-ahead log.
func IsWAL(name string) bool { return strings.HasSuffix(name, walSuffix) }

// IsTable reports whether a file is a table.
func IsTable(name string) bool { return strings.HasSuffix(name, tableSuffix) }

// IsBlob reports whether a file is a blob file.
func IsBlob(name string) bool { return strings.HasSuffix(name, blobSuffix) }

// IsImmutable reports whether a file is a table or a blob file.
func IsImmutable(name string) bool { return IsTable(name) || IsBlob(name) }

// IsManifest reports whether a file is a manifest.
func IsManifest(name string) bool { return hasPrefix(name, manifestPrefix) }

// IsOptions reports whether a file records Pebble's options.
func IsOptions(name string) bool { return hasPrefix(name, optionsPrefix) }

// IsTemp reports whether a file has a TempName.
func IsTemp(name string) bool {
	return hasPrefix(name, tempPrefix) && strings.HasSuffix(name, tempSuffix)
}

// IsBookkeeping reports whether a file of Pebble contains neither keys nor values.
func IsBookkeeping(name string) bool {
	return hasPrefix(name, Lock, optionsPrefix, markerPrefix, tempPrefix)
}

// IsWriteOnly reports whether Pebble does not read a file again while the store is open.
func IsWriteOnly(name string) bool {
	return IsWAL(name) || hasPrefix(name, manifestPrefix, optionsPrefix, markerPrefix, tempPrefix)
}

// TableName returns the name of the table with a number.
func TableName(number string) string { return number + tableSuffix }

// BlobName returns the name of the blob file with a number.
func BlobName(number string) string { return number + blobSuffix }

// TempName returns the name of the temporary file with a number. Pebble deletes such files when it opens a store.
func TempName(number string) string { return tempPrefix + number + tempSuffix }

// DataNames returns the names that a WAL, table, blob file or manifest with a number would have. At most one of them exists.
func DataNames(number string) []string {
	return []string{number + walSuffix, TableName(number), BlobName(number), manifestPrefix + number}
}

// Digits returns the number in one of DataNames or in a TempName, as it is written there.
func Digits(name string) string {
	digits, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(filepath.Base(name), manifestPrefix), tempPrefix), ".")
	return digits
}

// Number returns the value of Digits, or 0 if the name has no number.
func Number(name string) uint64 {
	number, _ := strconv.ParseUint(Digits(name), 10, 64)
	return number
}

// Marker is an empty file whose name stores a value.
type Marker struct {
	Prefix string // of the marker with any value
	Name   string // with which a missing marker is created
}

// Markers returns the markers of a store that uses a manifest.
func Markers(manifest string) []Marker {
	marker := func(subject, value string) Marker {
		prefix := markerPrefix + subject + "."
		return Marker{prefix, prefix + "000001." + value}
	}
	return []Marker{marker("manifest", manifest), marker("format-version", Format.String())}
}
