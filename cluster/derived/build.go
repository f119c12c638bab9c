package derived

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/streamv1"
)

// localFile describes the first of this replica's files that ends above an offset.
type localFile struct {
	columnscan.Range      // End is 0 if there is none
	usable           bool // its rows fit the stream's definition
	damaged          bool // a repair has begun, which makes the log start over
}

func (t *turn) fileAfter(ctx context.Context, o ids.Offset) (f localFile, err error) {
	end, err := t.files.Next(o, func(file io.ReaderAt, size int64) (err error) {
		f.Range, f.usable, err = columnscan.Inspect(t.def, file, size)
		return err
	})
	if f.End = end; end != 0 && fault.KindOf(err) == fault.Corrupted {
		_ = t.files.Repair(ctx, end, err) // the damage has been reported
		return localFile{Range: columnscan.Range{End: end}, damaged: true}, nil
	}
	return f, err
}

// fileBuilder builds the files of one log on its primary.
type fileBuilder struct {
	*turn
	rows *columnscan.Builder
}

// keptBuilder has the memory of the last file's rows, for the stream's next file. It is dropped after keepBuilder without one.
type keptBuilder struct {
	def    *streamv1.Stream
	rows   *columnscan.Builder
	usedAt time.Time
}

const keepBuilder = 30 * time.Second

func newFileBuilder(ctx context.Context, t *turn) *fileBuilder {
	if t.last.def != t.def {
		t.last = keptBuilder{def: t.def, rows: columnscan.NewBuilder(t.def, t.Limits, t.Avro(ctx), t.pace.Step)}
	}
	t.last.usedAt = t.now
	return &fileBuilder{turn: t, rows: t.last.rows}
}

// build passes or builds the file at the beginning of a range, and returns its end. It returns 0 if no file is due yet.
func (b *fileBuilder) build(ctx context.Context, want offsets.Range) (done ids.Offset, isNew bool, err error) {
	if want.From >= b.end.End {
		return want.To, false, nil
	}
	next, err := b.fileAfter(ctx, want.From)
	if err != nil || next.damaged {
		return next.End, false, err
	}
	if next.usable && next.From <= want.From && (!b.canGrow(next) || next.End >= min(want.To, b.end.End)) {
		b.summarize(ctx, next.Range)
		return next.End, false, nil
	}
	gap, err := b.gapAt(ctx, want.From, next)
	if err != nil {
		return 0, false, err
	}
	if !b.isDue(gap) || !b.files.HasRoom() {
		if b.files.HasRoom() {
			b.waits = b.attempt()
		}
		return 0, false, nil
	}
	r, err := b.seal(ctx, gap)
	if err != nil {
		return 0, false, err
	}
	b.peers.built(b.part, b.Self, b.logID, r)
	b.summarize(ctx, r)
	return max(r.End, want.From+1), true, b.pace.Pause(ctx)
}

func (b *fileBuilder) summarize(ctx context.Context, r columnscan.Range) {
	if ids.NodeID(b.part.Primary) == b.Self {
		b.Summarize(ctx, b.def, b.p, r.From, r.End)
	}
}

// canGrow reports whether a file may be replaced by a longer one. A segment can be recreated only from the files that it was made of.
func (b *fileBuilder) canGrow(f localFile) bool { return f.Short && f.From >= b.files.Archived() }

// gap is the offsets that a new file may have.
type gap struct {
	from, to ids.Offset
	sealed   ids.Offset // a short file has the records below it
	replaces ids.Offset // the end of the file that the new one replaces, or 0
}

