package partition

import (
	"bytes"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/sealing"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Replica copies and backups carry sealed batches as stubs, and each column file before the first stub that needs it. The receiver finds a
// stub's records in the first file that ends above it, so a file is sent only if the previous one of its stream ends at or below that stub.

// exporter reads the entries of one partition for one receiver.
type exporter struct {
	store   *storage.Store
	rebuilt *rebuiltCache
	hd      *hosted
	// sent has each stream's last file. If it is nil, the receiver gets sealed batches rebuilt.
	sent map[ids.StreamID]sentFile
}

type sentFile struct {
	end      ids.Offset
	checksum uint32
	// current reports that the snapshot checkedIn still has the file. The sealer may have replaced it since it was sent.
	current   bool
	checkedIn *storage.Snapshot
}

// entry returns the batch of an index entry, and the file that must precede it, if any. It may update the header.
func (x *exporter) entry(snapshot *storage.Snapshot, head *logformat.Header) (e *internalv1.LogEntry, file *logformat.ShippedFile, err error) {
	payload, err := logformat.ReadPayload(snapshot, head)
	if payload == nil && err == nil && x.hd.stores(head) { // the receiver of a removed batch would also remove all earlier ones
		err = logformat.DamageAt(head.Stream, head.Base, logformat.ErrMissing)
	}
	if payload != nil && head.Form == logformat.Sealed {
		var asStub bool
		if asStub, file, err = x.fileOf(snapshot, head); !asStub && err == nil {
			payload, err = x.rebuilt.unseal(snapshot, head, payload)
		}
	}
	if err != nil {
		payload = nil
	}
	return &internalv1.LogEntry{Header: head.Bytes(0), Payload: payload, Gone: payload == nil}, file, err
}

// fileOf reports whether the receiver can take a sealed batch as a stub, and returns its file unless the receiver has that already.
func (x *exporter) fileOf(snapshot *storage.Snapshot, head *logformat.Header) (asStub bool, send *logformat.ShippedFile, err error) {
	last := x.sent[head.Stream]
	if x.sent == nil || head.Base < last.end && last.checkedIn == snapshot {
		return last.current, nil, nil
	}
	if _, closer, err := snapshot.Get(logformat.EarlyFileKey(head.Partition, head.Stream)); err == nil {
		return false, nil, closer.Close()
	}
	f, err := logformat.ReadShippedFile(snapshot, head.Partition, head.Stream, head.Base, verifyFile)
	switch {
	case err != nil:
		return false, nil, err
	case head.Base < last.end:
		last.current, last.checkedIn = f != nil && f.End == last.end && f.Checksum == last.checksum, snapshot
		x.sent[head.Stream] = last
		return last.current, nil, nil
	case f == nil:
		return false, nil, nil
	}
	x.sent[head.Stream] = sentFile{f.End, f.Checksum, true, snapshot}
	return true, f, nil
}

func verifyFile(content []byte) error {
	return sealing.Verify(bytes.NewReader(content), int64(len(content)))
}

// copyChunk is consecutive entries for a learner.
type copyChunk struct {
	file    *logformat.ShippedFile // must precede the entries; may be nil
	entries []*internalv1.LogEntry
	last    logformat.LSN
	pos     uint64 // the partition's payload bytes through the last entry
}

// chunk reads the entries from one LSN through another, up to about budget bytes. It stops before a damaged batch, and fails only if that is
// the first. Only its first entry may need a new file, because the receiver completes one file of a stream before it accepts the next.
func (x *exporter) chunk(from, through logformat.LSN, budget int) (c copyChunk, err error) {
	p, snapshot := x.hd.ID(), x.store.Snapshot()
	defer snapshot.Close()
	it, err := snapshot.Iter(logformat.IndexKey(p, from), logformat.IndexKey(p, through+1))
	if err != nil {
		return c, err
	}
	defer it.Close()
	size := 0
	for ok := it.First(); ok && size < budget; ok = it.Next() {
		head, _, err := logformat.DecodeIndex(it.Value())
		if err != nil {
			return copyChunk{}, err
		}
		before := x.sent[head.Stream]
		e, file, err := x.entry(snapshot, &head)
		switch {
		case file != nil && size > 0:
			x.sent[head.Stream] = before
			return c, nil
		case err == nil, fault.KindOf(err) == fault.Corrupted && !x.hd.stores(&head):
		case size > 0:
			return c, nil
		default:
			return c, err
		}
		if file != nil {
			c.file = file
		}
		e.Skipped, from = uint64(head.LSN-from), head.LSN+1
		c.entries, c.last, c.pos = append(c.entries, e), head.LSN, head.TotalBytes+uint64(head.PayloadLen)
		size += len(e.Payload) + logformat.HeaderLen
	}
	return c, it.Error()
}
