package storage

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// removed makes a file of some pieces, removes it, and returns what shows its size.
func removed(t *testing.T, r *removals, pieces int, before func(name string)) *os.File {
	t.Helper()
	name := filepath.Join(t.TempDir(), "000001.values")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	if err := f.Truncate(int64(pieces)*removedPiece - 1); err != nil {
		t.Fatal(err)
	}
	before(name)
	if err := r.remove(vfs.Default, name); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(name); !os.IsNotExist(err) {
		t.Errorf("a removed file is still in its folder: %v", err)
	}
	return f
}

// instantRemovals returns removals for which no piece is slow.
func instantRemovals() *removals {
	r := newRemovals()
	r.now = func() time.Time { return time.Time{} }
	return r
}

func TestRemovalsRestAfterAStall(t *testing.T) {
	for name, c := range map[string]struct {
		took, scarceAfter time.Duration
		files             int
		want              time.Duration
	}{
		"a fast piece":      {removedStall - 1, time.Hour, 1, 0},
		"a stall":           {100 * time.Millisecond, time.Hour, 1, 20 * time.Second},
		"a very long one":   {time.Minute, time.Hour, 1, removedPatience},
		"the disk fills up": {time.Minute, time.Second, 1, time.Second},
		"many files wait":   {time.Minute, time.Hour, removedFiles / 2, 0},
	} {
		var rested time.Duration
		r := &removals{
			files: make([]removedFile, c.files), hurry: func() bool { return rested >= c.scarceAfter },
			pause: func(d time.Duration) { rested += d }, now: func() time.Time { return time.Time{}.Add(rested) },
		}
		if r.restAfter(c.took); rested != c.want {
			t.Errorf("%s: rested %v, want %v", name, rested, c.want)
		}
	}
}

func sizeOf(t *testing.T, f *os.File) int64 {
	t.Helper()
	st, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	return st.Size()
}

// TestRemovedPieceByPiece: the disk hears of a large file's blocks a little at a time, and with pauses that keep the rate.
func TestRemovedPieceByPiece(t *testing.T) {
	const pieces = 5
	r := instantRemovals()
	var pauses []time.Duration
	step := make(chan bool)
	r.pause = func(d time.Duration) { pauses = append(pauses, d); step <- true; <-step }
	f := removed(t, r, pieces, func(string) {})
	for i := range pieces {
		<-step
		if got, want := sizeOf(t, f), max(0, int64(pieces-1-i)*removedPiece-1); got != want {
			t.Errorf("%d bytes are left after %d pieces, not %d", got, i+1, want)
		}
		step <- true
	}
	r.close()
	for i, d := range pauses[:pieces-1] {
		if want := removedPiece * time.Second / removedRate; d != want {
			t.Errorf("pause %d is %v, not %v", i, d, want)
		}
	}
}

// TestRemovedFaster: where much waits to be freed the pieces are larger, so that it doesn't pile up.
func TestRemovedFaster(t *testing.T) {
	const times = 4
	r := instantRemovals()
	paused := make(chan time.Duration, 1)
	r.pause = func(d time.Duration) {
		select {
		case paused <- d:
			<-r.done
		default:
		}
	}
	pieces := 1 + times*removedRate*int(removedWithin/time.Second)/removedPiece
	f := removed(t, r, pieces, func(string) {})
	d := <-paused
	if got, want := sizeOf(t, f), int64(pieces-times)*removedPiece-1; got != want {
		t.Errorf("%d bytes are left after the first piece, not %d", got, want)
	}
	if most := removedPiece * time.Second / removedRate; d > most || d < most*9/10 {
		t.Errorf("the pause is %v, not about %v", d, most)
	}
	r.close()
}

// TestRemovedAtOnce: on a disk that is nearly full, and when the store is closed, nothing waits.
func TestRemovedAtOnce(t *testing.T) {
	r := instantRemovals()
	r.pause = func(time.Duration) { t.Error("a pause on a full disk") }
	r.hurry = func() bool { return true }
	removed(t, r, 5, func(string) {})
	r.task.Wait()

	r = instantRemovals()
	removed(t, r, 1000, func(string) {}) // which would take half a minute
	r.close()
	if len(r.files) > 0 || r.bytes != 0 {
		t.Errorf("%d bytes are left of %d files", r.bytes, len(r.files))
	}
	removed(t, r, 2, func(string) {})
	if len(r.files) > 0 {
		t.Error("a file is kept after the end")
	}
}

// TestRemovedCopyStays: what has another name is somebody's copy, and isn't touched.
func TestRemovedCopyStays(t *testing.T) {
	r := instantRemovals()
	f := removed(t, r, 2, func(name string) {
		if err := os.Link(name, name+".copy"); err != nil {
			t.Skip(err)
		}
	})
	r.close()
	if got := sizeOf(t, f); got != 2*removedPiece-1 {
		t.Errorf("the copy has %d bytes", got)
	}
}
