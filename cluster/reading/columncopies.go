package reading

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// logID names a table or view in one partition.
type logID struct {
	p      ids.PartitionID
	stream ids.StreamID
}

// scanCounts counts column files by their outcome.
type scanCounts [columnscan.Outcomes]uint64

// CopyKeeper is the derived.Builder that maintains the column copies. Scans build them.
type CopyKeeper struct {
	copies *store.Copies
	free   func() uint64
	log    *slog.Logger
}

// CopyKeeper returns the keeper of this node's copies.
func (pr *Partitions) CopyKeeper() *CopyKeeper {
	return &CopyKeeper{copies: pr.views.Copies(), free: pr.spill.free, log: pr.log}
}

// Pass implements derived.Builder. It is not paced, because its work is small and a copy that falls behind is lost.
func (k *CopyKeeper) Pass(ctx context.Context, _ *derived.Pacer) (more bool) {
	if err := k.copies.Maintain(ctx, time.Now(), k.free); err != nil && ctx.Err() == nil && !fault.Retryable(err) {
		k.log.Warn("could not maintain the column copies; this will be retried", "error", err)
	}
	return false
}

// copyReader implements store.CopyReader for a scan.
type copyReader struct {
	scan    *PartitionScan
	stage   *plan.Stage
	pick    []int // the scan's columns
	counts  *scanCounts
	byRow   func(*record.Delta) error
	scanner *columnscan.Scanner // nil until the first file
}

// Load implements store.CopyReader.
func (r *copyReader) Load(file io.ReaderAt, size int64, metadata []byte) error {
	if s := r.scan; r.scanner == nil {
		names := make([]string, len(r.pick))
		for i, column := range r.pick {
			names[i] = store.CopyColumn(column)
		}
		cfg := columnscan.Config{Stage: r.stage, Now: s.Tick, Cutoff: s.cutoff, Coefficients: s.frag.Coefficients(s.leaf), Step: s.task.Check}
		r.scanner = columnscan.NewRowScanner(cfg, r.stage.Ops[s.leaf].Schema, names)
	}
	outcome, err := r.scanner.LoadRows(file, size, metadata)
	if err == nil {
		r.counts[outcome]++
	}
	return err
}

// Emit implements store.CopyReader.
func (r *copyReader) Emit(lo, hi int) error {
	if err := r.scan.task.Check(); err != nil { // the filters may have left no rows to push
		return err
	}
	return r.scanner.EmitRows(lo, hi, r.scan.Push)
}

// Push implements store.CopyReader.
func (r *copyReader) Push(d *record.Delta) error { return r.byRow(d) }

// scanCopied pushes all rows of a view's partition to a scan, with the help of its column copy. It returns false if there is no usable copy.
func (pr *Partitions) scanCopied(ctx context.Context, id logID, r *copyReader, skipped []bool) (bool, error) {
	defer func() {
		if r.scanner != nil {
			r.scanner.Close()
		}
	}()
	scan := store.CopyScan{Tick: r.scan.asOf, Skipped: skipped, Reader: r, MinRows: pr.columnFile.Shortest(), Free: pr.spill.free}
	scan.FileRows, scan.FileBytes = pr.columnFile.Rows, pr.columnFile.Bytes
	return pr.views.ReadCopied(ctx, id.stream, id.p, scan)
}
