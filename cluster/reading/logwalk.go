package reading

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// maxBuildOffsets bounds a piece whose summaries a query builds. They are stored after each piece, so a query that is cancelled
// or times out still makes the next one faster.
const maxBuildOffsets = 256 * pruning.BlockOffsets

// ReasonArchived is the reason of the error of a background statement that would have to fetch records from the archive.
const ReasonArchived = "ONLY_IN_ARCHIVE"

// logWalk decodes ranges of one stream's log in one partition. It skips what the summaries allow, and builds the missing summaries
// of what it reads.
type logWalk struct {
	local *Partitions
	host  Logs
	def   *streamv1.Stream
	scan  *plan.Scan
	p     ids.PartitionID
	emit  func(*record.Delta) error // receives the scan's columns, and must not keep them
	turn  yield.Turn

	plain    *streamReader // decodes the scan's columns
	building *streamReader // decodes those of the summaries too; nil until it is needed
	current  *streamReader // the one that may hold rows

	walk      pruning.Walk
	summaries *partition.Summaries // nil: every range is read
	readFrom  ids.Offset           // pieces that end at or below it are not read

	archivedBelow ids.Offset // if not 0, reading a lower offset fails with ReasonArchived

	files    *partition.ColumnFiles // nil: every batch is decoded
	scanning columnscan.Config
	scanner  *columnscan.Scanner       // nil until a file is found
	decoded  func(from, to ids.Offset) // if not nil, is notified of each batch that no file has replaced

	counts    *internalv1.ScanCounts
	lastBlock ids.Offset // the end of the last block that was counted as read
	stored    int        // summaries
}

func (pr *Partitions) newLogWalk(ctx context.Context, def *streamv1.Stream, scan *plan.Scan, p ids.PartitionID, emit func(*record.Delta) error) (*logWalk, error) {
	w := &logWalk{local: pr, host: pr.host, def: def, scan: scan, p: p, emit: emit, counts: &internalv1.ScanCounts{}}
	var err error
	w.plain, err = w.newReader(ctx, scan)
	w.current = w.plain
	return w, err
}

func (w *logWalk) newReader(ctx context.Context, scan *plan.Scan) (*streamReader, error) {
	r, err := newStreamReader(w.def, scan, w.p)
	if err == nil && w.def.Avro != nil {
		r.log.Decoder.AvroSource = w.local.avro(ctx)
	}
	return r, err
}

// useSummaries enables summaries, if the stream can have them. It must be called before the log is located.
func (w *logWalk) useSummaries(decide func(*pruning.Summary, bool) pruning.Action, build bool) {
	w.walk = pruning.Walk{Shape: pruning.ShapeOf(w.def, w.local.catalog().PartitionsOf(w.def)), Decide: decide, Build: build, MaxBuild: maxBuildOffsets}
	if w.walk.Shape != nil {
		w.summaries = w.host.Files().Summaries(w.p, ids.StreamID(w.def.Id))
	}
}

// begin sets the log's extent. Its last block is summarized if the log has been quiet for long enough at the given tick.
func (w *logWalk) begin(loc partition.Location, now ids.Tick, quiet time.Duration) {
	w.walk.First, w.walk.End = loc.Start, loc.End
	w.walk.BuildLast = now > loc.LastTick+ids.Tick(quiet.Microseconds())
}

// visit processes the batches that begin in a range of offsets.
func (w *logWalk) visit(ctx context.Context, from, to ids.Offset) error {
	if w.summaries == nil {
		return w.read(ctx, pruning.Piece{From: from, To: to})
	}
	for from < to {
		pieces, next, err := w.walk.Next(w.summaries, from, to)
		w.summaries.Release()
		if err != nil {
			return err
		}
		for _, piece := range pieces {
			if err := w.process(ctx, piece); err != nil {
				return err
			}
		}
		w.storeBuilt()
		if err := ctx.Err(); err != nil {
			return err
		}
		from = next
	}
	return nil
}

func (w *logWalk) process(ctx context.Context, piece pruning.Piece) error {
	switch sum, dec := piece.Summary, w.plain.log.Decoder; piece.Action {
	case pruning.Skip:
		// _watermark of later rows depends on the skipped ones.
		if sum.Mark != math.MinInt64 && (!dec.HasEventTime || sum.Mark > dec.MaxEventTime) {
			dec.MaxEventTime, dec.HasEventTime = sum.Mark, true
		}
		return nil
	case pruning.Count:
		w.counts.BlocksCounted += blocksOf(piece.From, piece.To)
		return w.emit(&record.Delta{N: 1, Weights: []int64{int64(sum.Rows)}})
	}
	if piece.To <= w.readFrom {
		return nil
	}
	if err := w.read(ctx, piece); err != nil || piece.Builder == nil {
		return err
	}
	piece.Builder.Finish()
	w.storeBuilt()
	return nil
}

