package ingest

import (
	"context"
	"encoding/json"
	"fmt"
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

const (
	// A node that receives idempotency keys deletes those older than keyLifetime, once in each forgetEvery and forgetRows at a time.
	keyLifetime, forgetEvery = time.Hour, 5 * time.Minute
	forgetRows               = 50_000
)

// AppendOnce appends records atomically, unless a request with the same key has done so within keyLifetime. They can be read at the returned tick.
//
// The key is a row that commits with the records. Unlike a producer's sequence number, it still holds after the stream has been widened.
func (ap *Appender) AppendOnce(ctx context.Context, stream string, records []*millracev1.Record, key string) (tick ids.Tick, repeated bool, err error) {
	if err := ap.Tables.MakeInternal(ctx, internaltable.IngestKeys); err != nil {
		return 0, false, err
	}
	keys, err := ap.Applied.Stream(ctx, internaltable.IngestKeys)
	if err != nil {
		return 0, false, err
	}
	now := ap.Applied.Snapshot().Time()
	defer ap.forgetKeys(now)
	row, _ := json.Marshal(map[string]any{"key": key, "seen": now}) // it has no value that can fail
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

func (ap *Appender) forgetKeys(now time.Time) {
	if due := ap.forgetAt.Load(); now.Unix() < due || !ap.forgetAt.CompareAndSwap(due, now.Add(forgetEvery).Unix()) {
		return
	}
	ap.Scope.Go(func() {
		ctx, cancel := context.WithTimeout(ap.Scope.Serving(), forgetEvery)
		defer cancel()
		for {
			tag, err := ap.Tables.OwnSQL(ctx, "DELETE FROM _ingest_keys WHERE key IN (SELECT key FROM _ingest_keys WHERE seen < $1 LIMIT $2)", nil,
				systable.Time(now.Add(-keyLifetime)), systable.BigInt(forgetRows))
			if err != nil && ctx.Err() == nil {
				ap.Log.Warn("could not delete expired idempotency keys; will retry", "error", err)
			}
			if tag != fmt.Sprint("DELETE ", forgetRows) {
				return
			}
		}
	})
}
