package partition

import (
	"bytes"
	"cmp"
	"context"
	"io"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/sealing"
	"github.com/millrace/millrace/storage"
)

const (
	// verifyBytes is about how much is verified with one snapshot.
	verifyBytes = 1 << 20
	// maxFindingBytes bounds the batches of one finding, because a reader waits while they are verified.
	maxFindingBytes = 64 << 20
)

func unpaced(ctx context.Context, _ int) error { return ctx.Err() }

// verifyBatches verifies about verifyBytes of the batches from the cursor up to an offset. It stops after the first finding, and advances the
// cursor. Of the sealed batches, it rebuilds only the first of each file, which proves that the file belongs there. fileEnd is the end of
// the last such file.
func (rp *Repairer) verifyBatches(hd *hosted, at *logformat.Locator, to ids.Offset, fileEnd *ids.Offset) (f *finding, read int, err error) {
	l, _ := hd.Log(at.Stream)
	snapshot := rp.store.Snapshot().FromDisk()
	defer snapshot.Close()
	if at.Next = max(at.Next, l.Local); at.Next >= min(to, l.Next) {
		at.Next = to
		return nil, 0, nil
	}
	run := damage.Location{Kind: damage.Records, Object: at.Stream}
	var first error // the cause of the run
	err = at.Inspect(snapshot, l.Next, func(head *logformat.Header, payload []byte, cause error) (_ bool, err error) {
		read += logformat.HeaderLen + len(payload)
		switch {
		case cause != nil && hd.stores(head):
			if first == nil {
				run.From, first = head.Base, cause
			}
			run.To, read = head.End(), read+int(head.PayloadLen)
			return read < maxFindingBytes, nil
		case first != nil:
			return false, nil
		case cause == nil && head.Form == logformat.Sealed && head.Base >= *fileEnd:
			if *fileEnd, err = verifyStub(snapshot, head, payload); fault.KindOf(err) == fault.Corrupted {
				f, err = rp.foundInFile(hd, snapshot, at.Stream, head.Base, err)
			}
		}
		return f == nil && read < verifyBytes && head.End() < to, err
	})
	if first != nil {
		f = rp.found(hd, run, first)
	}
	if f != nil {
		at.Next = f.To
	}
	return f, read, err
}

// verifyStub rebuilds one sealed batch without the cache. It returns the end of the file, or 0.
func verifyStub(snapshot *storage.Snapshot, head *logformat.Header, stub []byte) (end ids.Offset, err error) {
	var r *sealing.Rebuilt
	end, err = logformat.NextColumnFile(snapshot, head.Partition, head.Stream, head.Base, func(file io.ReaderAt, size int64) (err error) {
		r, err = sealing.Rebuild(file, size, head.Base, head.End(), 1)
		return err
	})
	if err == nil && r.Payload(head.Base, logformat.StubChecksum(stub)) == nil {
		err = logformat.MissingColumnFile(head)
	}
	return end, err
}

// verifyFile verifies the first column file of a stream that ends above an offset. It returns the file's end, or 0 if there is none.
func (rp *Repairer) verifyFile(hd *hosted, stream ids.StreamID, after ids.Offset) (f *finding, end ids.Offset, read int, err error) {
	snapshot := rp.store.Snapshot().FromDisk()
	defer snapshot.Close()
	var r columnscan.Range
	end, err = logformat.NextColumnFile(snapshot, hd.ID(), stream, after, func(file io.ReaderAt, size int64) (err error) {
		read = int(size)
		r, err = columnscan.RangeOf(file, size)
		return cmp.Or(err, sealing.Verify(file, size))
	})
	if err == nil && r.End != 0 && r.End != end {
		err = fault.New(fault.Corrupted, "the column file belongs to other offsets")
	}
	if end != 0 && fault.KindOf(err) == fault.Corrupted {
		f, err = rp.foundInFile(hd, rp.store, stream, end-1, err)
	}
	return f, end, read, err
}

// foundInFile records that the column file that has an offset is damaged or missing. A damaged file cannot state its own range, so the
// finding begins where the previous file ends.
func (rp *Repairer) foundInFile(hd *hosted, r storage.Reader, stream ids.StreamID, o ids.Offset, cause error) (*finding, error) {
	from, err := logformat.LastColumnFile(r, hd.ID(), stream, o)
	if err != nil {
		return nil, err
	}
	end, err := logformat.NextColumnFile(r, hd.ID(), stream, o, nil)
	if err != nil {
		return nil, err
	}
	l, _ := hd.Log(stream)
	if end == 0 {
		if f := hd.findings.covering(stream, o); f != nil {
			return f, nil
		}
		end = max(l.Committed, o+1)
	}
	return rp.found(hd, damage.Location{Kind: damage.ColumnFile, Object: stream, From: max(from, min(l.Local, o)), To: end}, cause), nil
}

// verifyMetadata returns a finding if the replica has stopped or checkMetadata fails.
func (rp *Repairer) verifyMetadata(ctx context.Context, hd *hosted, pace damage.Pace) (*finding, error) {
	if f := hd.findings.find(func(f *finding) bool { return f.Kind == damage.Replica }); f != nil {
		return f, nil
	}
	err := rp.checkMetadata(ctx, hd, pace)
	if fault.KindOf(err) == fault.Corrupted {
		return rp.found(hd, damage.Location{Kind: damage.Replica}, err), nil
	}
	return nil, err
}

// checkMetadata decodes the index, the producers and the ended transactions of a replica, and checks that the index omits no stored offsets.
func (rp *Repairer) checkMetadata(ctx context.Context, hd *hosted, pace damage.Pace) error {
	p, previous := hd.ID(), map[ids.StreamID]logformat.Header{}
	var commit logformat.LSN // later entries may be replaced during the check
	hd.View(func(r *replica.Replica) { commit = r.Commit() })
	err := rp.eachValue(ctx, logformat.IndexKey(p, 0), logformat.IndexKey(p, commit+1), pace, func(value []byte) error {
		head, _, err := logformat.DecodeIndex(value)
		if before, ok := previous[head.Stream]; err == nil && ok && before.End() != head.Base && hd.stores(&before) {
			return fault.New(fault.Corrupted, "the index of stream %d continues at offset %d instead of %d", head.Stream, head.Base, before.End())
		}
		previous[head.Stream] = head
		return err
	})
	if lo, hi := storage.ProducerPartitionRange(p); err == nil {
		err = rp.eachValue(ctx, lo, hi, pace, new(logformat.ProducerRecord).Decode)
	}
	if lo, hi := storage.PrefixRange(storage.ReplicaKey(p, logformat.KeyEnded)); err == nil {
		err = rp.eachValue(ctx, lo, hi, pace, new(logformat.EndedTransaction).Decode)
	}
	return err
}

// eachValue calls fn for the values in a range of keys. It holds no iterator while it calls pace.
func (rp *Repairer) eachValue(ctx context.Context, lo, hi []byte, pace damage.Pace, fn func([]byte) error) error {
	for lo != nil {
		it, err := rp.store.Iter(lo, hi)
		if err != nil {
			return err
		}
		read, ok := 0, it.First()
		for ; ok && err == nil && read < verifyBytes; ok = it.Next() {
			value := it.Value()
			read, err = read+len(value), fn(value)
		}
		if lo = nil; ok {
			lo = bytes.Clone(it.Key())
		}
		if err := cmp.Or(it.Close(), err, pace(ctx, read)); err != nil {
			return err
		}
	}
	return nil
}
