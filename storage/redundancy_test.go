package storage

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func noPace(context.Context, int) error { return nil }

// killed returns the disk that SIGKILL would leave.
func killed(fs *vfs.MemFS) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
}

// pathsIn returns the sorted paths of the files whose base names match.
func pathsIn(t testing.TB, fs vfs.FS, dir string, match func(string) bool) (paths []string) {
	names, err := fs.List(dir)
	noError(t, err)
	slices.Sort(names)
	for _, name := range names {
		if match(name) {
			paths = append(paths, fs.PathJoin(dir, name))
		}
	}
	return paths
}

func dropSidecars(t testing.TB, fs vfs.FS, dir string) {
	for _, name := range pathsIn(t, fs, dir, pebblefile.IsTemp) {
		noError(t, fs.Remove(name))
	}
}

func reporting(fs vfs.FS) Options {
	o := small(fs)
	o.Damage = damage.NewRegistry(o.Logger)
	return o
}

// fillModel commits random changes with values for tables and blob files.
func fillModel(t testing.TB, rng *rand.Rand, s *Store, model map[string][]byte, commits int) {
	for range commits {
		b, key := s.NewBatch(), batchKey(rng.IntN(150))
		if rng.IntN(8) == 0 {
			b.Delete(key)
			delete(model, string(key))
		} else {
			model[string(key)] = batchValue(rng.Int(), []int{20, 700, 1500, 3000}[rng.IntN(4)])
			b.Set(key, model[string(key)])
		}
		noError(t, s.Commit(b, s.kind == kindLog))
		b.Close()
	}
}

// spoilFile applies a random fault to one of the files. earlier is the same disk at an earlier time.
func spoilFile(t *testing.T, rng *rand.Rand, fs, earlier *vfs.MemFS, paths []string) string {
	name, kind := paths[rng.IntN(len(paths))], []string{"flip", "truncate", "zero", "misplace", "revert", "remove"}[rng.IntN(6)]
	b, err := diskio.ReadFile(fs, name, math.MaxInt64)
	noError(t, err)
	used := len(bytes.TrimRight(b, "\x00"))
	if kind == "remove" || used == 0 {
		noError(t, fs.Remove(name))
		return "remove " + name
	}
	at := rng.IntN(used)
	if rng.IntN(4) == 0 {
		at = max(0, used-1-rng.IntN(40))
	}
	start := at &^ (diskio.PageBytes - 1)
	page := b[start:min(start+diskio.PageBytes, len(b))]
	switch kind {
	case "flip":
		b[at] ^= 1 << rng.IntN(8)
	case "truncate":
		b = b[:at]
	case "zero":
		clear(page)
	case "misplace":
		other, _ := diskio.ReadFile(fs, paths[rng.IntN(len(paths))], math.MaxInt64)
		copy(page, other[rng.IntN(len(other)+1)&^(diskio.PageBytes-1):])
	case "revert":
		old, _ := diskio.ReadFile(earlier, name, math.MaxInt64)
		clear(page)
		copy(page, old[min(start, len(old)):])
	}
	noError(t, diskio.WriteFile(fs, name, b))
	return fmt.Sprintf("%s %s at %d", kind, name, at)
}

// modelDisks returns the disks of a store after SIGKILL and after a clean shutdown, the disk at an earlier time, and the store's content.
func modelDisks(t *testing.T, rng *rand.Rand, o opener) (disks [2]*vfs.MemFS, earlier *vfs.MemFS, model map[string][]byte) {
	fs, model := vfs.NewCrashableMem(), map[string][]byte{}
	s := mustOpen(t, o, fs)
	for range 3 {
		fillModel(t, rng, s, model, 50)
		noError(t, s.Flush())
	}
	fillModel(t, rng, s, model, 40)
	earlier = killed(fs)
	if fillModel(t, rng, s, model, 10); o.kind == kindState {
		noError(t, s.Flush())
	}
	disks = [2]*vfs.MemFS{killed(fs), fs}
	mustClose(t, s)
	return disks, earlier, model
}

func TestFaultInOneFileIsRepaired(t *testing.T) {
	rng := seeded(t)
	for _, o := range []opener{openers[0], openers[1], encrypted(t, openers[0]), encrypted(t, openers[1])} {
		disks, earlier, model := modelDisks(t, rng, o)
		reports := uint64(0)
		for i := range testsize.Pick(60, 1000) {
			fs := killed(disks[i%2])
			t.Run(o.kind+" "+spoilFile(t, rng, fs, earlier, pathsIn(t, fs, "data", func(string) bool { return true })), func(t *testing.T) {
				options := reporting(fs)
				s, err := o.open("data", options)
				noError(t, err)
				defer mustClose(t, s)
				same(t, s, model)
				noError(t, s.Scrub(t.Context(), noPace))
				_, first := options.Damage.Items()
				noError(t, s.Scrub(t.Context(), noPace))
				if items, second := options.Damage.Items(); second != first || first.Repaired != first.Found || first.Found > 1 {
					t.Errorf("expected at most one repaired item: %+v", items)
				}
				reports += first.Found
			})
		}
		if reports < 5 {
			t.Errorf("only %d faults were reported", reports)
		}
	}
}

