package storage

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// TestSalvage damages a store that has no sidecars. Each table and the WAL have batches from all over the key range.
func TestSalvage(t *testing.T) {
	const rounds, batches = 3, 360
	size := func(i int) int { return []int{500, 500, 500, 1500, 3000}[i%5] }
	rng := seeded(t)
	for _, encrypt := range []bool{false, true} {
		o, disk := openers[0], vfs.NewCrashableMem()
		if encrypt {
			o = encrypted(t, o)
		}
		held := make(chan struct{}) // a compaction would merge the rounds
		s := mustOpen(t, withoutWALData(o), askingFS{disk, func() error { <-held; return nil }})
		for round := range rounds {
			if round > 0 {
				noError(t, s.Flush())
			}
			for i := round; i < batches; i += rounds {
				appendBatches(t, s, i, i+1, size(i))
			}
		}
		disk = killed(disk)
		close(held)
		mustClose(t, s)
		files := pathsIn(t, disk, "data", pebblefile.IsImmutable)
		for _, name := range files {
			noError(t, disk.RemoveAll(s.disk.redundant.SidecarOf(name)))
		}
		files = append(files, slices.Max(pathsIn(t, disk, "data", pebblefile.IsWAL)))
		partial := 0
		for range testsize.Pick(30, 300) {
			fs := killed(disk)
			what := spoilFile(t, rng, fs, vfs.NewMem(), []string{files[rng.IntN(len(files))]})
			t.Run(what, func(t *testing.T) {
				options, before := small(fs), directoryContent(t, fs)
				options.Master = s.master
				v, err := OpenSalvage("data", options)
				noError(t, err)
				dst, err := OpenLog("copy", options)
				noError(t, err)
				defer mustClose(t, dst)
				noError(t, v.copyTo(dst))
				if mustClose(t, v); directoryContent(t, fs) != before {
					t.Error("the original has changed")
				}
				var lost []int
				for i := range batches {
					switch got, err := dst.Load(nil, batchKey(i)); {
					case fault.KindOf(err) == fault.NotFound:
						lost = append(lost, i)
					case fault.HasReason(err, ReasonCorrupted) && strings.Contains(what, ".blob"):
					case !bytes.Equal(got, batchValue(i, size(i))):
						t.Fatalf("batch %d is wrong: %v", i, err)
					}
				}
				if len(lost) == 0 {
					return
				}
				if len(v.Losses) != 1 || !strings.Contains(what, fs.PathBase(v.Losses[0].File)) {
					t.Errorf("the losses are %v", v.Losses)
				}
				if slices.ContainsFunc(lost, func(i int) bool { return i%rounds != lost[0]%rounds }) {
					t.Errorf("batches of other files are lost: %v", lost)
				}
				if len(lost) < 30 {
					partial++
				}
			})
		}
		if partial == 0 {
			t.Error("no fault was limited to its blocks")
		}
	}
}

func directoryContent(t *testing.T, fs vfs.FS) string {
	var all strings.Builder
	for _, name := range pathsIn(t, fs, "data", func(string) bool { return true }) {
		b, err := diskio.ReadFile(fs, name, math.MaxInt64)
		noError(t, err)
		all.WriteString(name + string(b))
	}
	return all.String()
}

func TestPurgeWaitsForTheOriginal(t *testing.T) {
	fs := vfs.NewMem()
	s, err := OpenLog("/node/log", small(fs))
	noError(t, err)
	mustClose(t, s)
	v, err := OpenSalvage("/node/log", small(fs))
	noError(t, err)
	original, err := v.Replace(func(*Store) error { return nil }, false)
	noError(t, err)
	mustClose(t, v)
	s, err = OpenLog("/node/log", small(fs))
	noError(t, err)
	defer mustClose(t, s)
	if err := s.Purge(t.Context()); err == nil || !strings.Contains(err.Error(), original) {
		t.Errorf("the purge ignores %s: %v", original, err)
	}
	noError(t, fs.RemoveAll(original))
	noError(t, s.Purge(t.Context()))
}

func TestSkippedHoleIsRemembered(t *testing.T) {
	fs, name := unmirroredWAL(t, 20, 1000)
	rewrite(t, fs, name, func(b []byte) []byte { clear(b[5500:5600]); return b })
	o := small(fs)
	o.SkipWALHoles = true
	s, err := OpenLog("data", o)
	noError(t, err)
	mustClose(t, s)
	s = mustOpen(t, openers[0], fs)
	defer mustClose(t, s)
	if !s.Incomplete() {
		t.Error("the store passes for complete")
	}
	appendBatches(t, s, 5, 6, 1000)
	wantBatches(t, s, 0, 20, 1000)
	if noError(t, s.MarkConsistent()); s.Incomplete() {
		t.Error("the store is still incomplete")
	}
}
