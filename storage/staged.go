package storage

import (
	"bufio"
	"cmp"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/storage/sidecar"
)

// A staged table has been written for an ingestion. It is encrypted like any table, and gets its sidecar when Pebble gives it a number.
const (
	stagedCategory vfs.DiskWriteCategory = "millrace-staged"
	// stagedWriteBytes is how much of a staged table is written at once, and stagedSyncBytes how much is passed to the disk at once.
	stagedWriteBytes, stagedSyncBytes = 64 << 10, 1 << 20
)

// stageTable writes and syncs a table. It returns the path also after an error, for the caller to remove.
func (s *Store) stageTable(fill func(*sstable.Writer) error) (path string, err error) {
	path = s.disk.PathJoin(s.dir, fmt.Sprint(sidecar.StagedPrefix, s.ingest.staged.Add(1)))
	f, err := s.disk.Create(path, stagedCategory)
	if err != nil {
		return path, err
	}
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: stagedSyncBytes})
	w := sstable.NewWriter(&stagedFile{file: f, buffer: bufio.NewWriterSize(f, stagedWriteBytes)}, s.ingest.options)
	return path, cmp.Or(fill(w), w.Close(), s.disk.failed())
}

// stagedFile implements objstorage.Writable.
type stagedFile struct {
	file   vfs.File // nil once it is closed
	buffer *bufio.Writer
	turn   yield.Turn
}

func (f *stagedFile) Write(p []byte) error {
	f.turn.Step()
	_, err := f.buffer.Write(p)
	return err
}

func (f *stagedFile) Finish() error {
	err := cmp.Or(f.buffer.Flush(), f.file.Sync(), f.file.Close())
	f.file = nil
	return err
}

func (f *stagedFile) Abort() {
	if f.file != nil {
		_ = f.file.Close() // the file is removed next
	}
}

// removeStaged removes staged tables. One that cannot be removed is only waste until the store is opened again.
func (s *Store) removeStaged(paths ...string) {
	for _, name := range paths {
		_ = s.disk.Remove(name)
	}
}

// removeAllStaged removes the staged tables of an earlier process.
func (s *Store) removeAllStaged() error {
	names, err := s.files(sidecar.IsStaged)
	for _, name := range names {
		err = cmp.Or(err, s.disk.Remove(s.disk.PathJoin(s.dir, name)))
	}
	return err
}

// linkStaged is disk.Link for a staged table. It renames the file, because not every file system has hard links. Unlike other changes, it reports
// a frozen disk to Pebble, which would otherwise list a missing table. Pebble responds to most other errors by copying the file.
func (d *disk) linkStaged(staged, table string) error {
	if d.do(func() error { return d.redundant.Install(staged, table) }) != nil {
		return fs.ErrPermission
	}
	return nil
}
