package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// fileWriter collects the records of one kind and partition, and stores them in files of about FileBytes.
type fileWriter struct {
	archive *inventory
	name    fileName // of the file that is being made; without its hash
	files   []*internalv1.BackupFile
	wrote   int64 // bytes that were stored

	z   *zstd.Encoder
	buf *bytes.Buffer
	raw int
}

// buffers are those of writers that have ended: each may have a file's size.
var buffers = sync.Pool{New: func() any { return &bytes.Buffer{} }}

// largeFile is from where on a writer's buffer gets room for a whole file at once, in bytes: growing piece by piece it would take twice as much, and leave as much again.
const largeFile = 4 << 20

func newFileWriter(archive *inventory, name fileName) (*fileWriter, error) {
	w := &fileWriter{archive: archive, name: name, buf: buffers.Get().(*bytes.Buffer)}
	w.buf.Reset()
	var err error
	// Text that a client sent in Base64 or hex has no repetitions, and still a quarter or half too many bits.
	w.z, err = zstd.NewWriter(w.buf, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithAllLitEntropyCompression(true))
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "zstd")
	}
	return w, nil
}

// close gives the writer's memory back.
func (w *fileWriter) close() {
	w.z.Close()
	buffers.Put(w.buf)
	w.buf = nil
}

// add adds whole records, each with its length. Of a log it is told the last one's place. With continues, the file does not end here.
func (w *fileWriter) add(ctx context.Context, records []byte, last uint64, term *internalv1.LogTerm, continues bool) error {
	if w.buf.Len() > largeFile && w.buf.Cap() < FileBytes {
		w.buf.Grow(FileBytes + largeFile - w.buf.Len())
	}
	if _, err := w.z.Write(records); err != nil {
		return fault.Wrap(fault.Internal, err, "zstd")
	}
	w.raw += len(records)
	if w.name.kind == kindLog {
		w.name.last, w.name.epoch, w.name.boot = last, term.GetEpoch(), term.GetBoot()
	}
	if !continues && (w.raw >= FileBytes || w.buf.Len() >= FileBytes) {
		return w.flush(ctx)
	}
	return nil
}

// flush stores what was added, unless the archive has an intact copy.
func (w *fileWriter) flush(ctx context.Context) error {
	if w.raw == 0 {
		return nil
	}
	if err := w.z.Close(); err != nil {
		return fault.Wrap(fault.Internal, err, "zstd")
	}
	w.name.sum = sha256.Sum256(w.buf.Bytes())
	size := int64(w.buf.Len())
	wrote, err := w.archive.put(ctx, &w.name, w.buf.Bytes())
	if err != nil {
		return err
	}
	if wrote {
		w.wrote += size
	}
	w.files = append(w.files, w.name.file(size))
	w.name.first = w.name.last + 1
	w.raw = 0
	w.buf.Reset()
	w.z.Reset(w.buf)
	return nil
}

// Neighbours are made one file when there are mergeFrom that are all smaller than one of these sizes, in bytes. So however small the increments are, a log has
// few files, and none is written anew more often than there are sizes, but while it is tiny.
const mergeFrom = 16

var mergeSizes = [...]int64{256 << 10, 4 << 20, FileBytes / 2}

// merge makes fewer files of a log's, in order, where many small ones stand together.
func merge(ctx context.Context, archive *inventory, files []*internalv1.BackupFile) (merged []*internalv1.BackupFile, wrote int64, err error) {
	for _, small := range mergeSizes {
		var out []*internalv1.BackupFile
		for i := 0; i < len(files); {
			n, size := 0, int64(0)
			for i+n < len(files) && files[i+n].Size < small && size+files[i+n].Size <= FileBytes {
				size += files[i+n].Size
				n++
			}
			if n < mergeFrom {
				out = append(out, files[i:i+max(n, 1)]...)
				i += max(n, 1)
				continue
			}
			f, err := mergeFiles(ctx, archive, files[i:i+n])
			if err != nil {
				return nil, wrote, err
			}
			out, wrote = append(out, f), wrote+f.Size
			i += n
		}
		files = out
	}
	return files, wrote, nil
}

func mergeFiles(ctx context.Context, archive *inventory, files []*internalv1.BackupFile) (*internalv1.BackupFile, error) {
	first, last := files[0], files[len(files)-1]
	name, ok := parseName(last.Name)
	if !ok {
		return nil, fault.New(fault.Internal, "invalid log file name %q", last.Name)
	}
	w, err := newFileWriter(archive, name)
	if err != nil {
		return nil, err
	}
	defer w.close()
	w.name.first = first.First
	for _, f := range files {
		content, err := ReadFile(ctx, archive.store, f)
		if err != nil && fault.KindOf(err) == fault.Corrupted { // the next attempt replaces the file
			return nil, cmp.Or[error](archive.reject(ctx, f.Name), fault.Wrap(fault.Conflict, errFilesChanged, "%v", err))
		}
		if err != nil {
			return nil, err
		}
		if err := w.copy(content); err != nil {
			return nil, fault.Wrap(fault.KindOf(err), err, "%s", archive.store.URL(f.Name))
		}
	}
	if err := w.flush(ctx); err != nil {
		return nil, err
	}
	return w.files[0], nil
}

// copy adds the records of a file, in one piece.
func (w *fileWriter) copy(content []byte) error {
	z, err := zstd.NewReader(bytes.NewReader(content), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxFile))
	if err != nil {
		return fault.Wrap(fault.Internal, err, "zstd")
	}
	defer z.Close()
	n, err := z.WriteTo(w.z)
	w.raw += int(n)
	if err != nil {
		return fault.Wrap(fault.Corrupted, err, "it is damaged")
	}
	return nil
}

// errFilesChanged restarts a backup that relied on a file which is now missing or damaged.
var errFilesChanged = errors.New("the backup depends on this file")
