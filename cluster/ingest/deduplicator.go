package ingest

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// A node that receives idempotency keys deletes those older than keyLifetime, once in each forgetEvery.
const keyLifetime, forgetEvery = time.Hour, 5 * time.Minute

// keyRow is a row of internaltable.IngestKeys.
type keyRow struct {
	Key  string    `json:"key"`
	Seen time.Time `json:"seen"`
}

// Deduplicator appends the requests that have an idempotency key. It is separate from the Appender, through which internal tables are written.
type Deduplicator struct {
	appender *Appender
	tables   *systable.Store
	forgetAt atomic.Int64 // when forgetKeys is due, in Unix seconds
}

// NewDeduplicator returns a Deduplicator.
func NewDeduplicator(appender *Appender, tables *systable.Store) *Deduplicator {
	return &Deduplicator{appender: appender, tables: tables}
}

// AppendOnce appends records atomically, unless a request with the same key has done so within keyLifetime. They can be read at the returned tick.
//
// The key is a row that commits with the records. Unlike a producer's sequence number, it still holds after the stream has been widened.
func (d *Deduplicator) AppendOnce(ctx context.Context, stream string, records []*millracev1.Record, key string) (tick ids.Tick, repeated bool, err error) {
	ap := d.appender
	if err := d.tables.Create(ctx, internaltable.IngestKeys); err != nil {
		return 0, false, err
	}
	keys, err := ap.Applied.Stream(ctx, internaltable.IngestKeys)
	if err != nil {
		return 0, false, err
	}
	now := ap.Applied.Snapshot().Time()
	defer d.forgetKeys(now)
	row, _ := json.Marshal(keyRow{key, now}) // it has no value that can fail
	req := &millracev1.AppendTogetherRequest{Streams: []*millracev1.StreamRecords{{Stream: stream, Records: records}}}
	resp, err := ap.commitRequest(ctx, req, func(set *commits.Set, writers map[ids.StreamID]*rowguard.Writer) error {
		writers[ids.StreamID(keys.Id)] = rowguard.Unique(keys, ap.width(keys))
		return set.AddRecords(keys, []*millracev1.Record{{Value: row}})
	})
	if err == nil || fault.Retryable(err) {
		return ids.Tick(resp.GetTick()), false, err
	}
	// A repetition can also fail on something else first, such as its own rows if the client lacks UPDATE.
	wanted := record.NewDelta(record.Schema{{Type: record.Text}}, 1)
	wanted.Cols[0].AppendBytes([]byte(key))
	wanted.N = 1
	tick, found, unknown := ap.Keys.FindKey(ctx, keys, wanted, true)
	if found != nil || unknown != nil {
		return tick, found != nil, unknown
	}
	return 0, false, err
}

// forgetKeys deletes the expired keys in the background, if that is due.
func (d *Deduplicator) forgetKeys(now time.Time) {
	if due := d.forgetAt.Load(); now.Unix() < due || !d.forgetAt.CompareAndSwap(due, now.Add(forgetEvery).Unix()) {
		return
	}
	d.appender.Scope.Go(func() {
		ctx, cancel := context.WithTimeout(d.appender.Scope.Serving(), forgetEvery)
		defer cancel()
		_, err := systable.Of[keyRow](d.tables, internaltable.IngestKeys).Delete(ctx, systable.Less("seen", now.Add(-keyLifetime)))
		if err != nil && ctx.Err() == nil {
			d.appender.Log.Warn("could not delete expired idempotency keys; will retry", "error", err)
		}
	})
}
