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
	"github.com/millrace/millrace/record/sample"
)

const (
	// A node stores a description again after metadataRefresh, and deletes those that no node has stored for metadataLifetime.
	metadataRefresh, metadataLifetime = time.Hour, 24 * time.Hour
	// maxMetadata bounds the descriptions that a node stores within metadataRefresh.
	maxMetadata = 100_000
)

// Metadata keeps the types and descriptions of metrics in internaltable.MetricMetadata. Remote write 1 sends them apart from the samples.
type Metadata struct {
	Applied *catalogcache.Applied
	Tables  *systable.Store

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
	rows, hashes, refreshes := m.unknown(c.ByName[stream].ID, metrics, c.Time())
	if len(rows) == 0 {
		return nil
	}
	table := systable.Of[metadataRow](m.Tables, internaltable.MetricMetadata)
	err := m.Tables.Create(ctx, internaltable.MetricMetadata)
	if fault.KindOf(err) == fault.Exists { // a user's table from an earlier release has the name, which must not stop the samples
		return nil
	}
	if err == nil {
		err = table.Put(ctx, rows...)
	}
	if err == nil && refreshes {
		_, err = table.Delete(ctx, systable.Less("seen", c.Time().Add(-metadataLifetime)))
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
func (m *Metadata) unknown(stream uint64, metrics []sample.Metadata, now time.Time) (rows []metadataRow, hashes []uint64, refreshes bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Sub(m.since) > metadataRefresh {
		m.stored, m.since, refreshes = map[uint64]bool{}, now, m.stored != nil
	}
	for _, metric := range metrics {
		row := metadataRow{stream, metric, now}
		if hash := row.hash(); !m.stored[hash] && len(m.stored) < maxMetadata && !strings.Contains(row.Name+row.Unit+row.Help, "\x00") {
			rows, hashes = append(rows, row), append(hashes, hash)
		}
	}
	return rows, hashes, refreshes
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
	if stream == nil {
		return all, nil
	}
	var full error
	err = systable.Of[sample.Metadata](m.Tables, internaltable.MetricMetadata).Scan(ctx, func(metric sample.Metadata) {
		if full == nil {
			all[metric.Name] = metric
			full = r.Reserve(seriesBytes + len(metric.Help))
		}
	}, systable.Eq("stream", stream.ID))
	return all, cmp.Or(err, full)
}