func TestPowerFailureIsNoDamage(t *testing.T) {
	rng := seeded(t)
	for _, o := range []opener{openers[0], encrypted(t, openers[0])} {
		fs := vfs.NewCrashableMem()
		s := mustOpen(t, o, fs)
		for range 20 {
			fillModel(t, rng, s, map[string][]byte{}, 30)
			set(t, s, false, "unsynced", strings.Repeat("x", 70_000))
			options := reporting(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng}))
			after, err := o.open("data", options)
			noError(t, err)
			noError(t, after.Scrub(t.Context(), noPace))
			if items, _ := options.Damage.Items(); len(items) > 0 {
				t.Errorf("%+v", items)
			}
			mustClose(t, after)
		}
		mustClose(t, s)
	}
}

func TestScrubRepairsAnOpenStore(t *testing.T) {
	fs, rng, model := vfs.NewCrashableMem(), seeded(t), map[string][]byte{}
	o, options := encrypted(t, openers[0]), reporting(fs)
	s, err := o.open("data", options)
	noError(t, err)
	defer mustClose(t, s)
	flipAndScrub := func(name string) {
		t.Helper()
		data, err := fs.UnsafeGetFileDataBuffer(name)
		noError(t, err)
		data[len(bytes.TrimRight(data, "\x00"))-3] ^= 0x40
		_, before := options.Damage.Items()
		noError(t, s.Scrub(t.Context(), noPace))
		noError(t, s.Scrub(t.Context(), noPace))
		if items, after := options.Damage.Items(); after.Repaired != before.Repaired+1 || items[len(items)-1].File != "log/"+fs.PathBase(name) {
			t.Errorf("%s: %+v", name, items)
		}
	}
	fillModel(t, rng, s, model, 50)
	flipAndScrub(slices.Max(pathsIn(t, fs, "data", pebblefile.IsWAL)))
	same(t, s, model) // fills the block cache
	for _, match := range []func(string) bool{pebblefile.IsTable, pebblefile.IsBlob, pebblefile.IsManifest} {
		name := slices.Max(pathsIn(t, fs, "data", match))
		flipAndScrub(s.disk.redundant.SidecarOf(name))
		flipAndScrub(name)
	}
	for _, name := range []string{formatFile, sidecar.WALsFile, sidecar.TablesFile, sidecar.KeyCopy, "ENCRYPTION"} {
		flipAndScrub("data/" + name)
	}
	disk := killed(fs)
	dropSidecars(t, disk, "data")
	again := mustOpen(t, o, disk)
	defer mustClose(t, again)
	same(t, again, model)
	noError(t, again.Scrub(t.Context(), noPace))
	for name := range again.tree().files {
		f, err := again.disk.redundant.Open("data/" + name)
		noError(t, err)
		if !sidecar.IsVerified(f) {
			t.Errorf("%s has no sidecar", name)
		}
		mustClose(t, f)
	}
}

// withoutWALData opens stores whose WALs always exceed the budget of their mirrors.
func withoutWALData(o opener) opener {
	open := o.open
	o.open = func(dir string, options Options) (*Store, error) {
		options.sizeOnlyWALMirrors = true
		return open(dir, options)
	}
	return o
}

// unmirroredWAL returns the disk of a killed store whose WAL has some batches that exceeded the mirror's budget, and the WAL's path.
func unmirroredWAL(t *testing.T, batches, size int) (*vfs.MemFS, string) {
	fs := vfs.NewCrashableMem()
	mustClose(t, mustOpen(t, openers[0], fs))
	s := mustOpen(t, withoutWALData(openers[0]), fs)
	defer mustClose(t, s)
	appendBatches(t, s, 0, batches, size)
	disk := killed(fs)
	return disk, slices.Max(pathsIn(t, disk, "data", pebblefile.IsWAL))
}

func TestDamageIsNotTheEndOfAWAL(t *testing.T) {
	rng := seeded(t)
	disk, name := unmirroredWAL(t, 80, 1000)
	for range testsize.Pick(60, 1000) {
		fs := killed(disk)
		what := spoilFile(t, rng, fs, vfs.NewMem(), []string{name})
		t.Run(what, func(t *testing.T) {
			s, err := OpenLog("data", small(fs))
			if err == nil {
				defer mustClose(t, s)
				wantBatches(t, s, 0, 80, 1000)
			} else if wantFault(t, err, fault.Corrupted, ReasonCorrupted); strings.HasPrefix(what, "flip") || !strings.Contains(err.Error(), name) {
				t.Error(err)
			}
		})
	}
	// Without a mirror, later chunks prove that a hole was durable.
	dropSidecars(t, disk, "data")
	rewrite(t, disk, name, func(b []byte) []byte { clear(b[78_000:79_000]); return b })
	_, err := OpenLog("data", small(disk))
	wantFault(t, err, fault.Corrupted, ReasonCorrupted)
}

