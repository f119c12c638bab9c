// Package tiering uploads the old batches of a node's logs to an archive, evicts them from the disk, and fetches them again for readers.
//
// Every offset from a log's start is on the in-sync disks or in a committed segment, and a read returns the same batches before and after an
// eviction. "Tiered storage" in ../DESIGN.md has the rules.
//
// The package must never contact the archive while it holds a replica's lock, or mark a replica as corrupt because of an error of the archive.
package tiering