// gapAt returns the place for a file with an offset that has no complete one. next is the first file that ends above the offset.
func (b *fileBuilder) gapAt(ctx context.Context, o ids.Offset, next localFile) (g gap, err error) {
	if g.to = b.end.End; next.End != 0 && next.From <= o {
		if g.from, g.replaces = max(next.From, b.end.Local), next.End; next.usable {
			g.sealed = next.End
		}
		return b.boundedBy(ctx, g, next.End)
	}
	if next.End != 0 {
		g.to = min(g.to, next.From)
	}
	previous, err := b.files.EndBefore(o)
	if g.from = max(previous, b.end.Local); err != nil {
		return g, err
	}
	if o-g.from >= ids.Offset(b.Limits.Rows) { // a shorter distance would later get a short file of its own
		g.from, err = b.Logs.Reader().BatchStart(b.p, catalogcache.RecordsOf(b.def), o)
		return g, err
	}
	if previous > b.end.Local {
		short, err := b.fileAfter(ctx, previous-1)
		if err != nil || !short.usable || !b.canGrow(short) {
			return g, err
		}
		g.from, g.sealed, g.replaces = max(short.From, b.end.Local), previous, previous
	}
	return g, nil
}

// boundedBy ends a gap at the first usable file that ends above an offset.
func (b *fileBuilder) boundedBy(ctx context.Context, g gap, after ids.Offset) (gap, error) {
	next, err := b.fileAfter(ctx, after)
	if next.usable && next.From >= after {
		g.to = min(g.to, next.From)
	}
	return g, err
}

// isDue reports whether a gap gets a file now. The end of the log gets one when it fills a file, or has become quiet.
func (b *fileBuilder) isDue(g gap) bool {
	rows := ids.Offset(b.Limits.Rows)
	switch {
	case b.old < min(g.to, g.from+rows):
		return false
	case g.to < b.end.End, g.to-g.from >= rows:
		return true
	}
	return g.to-max(g.from, g.sealed) >= ids.Offset(b.Limits.Shortest()) && b.attempt().quiet
}

// seal stores one file at the beginning of a gap.
func (b *fileBuilder) seal(ctx context.Context, g gap) (columnscan.Range, error) {
	unpacked := partition.NewUnpacked()
	defer unpacked.Close()
	file, r, err := b.encode(ctx, g.from, g.to, unpacked)
	if err != nil {
		return r, err
	}
	return r, b.files.Replace(ctx, &partition.NewFile{
		Content: file, From: r.From, End: r.End, Replaces: g.replaces, HasRows: !r.Omitted, Format: b.def.Format,
		Layouts: b.rows.Layouts(), Unpacked: unpacked, MaxBytes: b.Limits.MaxBatchBytes(), Step: b.pace.Step,
	})
}

var errFileComplete = errors.New("the column file is complete")

// encode returns the rows of a file that begins at one offset, and ends at another at the latest.
func (b *fileBuilder) encode(ctx context.Context, from, end ids.Offset, unpacked *partition.Unpacked) ([]byte, columnscan.Range, error) {
	if !columnscan.Applies(b.def) {
		end, full, err := b.files.RangeEnd(from, end, b.Limits.Rows, b.Limits.Bytes)
		if err != nil {
			return nil, columnscan.Range{}, err
		}
		return columnscan.Empty(b.def, from, end, !full && end == b.end.End)
	}
	b.rows.Begin(from)
	err := b.Logs.Read(logformat.NewRangeCursor(ctx, b.p, catalogcache.RecordsOf(b.def), from, end), func(batch *logformat.Batch) (bool, error) {
		at := batch.Visible
		b.pace.Step()
		before := b.rows.Rows()
		added, err := b.rows.Add(&columnscan.Batch{
			Meta:    batch.Meta(b.p),
			Visible: at, Count: int(batch.Count), Raw: func() ([]byte, error) { return unpacked.Add(batch) },
		})
		if b.rows.Rows()-before == int(batch.Count) && at == batch.BaseOffset && b.def.Log == 0 && err == nil {
			b.Valid(b.p, b.stream, at, at+ids.Offset(batch.Count)) // the count of dead letters would have to rebuild the batch
		}
		if !added {
			end = at
			return false, cmp.Or(err, errFileComplete)
		}
		return true, err
	})
	if err != nil && err != errFileComplete {
		return nil, columnscan.Range{}, err
	}
	return b.rows.Finish(end, end == b.end.End)
}
