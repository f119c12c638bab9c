package tiering

import (
	"cmp"
	"context"
	"io"
	"math"
	"time"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/sealing"
	"github.com/millrace/millrace/storage"
)

const (
	// transferTimeout bounds the upload or verification of one segment.
	transferTimeout = 2 * time.Minute
	// maxSegmentMarkers bounds the transactions of a segment, and with them the size of its entry.
	maxSegmentMarkers = 4096
)

// upload copies the oldest batches of a log that are in no segment and below an offset to the archive, and names the new segment in the
// segment log.
func (t *Tier) upload(ctx context.Context, l *replicaLog, to ids.Offset) error {
	w, err := t.buildSegment(l, to)
	if err != nil || len(w.Blocks) == 0 {
		return cmp.Or[error](err, replica.ErrUploadObsolete)
	}
	d, err := w.Finish()
	if err != nil {
		return err
	}
	name := logformat.SegmentName{Cluster: l.Catalog.Cluster, Partition: l.Partition, Stream: l.Stream, Base: ids.Offset(d.Blocks[0].Base), End: w.End, Term: l.Term, Nonce: logformat.NewNonce()}
	d.Name, d.ErasedIndex = name.String(), l.Version.Erasures
	if err := t.host.DescribeSegment(ctx, l.hd, &l.LogState, name.End, d); err != nil {
		return err
	}
	// The collector must not take the object for an orphan before its entry is in the log.
	t.uploading.Store(d.Name, true)
	defer t.uploading.Delete(d.Name)
	t.outgoing.Add(int64(cap(w.Object)))
	defer t.outgoing.Add(-int64(cap(w.Object)))
	if err := t.putSegment(ctx, d.Name, w.Object); err != nil {
		return err
	}
	if err := t.host.AppendSegment(ctx, l.hd, &l.LogState, d); err != nil { // a problem of replication, which must not be reported as one of the archive
		t.log.Debug("an uploaded segment was not named", "segment", d.Name, "error", err)
		return replica.ErrUploadObsolete
	}
	return nil
}

// buildSegment reads the batches of the next segment. They are from closed ticks and below the last stable offset, so nothing about them can change.
func (t *Tier) buildSegment(l *replicaLog, to ids.Offset) (*logformat.SegmentWriter, error) {
	limit := t.cfg.SegmentBytes
	w := logformat.NewSegmentWriter(int(min(l.CommittedBytes-l.LocalBytes, uint64(limit))) + 2*logformat.BlockBytes)
	from, markers := max(l.Local, l.Archived), 0
	snapshot := t.store.Snapshot()
	defer snapshot.Close()
	err := t.storedBatches(snapshot, l, from, min(to, l.Stable), func(head *logformat.Header, payload []byte) (bool, error) {
		if head.Tick > l.Closed || w.Bytes > 0 && head.End()-from > math.MaxUint32 {
			return false, nil
		}
		if head.Flags.Has(logformat.FlagControl) {
			markers++
		}
		// New batches must leave as fast as they arrive, so only the history from before the archive existed is throttled.
		if head.TimeMicros < l.Catalog.Archive.SinceUs {
			if err := t.host.Throttle(t.stopCtx, logformat.HeaderLen+int(head.PayloadLen)); err != nil {
				return false, err
			}
		}
		err := addBatch(snapshot, l, w, head, payload)
		return (w.Bytes < limit || w.End < w.File.End) && markers < maxSegmentMarkers, err
	})
	return w, err
}

