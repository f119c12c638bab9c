package pebblefile

import (
	"regexp"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble reports the facts of this file only as text.

// FileInError is a regular expression for the file that an error of Pebble or a file name refers to. One of its groups matches the file's Digits.
const FileInError = `(\d{6,})\.(?:sst|blob)|(?:file|table) (\d{6,})\b`

var inconsistentTable = regexp.MustCompile(`\bL\d: (\d{6,}): `)

// InconsistentTables returns the names of the tables that an error of pebble.Open reports as missing or of the wrong size.
func InconsistentTables(err error) (names []string) {
	for _, m := range inconsistentTable.FindAllStringSubmatch(err.Error(), -1) {
		names = append(names, TableName(m[1]))
	}
	return names
}

// IsWrongSize reports whether pebble.Open has failed because the size of a table differs from that in the manifest.
func IsWrongSize(err error) bool { return strings.Contains(err.Error(), "(MANIFEST)") }

// IsForTombstones reports whether Pebble has started a compaction because the blocks of a table are dense with tombstones.
func IsForTombstones(c pebble.CompactionInfo) bool { return c.Reason == "tombstone-density" }
