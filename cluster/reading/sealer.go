package reading

import (
	"context"
	"errors"
	"io"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
)

// filesPerTurn bounds the files that one log gets before the other logs have their turn.
const filesPerTurn = 8

// sealer builds the column files of this node's replicas. Queries decode the batches that it has not reached, so it can yield to
// appends without a bound on its lag.
type sealer struct {
	n    *reading
	pace *pacer
	done map[logID]sealedTo
}

// sealedTo is how far a log has been sealed.
type sealedTo struct {
	def   *millracev1.Stream
	files *partition.ColumnFiles
	full  ids.Offset // the files below are complete
	end   ids.Offset // of the last file, which may be short, or of the log after a permanent error
}

// pass gives each log a turn, and reports whether one has more to seal.
func (s *sealer) pass(ctx context.Context) (more bool) {
	before := s.done
	s.done = make(map[logID]sealedTo, len(before))
	for log, def := range s.n.userLogs(ctx, false) {
		end, err := s.n.host.End(log.p, catalogcache.RecordsOf(def))
		if err != nil || end.Local == end.End || def.Log != 0 && !columnscan.Applies(def) || sample.IsStream(def) { // see cluster/timeseries
			continue
		}
		done, files := before[log], s.n.host.ColumnFiles(log.p, log.stream)
		if files == nil {
			continue
		}
		if done.def != def || !files.SameLog(done.files) {
			done = sealedTo{def: def, files: files}
		}
		from, old := max(done.full, end.Local), s.n.sealableEnd(log.p, def, end.End)
		if s.isOldEnough(from, old, end.End) && s.due(from, max(done.end, end.Local), end.End, end.LastTick) {
			more = s.turn(ctx, log, &done) || more
		}
		s.done[log] = done
	}
	return more
}

// due reports whether the end of a log needs a file. It would begin at `from`, and a short file has the records up to `sealed`.
func (s *sealer) due(from, sealed, end ids.Offset, last ids.Tick) bool {
	limits := s.n.cfg.ColumnFile
	return end > sealed && (end-from >= ids.Offset(limits.Rows) || end-sealed >= ids.Offset(limits.Shortest()) && s.n.isQuiet(last))
}

// isOldEnough reports whether a file that begins at `from` would have only records below `old`.
func (s *sealer) isOldEnough(from, old, end ids.Offset) bool {
	return old >= min(end, from+ids.Offset(s.n.cfg.ColumnFile.Rows))
}

// turn seals a part of one log, and reports whether there may be more.
func (s *sealer) turn(ctx context.Context, log logID, done *sealedTo) (more bool) {
	l := &logSealer{sealer: s, logID: log, sealedTo: done}
	err := s.n.guarded(func() (err error) { more, err = l.run(ctx); return err })()
	if err != nil && ctx.Err() == nil && !fault.Retryable(err) {
		s.n.log.Warn("could not build a column file; its records stay in their batches", "stream", done.def.Name, "partition", log.p, "error", err)
		done.full, done.end = l.loc.End, l.loc.End
	}
	return more
}

// logSealer is one turn of the sealer.
type logSealer struct {
	*sealer
	logID
	*sealedTo
	loc     partition.Location
	builder *columnscan.Builder
	buf     RawBuffer
}

func (l *logSealer) run(ctx context.Context) (more bool, err error) {
	everything := pruning.Unbounded()
	if l.loc, err = l.n.host.Locate(l.p, catalogcache.RecordsOf(l.def), everything.OfHeaders()); err != nil {
		return false, err
	}
	l.builder = columnscan.NewBuilder(l.def, l.n.cfg.ColumnFile, l.n.avro(ctx), l.pace.step)
	l.pace.begin()
	l.full = max(l.full, l.loc.Local)
	old := l.n.sealableEnd(l.p, l.def, l.loc.End)
	for built := 0; l.full < l.loc.End && l.isOldEnough(l.full, old, l.loc.End) && ctx.Err() == nil; {
		if built == filesPerTurn {
			return true, nil
		}
		to, replaced, err := l.nextGap(ctx)
		switch {
		case err != nil:
			return false, err
		case to == l.full:
			continue
		case to == l.loc.End && !l.due(l.full, max(l.end, l.full), to, l.loc.LastTick), !l.files.HasRoom():
			return false, nil
		}
		if err := l.seal(ctx, to, replaced); err != nil {
			return false, err
		}
		if built++; l.pace.pause(ctx) != nil {
			break
		}
	}
	return false, nil
}

