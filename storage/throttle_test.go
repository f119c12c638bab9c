package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestThrottleEndsBeforeCommitsWait(t *testing.T) {
	for name, c := range map[string]struct {
		part                 float64
		flush, deep, stalled bool
		committed            int64
		want                 time.Duration
	}{
		"not throttled":                      {part: 1},
		"a compaction":                       {part: 0.25, committed: 100, want: 3 * time.Millisecond},
		"a flush":                            {part: 0.5, flush: true, committed: 10, want: time.Millisecond},
		"a flush while the next table fills": {part: 0.5, flush: true, committed: 60},
		"commits are waiting":                {part: 0.5, flush: true, stalled: true},
		"level 0 is deep":                    {part: 0.25, deep: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			th := &throttle{memTable: 100}
			th.part.Store(new(func() float64 { return c.part }))
			th.committed.Store(c.committed)
			th.deep.Store(c.deep)
			th.stalled.Store(c.stalled)
			now := time.Now()
			th.rested = now.Add(-time.Millisecond)
			th.rest(c.flush)
			th.rest(c.flush) // another writer
			if got := time.Since(now); got != c.want {
				t.Errorf("%s: rested for %v after 1 ms, want %v", name, got, c.want)
			}
		})
	}
}

func TestThrottledValuesAreWhole(t *testing.T) {
	fs := vfs.NewMem()
	const size = 5*throttledBytes + 100
	s := openState(t, fs, nil)
	s.Throttle(func() float64 { return 0.9 })
	placeRows(t, s, 0, 2, size)
	mustClose(t, s)
	s = openState(t, fs, nil)
	defer mustClose(t, s)
	wantRows(t, s, 0, 2, size)
}
