package sinks

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/views"
)

// viewFeed is a view or table that a sink reads.
type viewFeed struct {
	runner  *Runner
	sink    uint64
	view    *sql.Object   // when the writer started; see current
	columns record.Schema // of view, without computed ones
	least   ids.Tick      // when the sink was created
	order   []int         // the columns by which Rows sorts, if any
	key     []int         // the columns of the sink's key
}

// current returns the view that the sink reads now. A replacement with the same columns does not restart the sink, which might repeat messages.
func (f *viewFeed) current() *sql.Object {
	return cmp.Or(f.unchangedIn(f.runner.Applied.Snapshot()), f.view)
}

// unchangedIn returns the view that the sink reads in a catalog, or nil if that has other columns than when the writer started.
func (f *viewFeed) unchangedIn(c *catalogcache.Snapshot) *sql.Object {
	if def := sinkByID(c, f.sink); def != nil {
		if now := c.SinkReads(def); now != nil && slices.Equal(catalogcache.ColumnNames(now.WithoutComputed().Columns), catalogcache.ColumnNames(f.columns)) {
			return now
		}
	}
	return nil
}

// layout finds a tick at which all partitions can be read, and their nodes. It never falls back to local replicas, because this node may be
// isolated.
func (f *viewFeed) layout(ctx context.Context, p *plan.Plan, least ids.Tick) (*reading.Snapshot, error) {
	ctx, cancel := retry.WithinDeadline(ctx, f.runner.StatementTimeout)
	defer cancel()
	return retry.Call(ctx, retry.Promptly, func(int) (*reading.Snapshot, bool, error) {
		l, err := f.runner.Gateway.Readable(ctx, reading.InputsOf(p), least, 0, f.runner.MaxStaleness)
		if err == nil && l.Alone {
			return nil, true, fault.New(fault.Unavailable, "the primaries of %q are unreachable", f.view.Name)
		}
		return l, false, err
	})
}

// Newest implements Feed.
func (f *viewFeed) Newest(ctx context.Context) (ids.Tick, error) {
	view := f.current()
	first, err := f.runner.Applied.SwapTick(ctx, view.ID)
	if err != nil {
		return 0, err
	}
	l, err := f.layout(ctx, reading.ScanAll(view), max(f.least, first, f.runner.Applied.CreatedTick(view)))
	if err != nil {
		return 0, err
	}
	return l.Tick, nil
}

// Rows implements Feed.
func (f *viewFeed) Rows(ctx context.Context, tick ids.Tick, fn func(*record.Delta) error) error {
	view, err := f.runner.Follower.NamedAt(ctx, f.current(), tick) // a repeated snapshot may be older than a replacement
	if err != nil {
		return err
	}
	if view = view.WithoutComputed(); len(view.Columns) != len(f.columns) {
		return fault.New(fault.Conflict, "the columns of %q have changed since tick %d", view.Name, tick)
	}
	p := reading.ScanAll(view)
	p.Stages[0].Ops[0].Scan.AsOf = uint64(tick)
	emit := func(d *record.Delta) error { return fn(reading.Scaled(f.columns, d)) }
	if len(f.order) > 0 {
		sortBy(p, sortKeys(f.order))
	} else if appendOnly(view) && !uniqueIn(view, f.key) {
		emit = keepLatest(p, view, f.key, emit)
	}
	l, err := f.layout(ctx, p, tick)
	if err != nil {
		return err
	}
	l.Tick, l.InOrder = tick, len(p.Stages[1].Ops) == 1 // a sort orders the rows itself
	return f.runner.Gateway.Query(ctx, p, l, emit)
}

// retained implements Work.Retained. It reads the rows, because each partition discards its history independently.
func (f *viewFeed) retained(ctx context.Context, tick ids.Tick) (bool, error) {
	unsorted := *f
	unsorted.order, unsorted.key = nil, nil
	err := unsorted.Rows(ctx, tick, func(*record.Delta) error { return nil })
	if ctx.Err() != nil || fault.Retryable(err) && !fault.HasReason(err, views.ReasonTickNotRetained) {
		return false, err
	}
	return err == nil, nil
}

// sortBy adds a sort to a plan of reading.ScanAll.
func sortBy(p *plan.Plan, keys []plan.SortKey) {
	last := &p.Stages[1]
	last.Ops = append(last.Ops, plan.Op{Kind: plan.OpSort, Inputs: []int{0}, Schema: p.Output, Sort: &plan.Sort{Keys: keys, Limit: -1}})
}

