package storage

import (
	"cmp"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// replayWAL opens a WAL for Pebble's recovery, as a file in memory that has only verified records. Pebble itself would treat most damage as the
// WAL's end.
func (d *disk) replayWAL(name string) (vfs.File, error) {
	records, err := d.journals.Read(d.fs, name, d.headerSize())
	if d.skipHoles && fault.HasReason(err, ReasonCorrupted) {
		d.holes = append(d.holes, damage.Loss{Location: d.redundant.Location(name), Detail: err.Error()})
		d.redundant.Report(name, damage.Removed, err)
		// The mark must be durable before Pebble removes the WAL.
		err = cmp.Or(diskio.WriteFile(d.redundant, d.PathJoin(d.dir, incompleteFile), nil), diskio.SyncDir(d.fs, d.dir))
	}
	if err != nil {
		return nil, err
	}
	return pebblefile.EncodeWAL(records)
}

// incompleteFile marks a store that is Incomplete.
const incompleteFile = "INCOMPLETE"

// Incomplete reports whether the store has skipped a hole in a WAL, and MarkConsistent has not been called since.
func (s *Store) Incomplete() bool {
	_, err := s.disk.Stat(s.disk.PathJoin(s.dir, incompleteFile))
	return !oserror.IsNotExist(err)
}

// MarkConsistent records that the owners of an Incomplete store's data have accounted for the missing writes.
func (s *Store) MarkConsistent() error {
	if err := s.Flush(); err != nil {
		return err
	}
	return s.disk.do(func() error {
		return cmp.Or(s.disk.fs.Remove(s.disk.PathJoin(s.dir, incompleteFile)), diskio.SyncDir(s.disk.fs, s.dir))
	})
}
