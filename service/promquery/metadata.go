package promquery

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/sample"
)

// Statements runs SQL as the node itself, which may change internal tables.
type Statements interface {
	OwnSQL(ctx context.Context, text string, row func(d *record.Delta, i int), values ...record.Value) (tag string, err error)
	OwnAppend(ctx context.Context, table string, records []*millracev1.Record) error
	HasInternal(ctx context.Context, name string) (bool, error)
	MakeInternal(ctx context.Context, name string) error
}

const (
	// A node stores a description again after metadataRefresh, and deletes those that no node has stored for metadataLifetime.
	metadataRefresh, metadataLifetime = time.Hour, 24 * time.Hour
	// maxMetadata bounds the descriptions that a node stores within metadataRefresh.
	maxMetadata = 100_000
)

// Metadata keeps the types and descriptions of metrics in internaltable.MetricMetadata. Remote write 1 sends them apart from the samples.
type Metadata struct {
	Applied *catalogcache.Applied
	SQL     Statements

	mu     sync.Mutex
	stored map[uint64]bool // hashes of the rows that this node has stored since `since`
	since  time.Time
}

type metadataRow struct {
	Stream uint64 `json:"stream"`
	sample.Metadata
	Seen time.Time `json:"seen"`
}

func (row *metadataRow) hash() uint64 {
	return row.Stream ^ xxhash.Sum64String(strings.Join([]string{row.Name, row.Type, row.Unit, row.Help}, "\x00"))
}

// Store stores the descriptions that are new to this node. The caller has checked that the client may append to the stream.
func (m *Metadata) Store(ctx context.Context, stream string, metrics []sample.Metadata) error {
	c := m.Applied.Snapshot()
	if len(metrics) == 0 || c.ByName[stream] == nil {
		return nil
	}
	records, hashes, refreshes := m.unknown(c.ByName[stream].ID, metrics, c.Time())
	if len(records) == 0 {
		return nil
	}
	err := m.SQL.MakeInternal(ctx, internaltable.MetricMetadata)
	if fault.KindOf(err) == fault.Exists { // a user's table from an earlier release has the name, which must not stop the samples
		return nil
	}
	if err == nil {
		err = m.SQL.OwnAppend(ctx, internaltable.MetricMetadata, records)
	}
	if err == nil && refreshes {
		_, err = m.SQL.OwnSQL(ctx, "DELETE FROM _metric_metadata WHERE seen < $1", nil, systable.Time(c.Time().Add(-metadataLifetime)))
	}
	if err != nil { // whatever its kind, the sender must not drop the request's samples
		return fault.New(fault.Unavailable, "cannot store the descriptions of metrics: %v", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, hash := range hashes {
		m.stored[hash] = true
	}
	return nil
}

// unknown returns the rows that are to be stored, and whether another period of metadataRefresh has ended.
func (m *Metadata) unknown(stream uint64, metrics []sample.Metadata, now time.Time) (records []*millracev1.Record, hashes []uint64, refreshes bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Sub(m.since) > metadataRefresh {
		m.stored, m.since, refreshes = map[uint64]bool{}, now, m.stored != nil
	}
	for _, metric := range metrics {
		row := metadataRow{stream, metric, now}
		if hash := row.hash(); !m.stored[hash] && len(m.stored) < maxMetadata && !strings.Contains(row.Name+row.Unit+row.Help, "\x00") {
			value, _ := json.Marshal(row) // it has no value that can fail
			records, hashes = append(records, &millracev1.Record{Value: value}), append(hashes, hash)
		}
	}
	return records, hashes, refreshes
}

// List returns the descriptions of the metrics that a reader sees, by name.
func (m *Metadata) List(ctx context.Context, r *Reader) (map[string]sample.Metadata, error) {
	// The agent has no access to the table, and sends descriptions with its samples.
	q := querier{r, m.Applied.Snapshot().Time().Add(-metadataRefresh).UnixMilli(), math.MaxInt64}
	texts, _, err := q.LabelValues(ctx, sample.MetadataLabel, nil)
	if err != nil {
		return nil, err
	}
	all := map[string]sample.Metadata{}
	for _, text := range texts {
		if metric := (sample.Metadata{}); json.Unmarshal([]byte(text), &metric) == nil {
			all[metric.Name] = metric
		}
	}
	stream, _ := r.Stream(ctx, "") // LabelValues has reported any error
	if there, err := m.SQL.HasInternal(ctx, internaltable.MetricMetadata); err != nil || !there || stream == nil {
		return all, err
	}
	var full error
	_, err = m.SQL.OwnSQL(ctx, "SELECT name, type, help, unit FROM _metric_metadata WHERE stream = $1", func(d *record.Delta, i int) {
		text := func(column int) string { return string(d.Cols[column].At(i)) }
		if full == nil {
			all[text(0)] = sample.Metadata{Name: text(0), Type: text(1), Help: text(2), Unit: text(3)}
			full = r.Reserve(seriesBytes + len(text(2)))
		}
	}, systable.BigInt(int64(stream.ID)))
	return all, cmp.Or(err, full)
}