func sortKeys(columns []int) []plan.SortKey {
	out := make([]plan.SortKey, len(columns))
	for i, c := range columns {
		out[i].Col = c
	}
	return out
}

// Follow implements Feed.
func (f *viewFeed) Follow(ctx context.Context, after ids.Tick, to Changes) error {
	view := f.current()
	err := f.runner.Follower.Follow(ctx, view, after, 0, 0, sameColumns{followed{to}, ctx, f})
	var known *fault.Error
	switch {
	case !errors.As(err, &known):
	case known.GetReason() == subscribe.ReasonColumnsChanged && f.runner.Applied.Snapshot().Newest(view.ID) != view.ID:
		return fault.Wrap(fault.Unavailable, err, "the columns of %q have changed", f.view.Name) // the sink restarts with the new columns
	case known.GetReason() == subscribe.ReasonColumnsChanged, known.GetReason() == views.ReasonTickNotRetained:
		return ErrNotKept
	}
	return err
}

// followed passes a subscription's changes on to a sink.
type followed struct{ to Changes }

func (f followed) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	return f.to.Change(tick, rows, last)
}

func (f followed) Widens() {}

func (f followed) KeepsOffsets() {}

func (f followed) Replays() {}

func (f followed) Progress(tick ids.Tick) error { return f.to.Progress(tick) }

// sameColumns holds back the change that adds columns until the Runner restarts the sink with them. Otherwise the existing rows would never get
// their values for the new columns.
type sameColumns struct {
	followed
	ctx  context.Context
	feed *viewFeed
}

func (s sameColumns) OmitsComputed() {}

func (s sameColumns) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if rows != nil && len(rows.Cols) > len(s.feed.columns) {
		// There is no restart to wait for if the column has been dropped again.
		err := s.feed.runner.Applied.AwaitState(s.ctx, func(c *catalogcache.Snapshot) bool { return s.feed.unchangedIn(c) != nil })
		return cmp.Or(s.ctx.Err(), err, ErrNotKept)
	}
	return s.followed.Change(tick, rows, last)
}

// logFeed is a stream that a sink reads. All its records are changes.
type logFeed struct {
	runner *Runner
	stream *sql.Object // as subscribe.FollowedLog returns it
}

// Newest implements Feed.
func (f *logFeed) Newest(ctx context.Context) (ids.Tick, error) {
	ctx, cancel := retry.WithinDeadline(ctx, f.runner.StatementTimeout)
	defer cancel()
	l, err := f.runner.Gateway.Readable(ctx, []reading.Input{{Object: f.stream.ID, Name: f.stream.Name}}, 0, f.runner.Written.Newest(), f.runner.MaxStaleness)
	if err != nil {
		return 0, err
	}
	return l.Tick, nil
}

// Rows implements Feed.
func (f *logFeed) Rows(context.Context, ids.Tick, func(*record.Delta) error) error {
	return fault.New(fault.Internal, "stream %q has no snapshot to read", f.stream.Name)
}

// Follow implements Feed.
func (f *logFeed) Follow(ctx context.Context, after ids.Tick, to Changes) error {
	err := f.runner.Follower.FollowLog(ctx, f.stream, after, followed{to})
	var known *fault.Error
	if errors.As(err, &known) && known.GetReason() == partition.ReasonRemoved {
		return ErrNotKept
	}
	return err
}

// ends returns the range of offsets in each partition of the stream.
func (f *logFeed) ends(ctx context.Context) (map[int64]Extent, error) {
	c := f.runner.Applied.Snapshot()
	out := map[int64]Extent{}
	for i := range c.PartitionsOf(f.stream.Stream) {
		at, log, ok := c.Place(f.stream.Stream, i)
		if !ok {
			continue
		}
		err := f.runner.Records.Records(ctx, &internalv1.RecordsRequest{Stream: uint64(log), Partition: uint32(at)}, func(b *internalv1.RecordsResponse) error {
			out[int64(i)] = Extent{Start: int64(b.StartOffset), End: int64(b.EndOffset)}
			return logreader.ErrStop
		})
		if err != nil && !errors.Is(err, logreader.ErrStop) {
			return nil, err
		}
	}
	return out, nil
}