func (w *logWalk) storeBuilt() {
	built := w.walk.TakeBuilt()
	w.stored += len(built)
	w.summaries.Put(built)
}

// readBatches decodes the batches of a piece.
func (w *logWalk) readBatches(ctx context.Context, piece pruning.Piece) error {
	if err := w.switchReader(ctx, piece.Builder != nil); err != nil {
		return err
	}
	r, cursor := w.current, logformat.NewRangeCursor(ctx, w.p, catalogcache.RecordsOf(w.def), piece.From, piece.To)
	// Summaries are built batch by batch, so read cannot pass whole files to the scanner. A local file still saves the decoding.
	if piece.Builder != nil && w.files != nil && piece.From >= w.files.Local() {
		cursor.Lazy = true
		r.log.OpenFiles(w.files, piece.To-piece.From)
		defer r.log.CloseFiles()
	}
	return w.host.Read(cursor, func(b *logformat.Batch) (bool, error) {
		at := b.Visible
		w.countRead(b.BaseOffset, b.BaseOffset+ids.Offset(b.Count), int(b.Count))
		w.counts.BytesRead += uint64(len(b.Payload))
		if err := b.HideBelow(w.walk.First); err != nil {
			return false, err
		}
		rows := r.rows.N
		if piece.Builder != nil {
			r.log.Decoder.HasEventTime, r.log.Decoder.MaxEventTime, r.undecodable = false, math.MinInt64, 0 // to learn what this batch contributes
		}
		res, err := r.add(b)
		if !res.FromFile && w.decoded != nil {
			w.decoded(at, max(at+1, b.BaseOffset+ids.Offset(b.Count)))
		}
		if err != nil {
			return false, err
		}
		if w.local.valid != nil && !r.dead && r.rows.N-rows == int(b.Count) && at == b.BaseOffset && w.def.Log == 0 {
			w.local.valid(w.p, ids.StreamID(w.def.Id), at, at+ids.Offset(b.Count))
		}
		if piece.Builder != nil {
			piece.Builder.Add(at, b, r.rows.Cols[len(w.scan.Columns):], rows, r.undecodable, r.log.Decoder.MaxEventTime)
		}
		if w.turn.Check(); r.rows.N < ScanRows && r.rows.Bytes() < ScanBytes {
			return true, nil
		}
		return true, w.flush()
	})
}

// switchReader makes the reader with or without the summaries' columns the current one.
func (w *logWalk) switchReader(ctx context.Context, building bool) (err error) {
	if building && w.building == nil {
		wider := *w.scan
		wider.Columns = slices.Concat(wider.Columns, w.walk.Shape.Columns())
		if w.building, err = w.newReader(ctx, &wider); err != nil {
			return err
		}
	}
	next := w.plain
	if building {
		next = w.building
	}
	if next != w.current {
		err = w.flush()
		w.current = next
	}
	return err
}

// flush emits the rows that have been decoded.
func (w *logWalk) flush() error {
	rows := w.current.rows
	if rows.N == 0 {
		return nil
	}
	err := w.emit(&record.Delta{N: rows.N, Cols: rows.Cols[:len(w.scan.Columns)], Weights: rows.Weights})
	rows.Reset()
	return err
}

// blocksOf returns how many blocks a range of offsets touches.
func blocksOf(from, to ids.Offset) uint64 {
	if from >= to {
		return 0
	}
	return uint64((to-1)/pruning.BlockOffsets - from/pruning.BlockOffsets + 1)
}

func (w *logWalk) countRead(from, to ids.Offset, records int) {
	if pruning.BlockStart(from)+pruning.BlockOffsets == w.lastBlock {
		from = w.lastBlock
	}
	w.lastBlock = pruning.BlockStart(to-1) + pruning.BlockOffsets
	w.counts.BlocksRead += blocksOf(from, to)
	w.counts.RecordsRead += uint64(records)
}

// measured returns what was read and skipped. Transactions and large batches can make a block count twice, so the totals are capped.
func (w *logWalk) measured() *internalv1.ScanCounts {
	c, all := w.counts, blocksOf(w.walk.First, w.walk.End)
	c.BlocksRead = min(c.BlocksRead, all)
	c.BlocksCounted = min(c.BlocksCounted, all-c.BlocksRead)
	c.BlocksSkipped = all - c.BlocksRead - c.BlocksCounted
	if c.RecordsRead > 0 {
		c.PartitionsRead = 1
	} else {
		c.PartitionsSkipped = 1
	}
	return c
}
