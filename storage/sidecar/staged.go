package sidecar

import (
	"path/filepath"
	"strings"

	"github.com/cockroachdb/errors/oserror"
)

// StagedPrefix begins the name of a table that is written for an ingestion, before Pebble gives it a number.
const StagedPrefix = "staged-"

// IsStaged reports whether a file is such a table.
func IsStaged(name string) bool { return strings.HasPrefix(filepath.Base(name), StagedPrefix) }

// Install gives a staged table its final name and its sidecar. Pebble syncs the directory before the manifest lists the table.
func (r *FS) Install(staged, table string) error {
	parity := r.takeParity(staged)
	if err := r.FS.Rename(staged, table); err != nil {
		return err
	}
	return r.writeParity(table, parity)
}

// keepParity keeps the parity of a staged table until the table is installed or removed.
func (r *FS) keepParity(staged string, parity *parityBuilder) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.staged[staged] = parity
}

func (r *FS) takeParity(staged string) *parityBuilder {
	r.mu.Lock()
	defer r.mu.Unlock()
	parity := r.staged[staged]
	delete(r.staged, staged)
	return parity
}

// removeStaged accepts a missing file, because Pebble removes the old name of a table that it has linked.
func (r *FS) removeStaged(name string) error {
	r.takeParity(name)
	if err := r.FS.Remove(name); !oserror.IsNotExist(err) {
		return err
	}
	return nil
}
