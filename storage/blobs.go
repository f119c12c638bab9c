package storage

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

// badBlobError marks the cause of a failed read from a blob file. Such an error concerns only the reader, and does not freeze the disk.
type badBlobError struct{ error }

func isBadBlob(err error) bool { return errors.As(err, new(badBlobError)) }

// badBlobs are the existing blob files from which a read has failed. While there are any, compactions move only references to values. Pebble would
// otherwise retry the same compaction forever.
type badBlobs struct {
	listed atomic.Bool // Pebble knows all blob files; see replaceMissingBlobs
	// input and output are the paths in the running rewrite of a blob file. Pebble runs one at a time, on one goroutine.
	input, output string

	mu    sync.Mutex
	names map[string]bool // base names
}

func (b *badBlobs) add(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.names == nil {
		b.names = map[string]bool{}
	}
	b.names[name] = true
}

func (b *badBlobs) remove(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.names, name)
}

// clear lets compactions copy values again. No table should refer to a damaged value any longer.
func (b *badBlobs) clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.names)
}

func (b *badBlobs) list() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.names))
}

func (b *badBlobs) any() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.names) > 0
}

// blobError notes a damaged blob file. It returns other errors unchanged.
func (d *disk) blobError(name string, err error) error {
	if err == nil || !diskio.Unreadable(err) && !oserror.IsNotExist(err) && fault.KindOf(err) != fault.Corrupted {
		return err
	}
	d.badBlobs.add(d.PathBase(name))
	return fault.Wrap(fault.Corrupted, badBlobError{err}, "cannot read the damaged blob file %s", name).WithReason(ReasonCorrupted)
}

func (d *disk) openBlob(name string, opts []vfs.OpenOption) (vfs.File, error) {
	f, err := d.fs.Open(name, opts...)
	if err != nil {
		return nil, d.blobError(name, err)
	}
	info, err := f.Stat()
	if err == nil && info.Size() < pebblefile.BlobFooterBytes {
		err = diskio.Corrupted("the file was lost or truncated")
	}
	if err != nil {
		_ = f.Close()
		return nil, d.blobError(name, err)
	}
	below, _ := unencrypted(f, 0)
	return &blobFile{f, d, name, info.Size(), sidecar.IsVerified(below)}, nil
}

// blobFile verifies Pebble's reads. Pebble 2.1.7 panics when it finds a blob file missing or its footer damaged, but it passes on the errors of
// the file system.
type blobFile struct {
	vfs.File
	d        *disk
	name     string
	size     int64
	verified bool // by the checksums in its sidecar
}

func (f *blobFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if err == nil && !f.verified && !pebblefile.IsIntactBlobRead(p[:n], offset, f.size) {
		err = diskio.Corrupted("checksum mismatch in the block at offset %d", offset)
	}
	return n, f.d.blobError(f.name, err)
}

func (d *disk) beginBlobRewrite(info pebble.BlobFileRewriteInfo) {
	d.badBlobs.input, d.badBlobs.output = d.PathJoin(d.dir, pebblefile.BlobName(info.Input.DiskFileNum.String())), ""
}

// checkBlobRewrite verifies the input of a rewrite before its output is created. Pebble panics if any read of a value fails after that.
func (d *disk) checkBlobRewrite(output string) error {
	err := d.blobError(d.badBlobs.input, pebblefile.VerifyBlocks(d, d.badBlobs.input))
	if err == nil {
		d.badBlobs.output = output
	}
	return err
}

// endBlobRewrite handles a rewrite that has failed on a damaged table. Pebble would leave its output behind, and retry at once.
func (d *disk) endBlobRewrite(info pebble.BlobFileRewriteInfo) {
	if b := &d.badBlobs; b.output != "" && isDamage(info.Err) {
		b.add(d.PathBase(b.input))
		d.freeze(d.Remove(b.output))
	}
}

// reopenError means that the store must be opened once more.
type reopenError struct{ error }

// replaceMissingBlobs creates an empty file for each missing blob file, and then returns a reopenError, because Pebble lists its files only once.
func (s *Store) replaceMissingBlobs() error {
	err := s.withTree(func(t tree) error {
		names, err := s.disk.List(s.dir)
		if err != nil {
			return err
		}
		for _, name := range names {
			delete(t.files, name)
		}
		for name := range t.files {
			if pebblefile.IsBlob(name) {
				if err := s.disk.do(func() error { return diskio.WriteFile(s.disk.redundant.FS, s.disk.PathJoin(s.dir, name), nil) }); err != nil {
					return err
				}
				err = reopenError{diskio.Corrupted("the blob file %s is missing", name)}
			}
		}
		return err
	})
	s.disk.badBlobs.listed.Store(err == nil)
	return err
}

// badBlobRanges returns the ranges of the tables that refer to damaged blob files.
func (s *Store) badBlobRanges() (ranges []keyRange) {
	bad, tree := s.disk.badBlobs.list(), s.tree()
	for _, t := range tree.tables {
		if slices.ContainsFunc(t.blobs, func(id uint64) bool { return slices.Contains(bad, tree.blobNames[id]) }) {
			ranges = append(ranges, keyRange{t.first, append(slices.Clone(t.last), 0)})
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	return mergeRanges(ranges, len(ranges))
}

// eachBadValue calls visit with each key of the ranges whose value is in a damaged part of a blob file. It holds no iterator during a callback.
func (s *Store) eachBadValue(ranges []keyRange, pace func(bytes int) error, visit func(key []byte, length int) error) error {
	for _, r := range ranges {
		for more := true; more; {
			it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: r.lo, UpperBound: r.hi})
			if err != nil {
				return err
			}
			var key []byte
			var length, read int
			for more = it.First(); more; more = it.Next() {
				value := it.LazyValue()
				key, length = append(key[:0], it.Key()...), value.Len()
				read += len(key) + length
				if _, err = it.ValueAndErr(); err != nil || read >= scrubBytes {
					break
				}
			}
			if err = cmp.Or(err, it.Close()); more && isBadBlob(err) {
				err = visit(key, length)
			}
			if err := cmp.Or(err, pace(read)); err != nil {
				return err
			}
			r.lo = append(key, 0)
		}
	}
	return nil
}

// abandonBadValues replaces each damaged value in a log store's blob files by a reference to lostFile, so that a purge can remove these files.
// Reading such a key still returns Corrupted.
func (s *Store) abandonBadValues(ctx context.Context) error {
	return s.eachBadValue(s.badBlobRanges(), func(int) error { return ctx.Err() }, func(key []byte, length int) error {
		s.life.Lock() // excludes commits, one of which may repair or delete the key
		defer s.life.Unlock()
		value, closer, err := s.db.Get(key)
		switch err = found(value, closer, err); {
		case err == nil:
			return closer.Close()
		case errors.Is(err, pebble.ErrNotFound):
			return nil
		case !isBadBlob(err) || s.kind != kindLog || !mayLieApart(key):
			return err
		}
		return s.db.Set(key, lostValue(length), pebble.NoSync)
	})
}

// lostFile is the number of a value file that never exists.
const lostFile = 0

// lostValue returns what a log store has in place of a value that was damaged.
func lostValue(length int) []byte { return place{lostFile, 0, length}.append(nil, refVersion) }
