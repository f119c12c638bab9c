package files

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

func TestRetentionOfReferences(t *testing.T) {
	m := &tableMetadata{}
	for id := int64(1); id <= 8; id++ { // one a day, until now
		m.Snapshots = append(m.Snapshots, &snapshot{ID: id, Parent: id - 1, TimestampMs: time.Now().Add(time.Duration(id-8) * 24 * time.Hour).UnixMilli()})
	}
	for refs, want := range map[string]string{
		`{"main": {"type": "branch", "snapshot-id": 8}, "t": {"type": "tag", "snapshot-id": 6}}`: "[6]",
		`{"main": {"type": "branch", "snapshot-id": 8, "min-snapshots-to-keep": 3}}`:             "[7 8]",
		`{"b": {"type": "branch", "snapshot-id": 3, "min-snapshots-to-keep": 100}}`:              "[1 2 3]",
		`{"b": {"type": "branch", "snapshot-id": 7, "max-snapshot-age-ms": 200000000}}`:          "[6 7]",
		`{"b": {"type": "branch", "snapshot-id": 5}}`:                                            "[4 5]",
	} {
		m.Refs = nil
		err := json.Unmarshal([]byte(refs), &m.Refs)
		if got := fmt.Sprint(slices.Sorted(maps.Keys(m.retainedByRefs(0, 0)))); err != nil || got != want {
			t.Errorf("%s: %s, %v", refs, got, err)
		}
	}
}
