// Package pebblefile contains what Millrace knows about Pebble's private file names, file formats and messages. Other packages must not name or
// parse Pebble's files themselves. The package only reads and describes files; package sidecar and package storage decide what to do about damage.
//
// Pebble's API promises none of the following, and the compiler cannot check it. Each assumption has a test in assumptions_test.go, which runs
// against the files that the linked Pebble writes. If one fails after an upgrade of Pebble, adapt this package so that it reads both the old
// and the new files.
//
// Names:
//
//   - TestNames: a store has only WALs, tables, blob files, manifests, options, markers and a lock, with the names of names.go. No two of them
//     share a number, and none has UnusedNumber. A new kind of file would have no sidecar.
//   - TestTemporaryFilesAreDeleted: opening a store deletes ScratchName and each TempName. Sidecars have such names.
//   - TestMarkers: the current manifest and the format are stored only in the names of two empty files, which can be recreated.
//   - TestCategories: flushes, compactions and rewrites of blob files create their files with the categories of names.go.
//   - TestFileAccess: an open store reads only tables and blob files. Pebble closes a WAL before it creates the next one.
//   - TestOptionsAreNotNeeded: a store opens with an empty options file.
//
// WALs and manifests:
//
//   - TestWALFormat: a WAL consists of the blocks, chunks and trailer of walchunk.go, with either kind of header. Each record is a batch, and
//     sequence numbers are consecutive. Pebble changes only the sequence number of a batch, so AppendDigest stays valid.
//   - TestWALRecordsSyncs: chunks record a lower bound of the synced size, which rises after an fsync.
//   - TestReusedWAL: the chunks that remain from the earlier use of a WAL have another number.
//   - TestEncodedWALIsReplayed: Pebble replays a WAL in the older format that EncodeWAL writes.
//   - TestManifestFormat: a manifest consists of checksummed records in that older format.
//
// Tables and blob files:
//
//   - TestBlobReads: Pebble reads a blob file only as a footer of BlobFooterBytes, or as one block that ends with its CRC-32C.
//   - TestVerifyBlocks: the index of a blob file has the layout that VerifyBlocks decodes, and checksums cover all blocks of both kinds of file.
//   - TestKeysAroundDamage: an iterator of a table reads no blob file, and reaches a damaged block from both ends.
//   - TestEmptyTableIsAccepted: without its consistency check, Pebble reads an empty table in place of the one that the manifest describes.
//
// Messages:
//
//   - TestOpenErrors and TestReadErrors: errors name missing, truncated and damaged files as messages.go expects.
//   - TestTombstoneCompaction: the reason of such a compaction is the text that IsForTombstones expects.
package pebblefile

import "github.com/cockroachdb/pebble/v2"

// Format is the format of all stores. The assumptions are tested for this format only.
const Format = pebble.FormatValueSeparation