// addBatch adds a batch to a segment, and before it the column file that it needs.
func addBatch(snapshot *storage.Snapshot, l *replicaLog, w *logformat.SegmentWriter, head *logformat.Header, payload []byte) (err error) {
	if head.Form != logformat.Sealed || head.Base < w.File.End {
		return w.Add(head, payload)
	}
	var f logformat.SegmentFile
	f.End, err = logformat.NextColumnFile(snapshot, l.Partition, l.Stream, head.Base, func(file io.ReaderAt, size int64) (err error) {
		f.Content = make([]byte, size)
		if _, err = file.ReadAt(f.Content, 0); err == nil {
			f.RebuiltBytes, err = sealing.Check(f.Content)
		}
		r, unreadable := columnscan.RangeOf(file, size)
		f.From = r.From
		return cmp.Or(err, unreadable)
	})
	if f.End == 0 && err == nil {
		err = logformat.MissingColumnFile(head)
	}
	if err != nil {
		return l.hd.ReportDamage(err)
	}
	return cmp.Or(w.BeginFile(f), w.Add(head, payload))
}

// storedBatches calls fn for the local batches that hold the offsets [from, to), with their payloads as stored, until it returns false.
func (t *Tier) storedBatches(r storage.Reader, l *replicaLog, from, to ids.Offset, fn func(head *logformat.Header, payload []byte) (more bool, err error)) (err error) {
	s := &logformat.Locator{Partition: l.Partition, Stream: l.Stream, Next: from}
	it, err := r.Iter(storage.LogRange(l.Partition, l.Stream))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := s.Seek(it); s.Next < to; ok = it.Next() {
		var head logformat.Header
		var payload []byte
		if err = it.Error(); ok {
			head, payload, err = s.Decode(it)
		}
		if err == nil && (!ok || head.Base > s.Next || head.End() <= s.Next) {
			err = logformat.DamageAt(l.Stream, s.Next, logformat.ErrMissing)
		}
		if err != nil {
			if now, nerr := t.logOf(l.Partition, l.Stream); nerr != nil || now.Term != l.Term || now.Local > s.Next || now.Committed < to {
				return replica.ErrUploadObsolete
			}
			return l.hd.ReportDamage(err)
		}
		if more, err := fn(&head, payload); err != nil || !more {
			return err
		}
		s.Next = head.End()
	}
	return nil
}

func (t *Tier) putSegment(ctx context.Context, name string, object []byte) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := t.cfg.Store.Put(ctx, name, object); err != nil {
		return err
	}
	t.counts.segmentsUploaded.Add(1)
	t.counts.bytesUploaded.Add(int64(len(object)))
	return nil
}

// evictSegment removes a segment's batches from the disks. It verifies the archived copy first, because this is the last moment at which it can be repaired.
func (t *Tier) evictSegment(ctx context.Context, l *replicaLog, g *logformat.Segment) error {
	if l.Local == g.Newest().Base && l.Local > g.Base {
		return t.evictThrough(l, g) // an earlier eviction has verified the segment, and kept what was then the last batch
	}
	err := t.verifySegment(ctx, g)
	if fault.ReasonOf(err) == ReasonArchiveDamaged && l.Local <= ids.Offset(g.Blocks[0].Base) {
		err = t.repairSegment(ctx, l, g)
	}
	if err != nil {
		return err
	}
	return t.evictThrough(l, g)
}

// evictThrough moves the local start to the end of a segment, or to the last batch of the log.
func (t *Tier) evictThrough(l *replicaLog, g *logformat.Segment) error {
	at, err := logformat.Search(t.store, l.Partition, l.Stream, l.Local, l.Committed, func(b *logformat.Header) bool { return b.End() > l.evictionEnd(g) })
	if err != nil {
		return l.hd.ReportDamage(err)
	}
	err = replica.ErrUploadObsolete
	l.hd.Update(func(r *replica.Replica) {
		if r.Term() == l.Term && !t.host.EvictionPaused() && at.Base <= g.End && r.Retention().Evict(l.Stream, at) {
			r.Retention().TrimIndex()
			err = nil
		}
	})
	return err
}

// evictionEnd returns the first offset that stays local when a segment is evicted; see Retention.Evict.
func (l *replicaLog) evictionEnd(g *logformat.Segment) ids.Offset {
	if g.End >= l.Committed {
		return g.Newest().Base
	}
	return g.End
}
