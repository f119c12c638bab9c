package compaction

import (
	"fmt"
	"maps"
	"math"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The removed prefix must not end inside a transaction, whose records take effect at its marker.
func TestPrefixEndsBeforeSpanningTransactions(t *testing.T) {
	for _, c := range []struct {
		name        string
		spans       []span
		limit, want ids.Offset
	}{
		{"within the prefix", []span{{10, 49}}, 100, 50},
		{"across its end", []span{{40, 50}}, 100, 40},
		{"overlapping", []span{{20, 45}, {40, 60}}, 100, 20},
		{"across an open transaction", []span{{5, 35}}, 30, 5},
	} {
		p := compactionPass{front: 50, limit: c.limit, spans: c.spans, live: map[string]ids.Offset{"copied": c.want - 1, "stays": c.want}}
		if p.spareTransactions(); p.front != c.want || len(p.live) != 1 || p.live["copied"] == 0 {
			t.Errorf("%s: the prefix ends at %d, want %d; to copy: %v", c.name, p.front, c.want, p.live)
		}
	}
}

func TestRowSample(t *testing.T) {
	for _, keys := range []int{100, 1_000_000} {
		var s rowSample
		for i := range 2 * keys { // each key is written twice, and a quarter of them end deleted
			s.add(fmt.Append(nil, i%keys), i >= keys && i%4 == 0)
		}
		if want := float64(keys) * 3 / 4; math.Abs(float64(s.rows())-want) > want/20 || len(s.live) > maxSampledKeys {
			t.Errorf("%d keys estimate %d rows, want %g", len(s.live), s.rows(), want)
		}
	}
}

// countedTable is a Reader that only knows a table's row count.
type countedTable struct {
	Reader
	rows int64
}

func (c countedTable) TableRows(ids.PartitionID, ids.StreamID) int64 { return c.rows }

func TestRowCountSparesPass(t *testing.T) {
	l := &compacted{LogState: replica.LogState{Local: 500, Committed: 1500}}
	for rows, want := range map[int64]bool{0: false, 400: false, 500: true, 1000: true} {
		if c := (&Compactor{reader: countedTable{rows: rows}}); c.mostlyLive(l) != want {
			t.Errorf("%d rows in 1,000 records: mostly live is %v", rows, !want)
		}
	}
}

// Passes that each fit in memory together find the last record of every key that was not deleted, exactly once.
func TestAdoptionSplitsKeysByHash(t *testing.T) {
	var log []*internalv1.MovedRecord
	want, got := map[string]ids.Offset{}, map[string]ids.Offset{}
	for i := range uint64(1000) {
		key, deleted := fmt.Sprint(i%300), i%7 == 0
		log = append(log, &internalv1.MovedRecord{RowKey: []byte(key), Offset: i, Deleted: deleted})
		if want[key] = ids.Offset(i); deleted {
			delete(want, key)
		}
	}
	c := &Compactor{cfg: Config{MemoryBytes: 40 * keyCost}}
	for first, done := uint64(0), false; !done; {
		p := adoptionPass{compactionPass{compactor: c, live: map[string]ids.Offset{}}, first, math.MaxUint64}
		for _, m := range log {
			if logformat.KeyHash(m.RowKey) < first {
				continue
			}
			if err := p.noteLive(m); err != nil || len(p.live) > 40 {
				t.Fatalf("%d keys in memory: %v", len(p.live), err)
			}
		}
		for key, offset := range p.live {
			got[key] += offset
		}
		first, done = p.last+1, p.last == math.MaxUint64
	}
	if !maps.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}
