// Package logformat defines how a partition's log is stored: the keys and values in the log store, and the segments in the archive. It also
// searches and reads a stored log.
//
// Replication and backups carry the same bytes, so every change needs a new format version. Decoders return fault.Corrupted for invalid input.
// Those of headers, terms, producers and replica state report a later release's version differently, so that the replica is not discarded.
// ../DESIGN.md describes the layout.
//
// The package keeps no state. It must never decide whether an entry is committed, or commit a write itself.
package logformat
