// Package sidecar keeps redundant data beside the files of a Pebble store, and repairs the files from it: a mirror for each WAL and manifest,
// parity for each table and blob file, a copy of the key file, and lists of the WALs and of the manifest's durable size. See "Redundancy" in
// ../DESIGN.md.
//
// FS is a file system below encryption, so the sidecars of an encrypted store contain no plaintext. It relies on package pebblefile for the
// names and formats of Pebble's files. The formats of the sidecars are stored data, and must stay readable.
package sidecar
