package timeseries

import (
	"cmp"
	"context"
	"io"

	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/series"
)

// archiveGap is series.File.Gap in the archive, where a request takes as long as transferring that much.
const archiveGap = 512 << 10

// walk visits the parts of one log that may have a query's samples.
type walk struct {
	*Service
	logID
	def   *streamv1.Stream
	query series.Query
	visit func(series.Source, series.Query) error // it must not block: the head is locked meanwhile
	after func() error                            // follows each visit, and may block

	index *logIndex // nil if the log has no files
	files *partition.ColumnFiles
	log   partition.Location
}

// run reads all records that the partition has acknowledged. Errors: NotPrimary; those of reading the log.
func (w *walk) run(ctx context.Context) error {
	w.index, w.files = w.Service.index(w.logID)
	end, err := w.Logs.End(w.p, w.stream)
	if err == nil && !end.Established {
		err = fault.New(fault.NotPrimary, "partition %d has moved, or its new primary is not ready; retry", w.p)
	}
	if w.log = (partition.Location{First: end.Start, Local: end.Local, End: end.End}); err == nil && end.Start > 0 {
		everything := pruning.Unbounded()
		w.log, err = w.Logs.Reader().Locate(w.p, w.stream, everything.OfHeaders())
	}
	if err == nil && w.index != nil {
		defer w.files.Close()
		_, err = w.index.advance(ctx, w.def, w.log.End, func(*series.Head) bool { return true })
	}
	for w.query.From = w.log.First; err == nil && w.query.From < w.log.End; {
		if w.query.From, err = w.next(ctx); err == nil {
			err = cmp.Or(w.after(), ctx.Err())
		}
	}
	return err
}

// next visits or skips the part that begins at w.query.From, and returns its end.
func (w *walk) next(ctx context.Context) (ids.Offset, error) {
	from := w.query.From
	if w.index == nil {
		return w.scan(ctx, w.log.End)
	}
	if from < w.log.Start { // the head and the files have all records of the batch in which the log starts
		return w.scan(ctx, w.log.Start)
	}
	if to := w.index.skip(from, w.query.MinTime, w.query.MaxTime); to > from {
		return to, nil
	}
	to, visited, err := w.visitHead()
	if err == nil && !visited {
		to, visited, err = w.visitFile(ctx, to)
	}
	if err != nil || visited {
		return to, err
	}
	return w.scan(ctx, to)
}

// visitHead returns the head's end if it has visited it, and otherwise an offset below which the head has nothing.
func (w *walk) visitHead() (to ids.Offset, visited bool, err error) {
	w.index.lock.RLock()
	defer w.index.lock.RUnlock()
	switch h := w.index.head; {
	case h == nil || h.End <= w.query.From:
		return w.log.End, false, nil
	case h.From > w.query.From:
		return min(h.From, w.log.End), false, nil
	default:
		return h.End, true, w.visit(h, w.query)
	}
}

// visitFile is like visitHead for the next file below an offset.
func (w *walk) visitFile(ctx context.Context, limit ids.Offset) (to ids.Offset, visited bool, err error) {
	end, err := w.files.Find(ctx, w.query.From, limit, func(file io.ReaderAt, size int64) error {
		f, err := series.Open(file, size, w.cache)
		if f == nil {
			return err
		}
		if w.index.remember(f.Span, w.log.First); f.From > w.query.From {
			limit = min(limit, f.From)
			return nil
		}
		if visited = true; w.query.From < w.log.Local {
			f.Gap = archiveGap
		}
		defer func() { w.bytesRead.Add(f.BytesRead) }()
		return w.visit(f, w.query)
	})
	if end != 0 && fault.KindOf(err) == fault.Corrupted && !tiering.IsArchiveError(err) {
		// After a repair the query starts over, because it has a part of the file.
		err = cmp.Or[error](w.files.Repair(ctx, end, err), fault.Wrap(fault.Unavailable, err, "partition %d", w.p))
	}
	if visited {
		return end, true, err
	}
	return min(cmp.Or(end, limit), limit), false, err
}

// scan visits the first batches below an offset through a temporary head, and returns their end.
func (w *walk) scan(ctx context.Context, to ids.Offset) (ids.Offset, error) {
	r, err := newBatchReader(w.def)
	if err != nil {
		return 0, err
	}
	if err := w.scans.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	defer w.scans.Release(1)
	r.start = w.log.Start
	h := series.NewHead(w.query.From)
	err = w.fill(ctx, w.logID, r, h, to, func(b *logformat.Batch) bool {
		w.bytesRead.Add(int64(len(b.Payload)))
		return int64(h.Bytes()) < w.MemoryBytes/scanShare && !h.Full()
	})
	if err != nil {
		return 0, err
	}
	if w.index != nil {
		w.index.remember(h.Span, w.log.First)
	}
	return h.End, w.visit(h, w.query)
}