// nextGap passes the file at l.full if it is complete and usable, and then returns the new l.full. Otherwise it returns the offset up to which a new
// file may reach, and the end of the file that it replaces, or 0.
func (l *logSealer) nextGap(ctx context.Context) (to, replaced ids.Offset, err error) {
	var r columnscan.Range
	var usable bool
	end, err := l.files.Next(l.full, func(file io.ReaderAt, size int64) (err error) {
		r, usable, err = columnscan.Inspect(l.def, file, size)
		return err
	})
	switch {
	case end != 0 && fault.KindOf(err) == fault.Corrupted:
		_ = l.files.Repair(ctx, end, err) // a repair changes the log's version, after which the sealer starts over
		l.full, l.end = end, max(l.end, end)
		return end, 0, nil
	case err != nil:
		return 0, 0, err
	case end == 0 || !usable:
		l.end = l.full
	case r.From > l.full:
		return min(r.From, l.loc.End), 0, nil
	case r.Short && r.From >= l.files.Archived(): // a segment can be recreated only from the files that it was made of
		l.end = end
	default:
		l.full, l.end = end, max(l.end, end)
		return end, 0, nil
	}
	return l.loc.End, end, nil
}

var errFileComplete = errors.New("the column file is complete")

// seal stores one file, from l.full up to an offset at most.
func (l *logSealer) seal(ctx context.Context, to, replaced ids.Offset) error {
	file, r, err := l.build(ctx, l.full, to)
	if err != nil {
		return err
	}
	err = l.files.Replace(ctx, &partition.NewFile{
		Content: file, From: r.From, End: r.End, Replaces: replaced, HasRows: !r.Omitted, Format: l.def.Format,
		MaxBytes: l.n.cfg.ColumnFile.MaxBatchBytes(), Step: l.pace.step,
	})
	if err != nil {
		return err
	}
	if l.end = r.End; !r.Short {
		l.full = r.End
	}
	return nil
}

func (l *logSealer) build(ctx context.Context, from, end ids.Offset) ([]byte, columnscan.Range, error) {
	if !columnscan.Applies(l.def) {
		limits := l.n.cfg.ColumnFile
		end, full, err := l.files.RangeEnd(from, end, limits.Rows, limits.Bytes)
		if err != nil {
			return nil, columnscan.Range{}, err
		}
		return columnscan.Empty(l.def, from, end, !full && end == l.loc.End)
	}
	l.builder.Begin(from)
	err := l.n.host.ReadRecordsIn(ctx, l.p, catalogcache.RecordsOf(l.def), from, end, func(at ids.Offset, b *logformat.Batch) error {
		l.pace.step()
		rows := l.builder.Rows()
		added, err := l.builder.Add(&columnscan.Batch{
			Meta:    formats.Meta{Partition: l.p, BaseOffset: b.BaseOffset, Tick: b.Tick, TimeMicros: b.TimeMicros, Schema: b.Schema, Kafka: b.Kafka},
			Visible: at, Count: int(b.Count), Raw: func() ([]byte, error) { return l.buf.Raw(b) },
		})
		if l.n.valid != nil && l.builder.Rows()-rows == int(b.Count) && at == b.BaseOffset && l.def.Log == 0 && err == nil {
			l.n.valid(l.p, l.stream, at, at+ids.Offset(b.Count)) // the count of dead letters would have to rebuild the batch
		}
		if !added && err == nil {
			end, err = at, errFileComplete
		}
		return err
	})
	if err != nil && err != errFileComplete {
		return nil, columnscan.Range{}, err
	}
	return l.builder.Finish(end, end == l.loc.End)
}
