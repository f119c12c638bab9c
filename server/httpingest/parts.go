package httpingest

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/autoschema"
)

// One byte of a histogram can become a row with all labels of its series. The rows of a metrics request are therefore built and stored in parts.
const (
	// partRows bounds the rows that are in memory at once.
	partRows = 50_000
	// maxMetricRows bounds the rows of a request, and maxGrowth their size as a multiple of the largest request. An OpenTelemetry collector's
	// default batch has 8,192 data points, and an SDK's default histogram has up to 160 buckets for each sign.
	maxMetricRows = 3_000_000
	maxGrowth     = 64
)

// parts divides the rows of a writer.
type parts struct {
	flush           func() error // consumes the writer's rows
	bytes, maxBytes int64        // of the values in the current part
}

// endRow ends a row, and flushes the part if it is full.
func (w *writer) endRow(at int) error {
	for i := range w.Cells {
		w.parts.bytes += int64(len(w.Cells[i].JSON))
	}
	if err := w.Row("", at); err != nil {
		return err
	}
	return w.flushIfFull()
}

// pending returns the number of records in the current part.
func (w *writer) pending() int { return len(w.Rows) + w.direct.Len() }

func (w *writer) flushIfFull() error {
	if w.pending() < partRows && w.parts.bytes < w.parts.maxBytes {
		return nil
	}
	err := w.parts.flush()
	w.beginPart(w.Rejected)
	return err
}

func (w *writer) beginPart(rejected []autoschema.Rejection) {
	w.Writer, w.parts.bytes = autoschema.Writer{Rejected: rejected}, 0
	w.direct.Truncate(0)
}

// storeInParts stores the rows that convert adds to w. If they exceed one part, the first call of convert only checks the request, so that nothing
// of a malformed or oversized one is stored.
func (s *Server) storeInParts(ctx context.Context, opts options, sig *signal, w *writer, convert func() error) (out outcome, err error) {
	stream := cmp.Or(opts.stream, sig.stream)
	w.direct = s.beginDirect(ctx, stream, sig.shape)
	defer w.direct.release()
	rows, bytes, unparsed := 0, int64(0), slices.Clip(w.Rejected)
	w.parts = parts{maxBytes: s.cfg.MaxBytes / 2, flush: func() error {
		if rows, bytes = rows+w.pending(), bytes+w.parts.bytes; rows > maxMetricRows || bytes > maxGrowth*s.cfg.MaxBytes {
			return fault.New(fault.TooLarge, "the request's samples and buckets exceed %d records or %d MiB; send smaller requests", maxMetricRows, maxGrowth*s.cfg.MaxBytes>>20)
		}
		return nil
	}}
	store := func() (err error) {
		if err := s.storeDirect(ctx, stream, &w.direct); err != nil {
			return err
		}
		out, err = s.store(ctx, opts, stream, sig.shape, w.Rows, w.Rejected)
		out.rejected = slices.CompactFunc(out.rejected, sameItem)
		w.Rejected = out.rejected[:min(len(out.rejected), autoschema.MaxRows)]
		return err
	}
	if err = convert(); err == nil && rows > 0 {
		w.beginPart(unparsed)
		w.parts.flush = store
		err = convert()
	}
	if err == nil {
		err = store()
	}
	return out, err
}
