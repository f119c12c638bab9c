package sources

import (
	"context"
	"errors"
	"hash/maphash"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// A table is verified while both sides change, without locks:
//
//  1. Subscribe to the table, which yields its rows at one tick and then its changes.
//  2. Scan the upstream table.
//  3. Wait until the table has received every transaction that the scan may have seen.
//
// A row that changed in the table between steps 1 and 3 was rewritten from the log, and is not compared. Every other row must be equal on both sides. A row
// that changed and changed back within one tick looks like a difference, so differences are confirmed by further passes.

const (
	verifyPasses = 3
	// maxSuspects bounds the differences that are kept for confirmation. If there are more, the pass is reported as it is.
	maxSuspects = 100_000
	// pollInterval is how often a statement reads the checkpoint of a table that it waits for.
	pollInterval = 50 * time.Millisecond
)

// Halted reports whether a table has stopped receiving changes, so that waiting for it is pointless.
type Halted func(ctx context.Context) (bool, error)

// Verify compares a captured table with its upstream table.
func (r *Runner) Verify(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.StreamDef, halted Halted) (*connect.Differences, error) {
	if _, err := r.AwaitSnapshot(ctx, def, halted); err != nil {
		return nil, err
	}
	var suspects map[string]bool // nil: all keys
	for pass := 1; ; pass++ {
		v, err := newVerifier(r, c, def, suspects)
		if err != nil {
			return nil, err
		}
		d, found, err := v.run(ctx, halted)
		if err != nil || len(found) == 0 || len(found) > maxSuspects || pass == verifyPasses {
			return d, err
		}
		suspects = found
	}
}

// AwaitSnapshot waits until a captured table has completed the snapshot of its current round. It returns a tick at which the table
// includes the snapshot, or 0 if the table has halted instead.
func (r *Runner) AwaitSnapshot(ctx context.Context, def *internalv1.StreamDef, halted Halted) (ids.Tick, error) {
	return r.awaitCheckpoint(ctx, def, halted, func(at *checkpoint) bool { return hasSnapshot(at, def) })
}

// HasSnapshot reports whether a captured table has completed the snapshot of its current round.
func (r *Runner) HasSnapshot(ctx context.Context, def *internalv1.StreamDef) (bool, error) {
	at, err := r.loadCheckpoint(ctx, KeyOf(def))
	return err == nil && hasSnapshot(at, def), err
}

func hasSnapshot(at *checkpoint, def *internalv1.StreamDef) bool {
	state, ok := at.targets[def.Stream.Id]
	return ok && state.Round >= def.Connector.Round && !state.Snapshot && at.positions[def.Stream.Id] != ""
}

// awaitCheckpoint returns a tick at which the checkpoint of a table satisfies done, or 0 if the table has halted before.
func (r *Runner) awaitCheckpoint(ctx context.Context, def *internalv1.StreamDef, halted Halted, done func(*checkpoint) bool) (ids.Tick, error) {
	for ; ; _ = retry.Pause(ctx, pollInterval) {
		at, err := r.loadCheckpoint(ctx, KeyOf(def))
		if err != nil {
			return 0, err
		}
		if done(at) {
			return at.tick, nil
		}
		// Until the task has taken over the current round, its status may describe the failure that RESYNC is about to repair.
		if state, ok := at.targets[def.Stream.Id]; def.Connector.Paused || ok && state.Round >= def.Connector.Round {
			if stopped, err := halted(ctx); stopped || err != nil {
				return 0, err
			}
		}
		if err := ctx.Err(); err != nil {
			return 0, err
		}
	}
}

// verifier is one pass of Verify.
type verifier struct {
	runner   *Runner
	job      *Job
	columns  record.Schema
	suspects map[string]bool
	decoder  *rowDecoder
	extract  func(value []byte) (key []byte, ok bool)
	upstream int64 // rows

	mu      sync.Mutex // the subscription runs beside the scan
	keys    keyWriter
	join    *keyJoin
	buf     []byte
	rowsAt  ids.Tick      // of the subscription's rows
	reached ids.Tick      // up to which the subscription is complete
	moved   chan struct{} // signals a change of reached
}

func newVerifier(r *Runner, c *catalogcache.Snapshot, def *internalv1.StreamDef, suspects map[string]bool) (v *verifier, err error) {
	v = &verifier{
		runner: r, job: &Job{Key: KeyOf(def), Catalog: c, Targets: []*internalv1.StreamDef{def}}, columns: catalogcache.SchemaOf(def.Stream.Columns), suspects: suspects,
		join: newKeyJoin(r.TempDir), moved: make(chan struct{}, 1),
	}
	v.keys.columns = v.columns.Positions(def.Stream.PrimaryKey)
	if v.decoder, err = newRowDecoder(def.Stream, catalogcache.ColumnNames(v.columns)); err == nil {
		v.extract, err = formats.NewKeyExtractor(def.Stream)
	}
	return v, err
}

// run returns the differences and their keys, up to one more than maxSuspects.
func (v *verifier) run(ctx context.Context, halted Halted) (*connect.Differences, map[string]bool, error) {
	defer v.join.close()
	if err := v.collect(ctx, halted); err != nil {
		return nil, nil, err
	}
	d, found := &connect.Differences{Rows: v.upstream}, map[string]bool{}
	err := v.join.each(func(key string, sides joined) error {
		switch upstream, stored := sides[sideUpstream], sides[sideStored]; {
		case sides[sideChanged].present || upstream == stored:
			return nil
		case !stored.present:
			d.Missing.Add(key)
		case !upstream.present:
			d.Extra.Add(key)
		default:
			d.Different.Add(key)
		}
		if len(found) <= maxSuspects {
			found[key] = true
		}
		return ctx.Err()
	})
	return d, found, err
}

// collect fills the join with both sides and with the keys that changed in the meantime.
func (v *verifier) collect(ctx context.Context, halted Halted) error {
	r, def := v.runner, v.job.Targets[0]
	newest, _ := r.Applied.Clock.Newest()
	table, layout, err := r.readableTable(ctx, def.Stream.Id, newest)
	if err != nil {
		return err
	}
	if table.Stream.Schema != def.Stream.Schema {
		return fault.SQL(fault.Conflict, "40001", "table %q was altered during the comparison; run the statement again", table.Name)
	}
	v.rowsAt = layout.Tick
	ctx, stop := context.WithCancelCause(ctx)
	var subscription sync.WaitGroup
	defer subscription.Wait()
	defer stop(nil)
	subscription.Go(func() { stop(r.Follower.Subscribe(ctx, table, 0, layout.Tick, 0, v)) })

	includes, err := v.scanUpstream(ctx)
	end := layout.Tick
	if err == nil {
		var tick ids.Tick
		tick, err = r.awaitCheckpoint(ctx, def, halted, func(at *checkpoint) bool {
			position := at.positions[def.Stream.Id]
			return position != "" && !at.targets[def.Stream.Id].Snapshot && includes(position)
		})
		end = max(end, tick)
	}
	for err == nil && !v.hasReached(end) {
		select {
		case <-v.moved:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (v *verifier) scanUpstream(ctx context.Context) (includes func(position string) bool, err error) {
	at, err := v.runner.loadCheckpoint(ctx, v.job.Key)
	if err != nil {
		return nil, err
	}
	opened, secrets, err := v.runner.open(ctx, v.job, at, v.runner.Log)
	if err == nil {
		defer opened.close()
		includes, err = opened.capture.Scan(ctx, v.addUpstream)
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		err = fault.SQL(fault.Conflict, "58000", "could not read the upstream table: %s", connect.Scrub(err.Error(), secrets))
	}
	return includes, err
}

func (v *verifier) addUpstream(r connect.Record) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.upstream++
	if r.Invalid == nil && v.decoder.decode(nil, r.Value, 0) == nil && v.decoder.row.N == 1 {
		return v.addRow(sideUpstream, v.decoder.row, 0)
	}
	// A row that the table cannot hold is missing or different. Without a key, its beginning identifies it.
	key, ok := v.extract(r.Value)
	if !ok {
		if key = r.Key; key == nil {
			key = r.Value[:min(len(r.Value), deadKeyBytes)]
		}
	}
	return v.add(sideUpstream, key, 0)
}

func (v *verifier) addRow(side int, rows *record.Delta, i int) error {
	v.buf = v.buf[:0]
	for column, f := range v.columns {
		switch values := &rows.Cols[column]; {
		case values.Null(i):
			v.buf = append(v.buf, 0)
		case f.Type.Elem() == record.Numeric: // the stored scale may differ after the column was widened
			v.buf = record.AppendOrdered(append(v.buf, 1), values, i)
		default:
			v.buf = append(record.AppendText(append(v.buf, 1), values, i), 0) // text contains no zero byte
		}
	}
	return v.add(side, v.keys.of(rows, i), maphash.Bytes(v.join.seed, v.buf))
}

func (v *verifier) add(side int, key []byte, digest uint64) error {
	if v.suspects != nil && !v.suspects[string(key)] {
		return nil
	}
	return v.join.add(side, key, digest)
}

// Change receives the table's rows, and then its changes.
func (v *verifier) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	v.mu.Lock()
	side := sideChanged
	if tick <= v.rowsAt {
		side = sideStored
	}
	var err error
	for i := 0; rows != nil && i < rows.N && err == nil; i++ {
		err = v.addRow(side, rows, i)
	}
	v.mu.Unlock()
	if err != nil || !last {
		return err
	}
	return v.Progress(tick)
}

// Progress notes that the subscription is complete up to a tick.
func (v *verifier) Progress(tick ids.Tick) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.reached = tick
	select {
	case v.moved <- struct{}{}:
	default:
	}
	return nil
}

func (v *verifier) hasReached(tick ids.Tick) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.reached >= tick
}
