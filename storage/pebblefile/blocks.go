package pebblefile

import (
	"cmp"
	"context"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
)

// BlobFooterBytes is the size of a blob file's footer, which begins with the checksum of its other bytes.
const BlobFooterBytes = 38

// IsIntactBlobRead verifies the checksum of data that Pebble has read at an offset of a blob file of a size. Each such read is the footer, or one
// block with its trailer.
func IsIntactBlobRead(p []byte, offset, size int64) bool {
	if len(p) < block.TrailerLen {
		return true
	}
	data, sum := p[:len(p)-4], p[len(p)-4:]
	if offset == size-BlobFooterBytes {
		data, sum = p[4:], p[:4]
	}
	return crc32.Checksum(data, castagnoli) == pebbleCRC(sum)
}

// VerifyBlocks checks all blocks of a table or a blob file against Pebble's checksums, without the block cache.
func VerifyBlocks(fs vfs.FS, name string) error {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	if IsBlob(name) {
		err = verifyBlobBlocks(f)
	} else {
		err = verifyTableBlocks(f)
	}
	if err != nil {
		return diskio.Corrupted("%s is damaged: %v", name, diskio.FirstLine(err))
	}
	return nil
}

func verifyTableBlocks(f vfs.File) error {
	r, err := openTable(f)
	if err != nil {
		return err
	}
	return cmp.Or(r.ValidateBlockChecksums(), r.Close())
}

func verifyBlobBlocks(f vfs.File) error {
	defer f.Close()
	ctx := context.Background()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return err
	}
	r, err := blob.NewFileReader(ctx, readable, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	index, err := r.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err != nil {
		return err
	}
	defer index.Release()
	// The index has a header of 4 bytes, and the boundaries of the blocks in its second column.
	var columns colblk.BlockDecoder
	columns.Init(index.BlockData(), 4)
	bounds := colblk.DecodeColumn(&columns, 1, columns.Rows()+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	for i := range columns.Rows() {
		values, err := r.ReadValueBlock(ctx, block.NoReadEnv, nil, block.Handle{Offset: bounds.At(i), Length: bounds.At(i+1) - bounds.At(i) - block.TrailerLen})
		if err != nil {
			return err
		}
		values.Release()
	}
	return nil
}

// openTable opens a table without Pebble's caches. It closes f on an error.
func openTable(f vfs.File) (*sstable.Reader, error) {
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, cmp.Or(err, f.Close())
	}
	r, err := sstable.NewReader(context.Background(), readable, pebble.DefaultOptions().MakeReaderOptions())
	if err != nil {
		return nil, cmp.Or(err, f.Close())
	}
	return r, nil
}

func openTableIn(fs vfs.FS, name string) (*sstable.Reader, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	return openTable(f)
}

// TableOpens reports whether the footer and the properties of a table can be read.
func TableOpens(fs vfs.FS, name string) bool {
	r, err := openTableIn(fs, name)
	return err == nil && r.Close() == nil
}

// KeysAroundDamage returns the last readable key before the damaged data blocks of a table, and the first one after them, within [lo, hi). Either
// is nil if there is none. damaged is false if all these blocks are intact, or if the table does not open.
func KeysAroundDamage(fs vfs.FS, name string, lo, hi []byte) (before, after []byte, damaged bool) {
	r, err := openTableIn(fs, name)
	if err != nil {
		return nil, nil, false
	}
	defer r.Close()
	it, err := r.NewIter(sstable.NoTransforms, lo, hi, sstable.DebugHandlesBlobContext)
	if err != nil {
		return nil, nil, false
	}
	for kv := it.SeekGE(lo, 0); kv != nil; kv = it.Next() {
		before = append(before[:0], kv.K.UserKey...)
	}
	if cmp.Or(it.Error(), it.Close()) == nil {
		return nil, nil, false
	}
	if it, err = r.NewIter(sstable.NoTransforms, lo, hi, sstable.DebugHandlesBlobContext); err == nil {
		for kv := it.SeekLT(hi, 0); kv != nil; kv = it.Prev() {
			after = append(after[:0], kv.K.UserKey...)
		}
		if cmp.Or(it.Error(), it.Close()) == nil { // the first error was transient
			return nil, nil, false
		}
	}
	return before, after, true
}

// WriteEmptyTable replaces a table by one without keys. Pebble accepts it if Options.DisableConsistencyCheck is set.
func WriteEmptyTable(fs vfs.FS, name string) error {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	options := pebble.DefaultOptions().MakeWriterOptions(0, Format.MaxTableFormat())
	return sstable.NewWriter(objstorageprovider.NewFileWritable(f), options).Close()
}
