package partition

import (
	"bytes"
	"cmp"
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/sealing"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// A backup has each column file before the sealed batches that need it. Its log files may come from several backups, so a column file can be
// followed by another one for the same offsets, or reach beyond the end of the log. The batches of such a file are restored.

// filePart takes a part of a column file.
func (b *Rebuild) filePart(part *internalv1.ColumnFilePart) error {
	f, err := b.parts.Add(part)
	if f == nil || b.next > b.end || b.cat.Dropped(f.Stream) || f.End <= b.nextOffset(f.Stream) {
		return err
	}
	if err := b.discardEarlyFile(f.Stream, f); err != nil {
		return err
	}
	logformat.Put(b.batch, &logformat.Write{Mutations: []logformat.Mutation{f.Put(b.p)}})
	b.fileEnds[f.Stream] = f.End
	return b.flush(rebuildBatchBytes)
}

// nextOffset returns the offset of a stream's next batch that will be stored.
func (b *Rebuild) nextOffset(s ids.StreamID) ids.Offset { return max(b.ends[s], b.starts[s]) }

// discardEarlyFile restores the batches of a stream's file that ends beyond its log, and deletes the file. It leaves one that equals keep.
func (b *Rebuild) discardEarlyFile(s ids.StreamID, keep *logformat.ShippedFile) error {
	end := b.fileEnds[s]
	if end <= b.nextOffset(s) {
		return nil
	}
	if err := b.flush(0); err != nil {
		return err
	}
	f, err := logformat.ReadShippedFile(b.store, b.p, s, end-1, func([]byte) error { return nil }) // each rebuilt batch is verified
	if f == nil || keep != nil && bytes.Equal(f.Content, keep.Content) {
		return err
	}
	from, err := logformat.LastColumnFile(b.store, b.p, s, end-1)
	if err != nil {
		return err
	}
	it, err := b.store.Iter(storage.LogKey(b.p, s, from), storage.LogKey(b.p, s, end))
	if err != nil {
		return err
	}
	defer it.Close()
	at, records := logformat.Locator{Partition: b.p, Stream: s}, Unsealer{File: f.Content}
	for ok := it.First(); ok; ok = it.Next() {
		head, payload, err := at.Decode(it)
		if err == nil && head.Form == logformat.Sealed {
			if payload, err = records.Unseal(&head, payload); err == nil {
				b.batch.SetParts(storage.LogKey(b.p, s, head.Base), head.Bytes(0), payload)
			}
		}
		if err := cmp.Or(err, b.flush(rebuildBatchBytes)); err != nil {
			return err
		}
	}
	b.batch.Delete(storage.ColumnFileKey(b.p, s, end))
	delete(b.fileEnds, s)
	return it.Error()
}

// trimStoredFiles deletes the column files of the batches that trimStored deletes, and notes where the others end.
func (b *Rebuild) trimStoredFiles(it *storage.Iter) {
	lo, hi := storage.ColumnFileRange(b.p)
	for ok := it.SeekGE(lo); ok && bytes.Compare(it.Key(), hi) < 0; {
		s, first, _ := storage.ParseColumnFileKey(it.Key())
		next, keepFrom := storage.ColumnFileKey(b.p, s+1, 0), storage.ColumnFileKey(b.p, s, b.starts[s]+1)
		if b.cat.Dropped(s) {
			keepFrom = next
		} else if it.SeekLT(next) {
			_, b.fileEnds[s], _ = storage.ParseColumnFileKey(it.Key())
		}
		if from := storage.ColumnFileKey(b.p, s, first); bytes.Compare(from, keepFrom) < 0 {
			b.batch.DeleteRange(from, keepFrom)
		}
		ok = it.SeekGE(next)
	}
}

// Unsealer rebuilds the sealed batches of one column file, in ascending order.
type Unsealer struct {
	File    []byte
	rebuilt *sealing.Rebuilt
}

// Unseal returns the payload of a sealed batch, in the form that it sets in the header. Errors: Corrupted.
func (u *Unsealer) Unseal(head *logformat.Header, stub []byte) (_ []byte, err error) {
	checksum := logformat.StubChecksum(stub)
	if u.rebuilt.Payload(head.Base, checksum) == nil {
		if u.rebuilt, err = sealing.Rebuild(bytes.NewReader(u.File), int64(len(u.File)), head.Base, math.MaxInt64, replayBytes); err != nil {
			return nil, err
		}
	}
	raw := u.rebuilt.Payload(head.Base, checksum)
	if raw == nil {
		return nil, fault.New(fault.Corrupted, "partition %d: no column file has the batch at offset %d of stream %d", head.Partition, head.Base, head.Stream)
	}
	return head.Unseal(stub, raw)
}
