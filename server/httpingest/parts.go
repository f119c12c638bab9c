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
	if err := w.Row("", at); err != nil || len(w.Rows) < partRows && w.parts.bytes < w.parts.maxBytes {
		return err
	}
	err := w.parts.flush()
	w.Writer, w.parts.bytes = autoschema.Writer{Rejected: w.Rejected}, 0
	return err
}

// storeInParts stores the rows that convert adds to w. If they exceed one part, the first call of convert only checks the request, so that nothing
// of a malformed or oversized one is stored.
func (s *Server) storeInParts(ctx context.Context, opts options, sig *signal, w *writer, convert func() error) (out outcome, err error) {
	rows, bytes, unparsed := 0, int64(0), slices.Clip(w.Rejected)
	w.parts = parts{maxBytes: s.cfg.MaxBytes / 2, flush: func() error {
		if rows, bytes = rows+len(w.Rows), bytes+w.parts.bytes; rows > maxMetricRows || bytes > maxGrowth*s.cfg.MaxBytes {
			return fault.New(fault.TooLarge, "the request's samples and buckets exceed %d records or %d MiB; send smaller requests", maxMetricRows, maxGrowth*s.cfg.MaxBytes>>20)
		}
		return nil
	}}
	store := func() (err error) {
		out, err = s.store(ctx, opts, cmp.Or(opts.stream, sig.stream), sig.shape, w.Rows, w.Rejected)
		out.rejected = slices.CompactFunc(out.rejected, sameItem)
		w.Rejected = out.rejected[:min(len(out.rejected), autoschema.MaxRows)]
		return err
	}
	if err = convert(); err == nil && rows > 0 {
		w.Writer, w.parts.bytes, w.parts.flush = autoschema.Writer{Rejected: unparsed}, 0, store
		err = convert()
	}
	if err == nil {
		err = store()
	}
	return out, err
}
