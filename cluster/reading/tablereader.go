package reading

import (
	"context"
	"errors"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/views"
)

// Leader is the cluster's leader as a source of ticks.
type Leader interface {
	// NewestTick returns a tick above all that have been issued.
	NewestTick(context.Context) (ids.Tick, error)
	RequestTick()
}

// CurrentTick returns a tick at which a read sees every write that was acknowledged before the call. It waits for a leader until ctx ends.
func CurrentTick(ctx context.Context, leader Leader) (ids.Tick, error) {
	return retry.Call(ctx, retry.Promptly, func(int) (ids.Tick, bool, error) {
		tick, err := leader.NewestTick(ctx)
		if err != nil {
			return 0, fault.Retryable(err), err
		}
		leader.RequestTick() // an idle cluster would close the tick late
		return tick, false, nil
	})
}

// MaxExpiredRetries bounds the retries of a read whose tick is no longer retained.
const MaxExpiredRetries = 5

// TickExpired reports whether a tick was readable when it was chosen, but is no longer retained: the node stalled, or a new primary lacks it. A
// newer tick can be read instead.
func TickExpired(err error) bool {
	var f *fault.Error
	return errors.As(err, &f) && f.GetReason() == views.ReasonTickNotRetained
}

// TableReader reads tables for the node itself. It checks no privileges, and chooses ticks as a new session with default settings does.
type TableReader struct {
	Gateway *Gateway
	Leader  Leader
	Written *Written
}

// Snapshot chooses a tick at which a table can be read, no older than least. The tick is also no older than wanted, unless the node is cut off or
// that takes longer than catalogcache.StaleGrace.
func (r *TableReader) Snapshot(ctx context.Context, table *sql.Object, least, wanted ids.Tick) (*Snapshot, error) {
	gw := r.Gateway
	ctx, cancel := retry.WithinDeadline(ctx, gw.cfg.StatementTimeout)
	defer cancel()
	if v := gw.catalog().Views[ids.StreamID(table.ID)]; v != nil {
		swapped, err := gw.applied.SwapTick(ctx, table.ID)
		if err != nil {
			return nil, err
		}
		least = max(least, ids.Tick(v.CreatedTick), swapped)
	}
	// After a crash, a table replays its log from a checkpoint. An older tick could lack writes that this node has acknowledged.
	least = max(least, r.Written.Started())
	snap, err := gw.Readable(ctx, []Input{{Object: table.ID, View: true, Name: table.Name}}, least, wanted, gw.cfg.MaxStaleness)
	if err != nil || snap.Alone {
		return snap, err
	}
	return snap, gw.applied.Fresh(gw.cfg.MaxStaleness)
}

// RowSnapshot is Gateway.ConfirmedSnapshot for the lookup of one row, which must include the writes up to least and those of this node. It returns nil if Snapshot
// must be used.
func (r *TableReader) RowSnapshot(ctx context.Context, table *sql.Object, least ids.Tick) *Snapshot {
	return r.Gateway.ConfirmedSnapshot(ctx, table, 0, max(least, r.Written.Newest(), 1))
}

// FindKey looks up primary keys in a table, and returns the tick of the read and one record key that exists, or nil. keys has the columns of the
// primary key. With current, the tick includes every write that was acknowledged before the call.
func (r *TableReader) FindKey(ctx context.Context, log *streamv1.Stream, keys *record.Delta, current bool) (tick ids.Tick, found []byte, err error) {
	var least ids.Tick
	if current {
		if least, err = CurrentTick(ctx, r.Leader); err != nil {
			return 0, nil, err
		}
	}
	err = retry.Do(ctx, retry.Promptly, func(int) (again bool, err error) {
		tick, found, err = r.findKeyOnce(ctx, log, keys, least)
		return IsReplaced(err) || Elsewhere(err) || TickExpired(err), err
	})
	return tick, found, err
}

func (r *TableReader) findKeyOnce(ctx context.Context, log *streamv1.Stream, keys *record.Delta, least ids.Tick) (ids.Tick, []byte, error) {
	table, err := r.Gateway.catalog().CurrentTable(log.Id)
	if err != nil {
		return 0, nil, err
	}
	q := KeyLookup{Table: table, Key: PrimaryKeyOf(table), Rows: &record.Delta{N: keys.N, Cols: make([]record.Column, len(table.Columns))}}
	for k, col := range q.Key {
		q.Rows.Cols[col] = keys.Cols[k]
	}
	q.Records = RecordKeys(q.Rows, q.Key)
	// The read need not wait for this node's latest writes, because the caller's conditional append detects a tick that is too old.
	snap, err := r.Snapshot(ctx, table, least, 0)
	if err != nil {
		return 0, nil, err
	}
	existing, err := r.Gateway.ReadKeys(ctx, snap, q)
	if err != nil {
		return 0, nil, err
	}
	for _, key := range q.Records {
		if _, there := existing.At[string(key)]; there {
			return snap.Tick, key, nil
		}
	}
	return snap.Tick, nil, nil
}