// unreadableBatches returns the batches for which a store returns Corrupted, and checks the others.
func unreadableBatches(t *testing.T, s *Store, from, to, size int) (bad []int) {
	t.Helper()
	for i := from; i < to; i++ {
		if got, err := s.Load(nil, batchKey(i)); fault.HasReason(err, ReasonCorrupted) {
			bad = append(bad, i)
		} else if !bytes.Equal(got, batchValue(i, size)) {
			t.Fatalf("batch %d is wrong: %v", i, err)
		}
	}
	return bad
}

func TestDamagedValuesConcernOnlyTheirReaders(t *testing.T) {
	truncate := func(b []byte) []byte { return b[:len(b)/2] }
	for name, c := range map[string]struct {
		suffix string
		size   int
		change func([]byte) []byte // nil removes the file
	}{
		"flipped blob":     {".blob", 1500, func(b []byte) []byte { b[len(b)/2] ^= 1; return b }},
		"truncated blob":   {".blob", 1500, truncate},
		"missing blob":     {".blob", 1500, nil},
		"truncated values": {valuesSuffix, 3000, truncate},
		"missing values":   {valuesSuffix, 3000, nil},
	} {
		for _, purge := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " purge=", purge), func(t *testing.T) {
				fs, entry := vfs.NewMem(), strings.Repeat("entry", 1000)
				s := mustOpen(t, openers[0], fs)
				appendBatches(t, s, 0, 40, c.size)
				set(t, s, true, string(RaftLogKey(1)), entry, string(ReplicaKey(1, "z")), entry)
				mustClose(t, s)
				dropSidecars(t, fs, "data")
				if file := pathsIn(t, fs, "data", func(n string) bool { return strings.HasSuffix(n, c.suffix) })[0]; c.change != nil {
					rewrite(t, fs, file, c.change)
				} else {
					noError(t, fs.Remove(file))
				}
				s = mustOpen(t, openers[0], fs)
				defer mustClose(t, s)
				if set(t, s, true, string(batchKey(1)), "overwritten"); purge {
					noError(t, s.Purge(t.Context()))
					if files := holding(t, s, strings.Repeat("\x01", 1000)); len(files) > 0 {
						t.Errorf("the overwritten value is still in %v", files)
					}
				}
				for _, key := range [][]byte{RaftLogKey(1), ReplicaKey(1, "z")} {
					if got, err := s.Load(nil, key); string(got) != entry {
						t.Errorf("key %x: %v", key, err)
					}
				}
				bad := append(unreadableBatches(t, s, 0, 1, c.size), unreadableBatches(t, s, 2, 40, c.size)...)
				if len(bad) == 0 || name == "flipped blob" && len(bad) > 3 {
					t.Fatalf("unreadable batches: %v", bad)
				}
				noError(t, s.Scrub(t.Context(), noPace))
				for _, i := range append(bad, 1) {
					appendBatches(t, s, i, i+1, c.size)
				}
				noError(t, s.Scrub(t.Context(), noPace))
				if wantBatches(t, s, 0, 40, c.size); s.disk.badBlobs.any() {
					t.Error("rewrites of blob files are still suspended")
				}
			})
		}
	}
}

func TestRewriteOfADamagedBlobFile(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, openers[0], fs)
	appendBatches(t, s, 0, 40, 1500)
	mustClose(t, s)
	dropSidecars(t, fs, "data")
	name := pathsIn(t, fs, "data", pebblefile.IsBlob)[0]
	rewrite(t, fs, name, func(b []byte) []byte { b[99] ^= 1; return b })
	o := small(fs)
	o.rewriteAfter = time.Nanosecond
	s, err := OpenLog("data", o)
	noError(t, err)
	defer mustClose(t, s)
	appendBatches(t, s, 8, 40, 10)
	noError(t, s.db.Compact(t.Context(), batchKey(0), batchKey(40), false))
	waitFor(t, s.disk.badBlobs.any)
	for _, i := range unreadableBatches(t, s, 0, 8, 1500) {
		appendBatches(t, s, i, i+1, 1500)
	}
	noError(t, s.Scrub(t.Context(), noPace))
	if bad := unreadableBatches(t, s, 0, 8, 1500); len(bad) > 0 || s.tree().files[fs.PathBase(name)] {
		t.Errorf("%s is still in use; unreadable batches: %v", name, bad)
	}
}
