package tiering

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

const (
	// transferTimeout bounds the upload or verification of one segment.
	transferTimeout = 2 * time.Minute
	// maxSegmentMarkers bounds the transactions of a segment, and with them the size of its entry.
	maxSegmentMarkers = 4096
)

// upload copies the oldest batches of a log that are in no segment to the archive, and names the new segment in the segment log.
func (t *Tier) upload(ctx context.Context, l *replicaLog) error {
	w, err := t.buildSegment(l)
	if err != nil || len(w.Blocks) == 0 {
		return cmp.Or[error](err, replica.ErrUploadObsolete)
	}
	d, err := w.Finish()
	if err != nil {
		return err
	}
	name := logformat.SegmentName{Cluster: l.Catalog.Cluster, Partition: l.Partition, Stream: l.Stream, Base: ids.Offset(d.Blocks[0].Base), End: w.End, Term: l.Term, Nonce: logformat.NewNonce()}
	d.Name = name.String()
	if err := t.host.DescribeSegment(ctx, l.hd, &l.LogState, name.End, d); err != nil {
		return err
	}
	// The collector must not take the object for an orphan before its entry is in the log.
	t.uploading.Store(d.Name, true)
	defer t.uploading.Delete(d.Name)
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
func (t *Tier) buildSegment(l *replicaLog) (*logformat.SegmentWriter, error) {
	limit := t.cfg.SegmentBytes
	w := logformat.NewSegmentWriter(int(min(l.CommittedBytes-l.LocalBytes, uint64(limit))) + 2*logformat.BlockBytes)
	from, markers := max(l.Local, l.Archived), 0
	err := t.storedBatches(l, from, l.Stable, func(head *logformat.Header, stored []byte) (bool, error) {
		if head.Tick > l.Closed || w.Bytes > 0 && head.End()-from > math.MaxUint32 {
			return false, nil
		}
		if head.Flags.Has(logformat.FlagControl) {
			markers++
		}
		// New batches must leave as fast as they arrive, so only the history from before the archive existed is throttled.
		if head.TimeMicros < l.Catalog.Archive.SinceUs {
			if err := t.host.Throttle(t.stopCtx, len(stored)); err != nil {
				return false, err
			}
		}
		err := w.Add(head, stored)
		return w.Bytes < limit && markers < maxSegmentMarkers, err
	})
	return w, err
}

// storedBatches calls fn for the local batches that hold the offsets [from, to), with their bytes as stored, until it returns false.
func (t *Tier) storedBatches(l *replicaLog, from, to ids.Offset, fn func(head *logformat.Header, stored []byte) (more bool, err error)) (err error) {
	s := &logformat.Cursor{Partition: l.Partition, Stream: l.Stream, Next: from}
	it, err := t.store.Iter(storage.LogRange(l.Partition, l.Stream))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	var stored []byte
	for ok := s.Seek(it); s.Next < to; ok = it.Next() {
		var head logformat.Header
		var payload []byte
		if err = it.Error(); ok {
			head, payload, err = s.Decode(it)
		}
		if err == nil && (!ok || head.Base > s.Next || head.End() <= s.Next) {
			err = fault.New(fault.Corrupted, "partition %d, stream %d: the batch at offset %d is missing", l.Partition, l.Stream, s.Next)
		}
		if err != nil {
			if now, nerr := t.logOf(l.Partition, l.Stream); nerr != nil || now.Term != l.Term || now.Local > s.Next || now.Committed < to {
				return replica.ErrUploadObsolete
			}
			return l.hd.FailIfCorrupt(err)
		}
		stored = append(append(stored[:0], make([]byte, logformat.HeaderLen)...), payload...)
		head.Encode(stored)
		if more, err := fn(&head, stored); err != nil || !more {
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
		return l.hd.FailIfCorrupt(err)
	}
	err = replica.ErrUploadObsolete
	l.hd.Update(func(r *replica.Replica) {
		if r.Term() == l.Term && !t.host.EvictionPaused() && at.Base <= g.End && r.Evict(l.Stream, at) {
			r.TrimIndex()
			err = nil
		}
	})
	return err
}

// evictionEnd returns the first offset that stays local when a segment is evicted; see Replica.Evict.
func (l *replicaLog) evictionEnd(g *logformat.Segment) ids.Offset {
	if g.End >= l.Committed {
		return g.Newest().Base
	}
	return g.End
}
