package ingest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// A node that deduplicates appends deletes the keys older than keyLifetime, and the expired producers, once in each forgetEvery.
const keyLifetime, forgetEvery = time.Hour, 5 * time.Minute

// keyRow is a row of internaltable.IngestKeys.
type keyRow struct {
	Key  string    `json:"key"`
	Seen time.Time `json:"seen"`
}

// Deduplicator appends the requests that have an idempotency key or a producer. It is separate from the Appender, through which internal tables are written.
type Deduplicator struct {
	appender *Appender
	tables   *systable.Store
	cache    producerCache
	forgetAt atomic.Int64 // when forgetExpired is due, in Unix seconds
}

// NewDeduplicator returns a Deduplicator.
func NewDeduplicator(appender *Appender, tables *systable.Store) *Deduplicator {
	return &Deduplicator{appender: appender, tables: tables}
}

// AppendOnce appends records atomically, unless a request with the same key has done so within keyLifetime. They can be read at the returned tick.
//
// The key is a row that commits with the records. Unlike a producer's sequence number, it still holds after the stream has been widened.
func (d *Deduplicator) AppendOnce(ctx context.Context, stream string, records []*millracev1.Record, key string) (tick ids.Tick, repeated bool, err error) {
	parts, free, err := d.appender.admitTogether(ctx, 0, &millracev1.StreamRecords{Stream: stream, Records: records})
	if err != nil {
		return 0, false, err
	}
	defer free()
	resp, existing, err := d.commitKeys(ctx, 0, parts[0], key)
	return ids.Tick(resp.GetTick()), existing != "", err
}

// appendKeyed appends a gRPC request with an idempotency key. It stores the key twice, with and without the records' digest, to tell a repetition from
// a reuse. Both include the client, so that nobody can suppress another's records.
func (d *Deduplicator) appendKeyed(ctx context.Context, r *deduplicated) ([]result, error) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", r.IdempotencyKey, r.who.Label()))
	alone := fmt.Sprintf("%d:%x", r.def.Id, sum[:16])
	withRecords := fmt.Sprintf("%s:%x", alone, xxhash.Sum64(r.records.Payload()))
	resp, existing, err := d.commitKeys(ctx, ids.Tick(r.SeenTick), streamRecords{r.def, r.records}, withRecords, alone)
	if existing == alone {
		err = fault.New(fault.Conflict, "the idempotency key %q was already used for other records; use a new key for each request", r.IdempotencyKey).
			WithReason("IDEMPOTENCY_KEY_REUSED")
	}
	return []result{{response: resp}}, err
}

// commitKeys commits records together with some keys. If any of those exists, it commits nothing, and returns the first that does.
func (d *Deduplicator) commitKeys(ctx context.Context, seen ids.Tick, part streamRecords, keys ...string) (_ *millracev1.AppendResponse, existing string, err error) {
	ap := d.appender
	if err := d.tables.Create(ctx, internaltable.IngestKeys); err != nil {
		return nil, "", err
	}
	table, err := ap.Applied.Stream(ctx, internaltable.IngestKeys)
	if err != nil {
		return nil, "", err
	}
	now := ap.Applied.Snapshot().Time()
	defer d.forgetExpired(now)
	rows, wanted := make([]*millracev1.Record, len(keys)), record.NewDelta(record.Schema{{Type: record.Text}}, len(keys))
	for i, key := range keys {
		row, _ := json.Marshal(keyRow{key, now}) // it has no value that can fail
		rows[i] = &millracev1.Record{Value: row}
		wanted.Cols[0].AppendString(key)
		wanted.N++
	}
	res, runs, err := ap.commit(ctx, seen, []streamRecords{part}, func(set *commits.Set, writers map[ids.StreamID]*rowguard.Writer) error {
		writers[ids.StreamID(table.Id)] = rowguard.Unique(table, ap.width(table))
		return set.AddRecords(table, rows)
	})
	if err == nil {
		return &millracev1.AppendResponse{Tick: uint64(res.Tick), Appended: positionsOf(runs[0], res)}, "", nil
	} else if fault.Retryable(err) {
		return nil, "", err
	}
	// A repetition can also fail on something else first, such as its own rows if the client lacks UPDATE.
	tick, found, unknown := ap.Keys.FindKey(ctx, table, wanted, true)
	if found == nil {
		return nil, "", cmp.Or(unknown, err)
	}
	return &millracev1.AppendResponse{Tick: uint64(tick), Duplicate: true}, string(found), nil
}

// forgetExpired deletes the expired keys and producers in the background, if that is due.
func (d *Deduplicator) forgetExpired(now time.Time) {
	if due := d.forgetAt.Load(); now.Unix() < due || !d.forgetAt.CompareAndSwap(due, now.Add(forgetEvery).Unix()) {
		return
	}
	d.appender.Scope.Go(func() {
		ctx, cancel := context.WithTimeout(d.appender.Scope.Serving(), forgetEvery)
		defer cancel()
		_, err := systable.Of[keyRow](d.tables, internaltable.IngestKeys).Delete(ctx, systable.Less("seen", now.Add(-keyLifetime)))
		if err == nil {
			_, err = d.producers().Delete(ctx, systable.Less("seen", now.Add(-producerLifetime)))
		}
		if err != nil && ctx.Err() == nil {
			d.appender.Log.Warn("could not delete expired idempotency keys and producers; will retry", "error", err)
		}
	})
}
