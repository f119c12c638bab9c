package reading

import (
	"cmp"
	"context"
	"io"

	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/tiering"
)

// useColumnFiles makes the walk read column files where the log has them. cfg needs only the fields that describe the stage. It must be
// called before the log is located, and close afterwards.
func (w *logWalk) useColumnFiles(cfg columnscan.Config) {
	cfg.Stream, cfg.Partition, cfg.Decoder = w.def, w.p, w.plain.log.Decoder
	w.scanning = cfg
	w.openFiles()
}

// openFiles lets the walk build summaries from column files.
func (w *logWalk) openFiles() {
	if !w.plain.dead && columnscan.Applies(w.def) {
		w.files = w.host.Files().ColumnFiles(w.p, ids.StreamID(w.def.Id))
	}
}

func (w *logWalk) close() {
	if w.scanner != nil {
		w.scanner.Close()
	}
	if w.files != nil {
		w.files.Close()
	}
}

// read emits the rows of a piece, from column files where there are any, and from the batches in between.
func (w *logWalk) read(ctx context.Context, piece pruning.Piece) error {
	if piece.From < w.archivedBelow && piece.From < piece.To {
		return fault.New(fault.Conflict, "records of %q are only in the archive", w.def.Name).WithReason(ReasonArchived)
	}
	if w.files == nil || w.scanning.Stage == nil || piece.Builder != nil {
		return w.readBatches(ctx, piece)
	}
	done := piece.From
	// A batch that begins below the start of the log must be decoded, because its file has all of its records.
	for from := max(done, w.walk.First); from < piece.To; {
		f, err := w.loadFile(ctx, from, piece.To)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if from = f.to; f.from == f.to {
			continue // one read of all batches up to the next file can fetch ahead from the archive
		}
		if err := w.readBatches(ctx, pruning.Piece{From: done, To: f.from}); err != nil {
			return err
		}
		if err := w.emitFile(f); err != nil {
			return err
		}
		done = f.to
	}
	return w.readBatches(ctx, pruning.Piece{From: done, To: piece.To})
}

// loadedFile is the part of a range that the scanner has loaded. If that part is empty, it is at the offset from which to look again.
type loadedFile struct {
	from, to ids.Offset
	outcome  columnscan.Outcome
}

// loadFile loads the first file that overlaps a range. It skips a damaged file.
func (w *logWalk) loadFile(ctx context.Context, from, to ids.Offset) (f loadedFile, err error) {
	end, err := w.files.Find(ctx, from, to, func(file io.ReaderAt, size int64) error {
		if w.scanner == nil {
			w.scanner = columnscan.NewScanner(w.scanning)
		}
		r, current, err := w.scanner.Open(file, size)
		if err != nil || !current || r.From >= to || r.Lowest < w.walk.First {
			return err
		}
		if r.Omitted {
			f.from = max(from, r.From)
			f.to, err = w.scanner.LoadSeries(file, size, f.from, min(to, r.End))
			return err
		}
		f.from, f.to = max(from, r.From), min(to, r.End)
		f.outcome, err = w.scanner.Load(f.from, f.to)
		return err
	})
	switch {
	case fault.ReasonOf(err) == tiering.ReasonArchiveDamaged:
	case end != 0 && fault.KindOf(err) == fault.Corrupted:
		_ = w.files.Repair(ctx, end, err) // the batches are read instead, and only those that stay damaged fail
	case err != nil || f.from < f.to:
		return f, err
	case end == 0:
		end = to
	}
	return loadedFile{from: min(end, to), to: min(end, to)}, nil
}

func (w *logWalk) emitFile(f loadedFile) error {
	if w.counts.ColumnFiles == nil {
		w.counts.ColumnFiles = make([]uint64, columnscan.Outcomes)
	}
	w.counts.ColumnFiles[f.outcome]++
	w.counts.BytesRead += uint64(w.scanner.BytesRead())
	if f.outcome == columnscan.Read {
		w.countRead(f.from, f.to, w.scanner.Records())
	}
	if err := w.flush(); err != nil {
		return err
	}
	if w.turn.Check(); w.scanning.Step != nil {
		if err := w.scanning.Step(); err != nil {
			return err
		}
	}
	return w.scanner.Emit(w.emit)
}
