package storage

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/test/kit/sectors"
)

// onRealDisk copies a store from memory to a new directory.
func onRealDisk(t *testing.T, mem vfs.FS) string {
	dir := filepath.Join(t.TempDir(), "data")
	_, err := vfs.Clone(mem, vfs.Default, "data", dir)
	noError(t, err)
	return dir
}

func lastByte(t *testing.T, name string) int64 {
	info, err := os.Stat(name)
	noError(t, err)
	return max(0, info.Size()-1)
}

// TestUnreadableSector breaks the first, the last and a random sector of each kind of file, and each page of a WAL.
func TestUnreadableSector(t *testing.T) {
	rng := seeded(t)
	for _, o := range []opener{openers[0], openers[1], encrypted(t, openers[0])} {
		disks, _, model := modelDisks(t, rng, o)
		seen := map[string]bool{}
		for _, path := range slices.Backward(pathsIn(t, disks[0], "data", func(name string) bool { return !strings.HasSuffix(name, valuesSuffix) })) {
			info, err := disks[0].Stat(path)
			noError(t, err)
			kind := strings.Trim(filepath.Base(path), "0123456789")
			if seen[kind] || info.Size() == 0 {
				continue
			}
			seen[kind] = true
			offsets := []int64{0, rng.Int64N(info.Size()) &^ (diskio.PageBytes - 1), (info.Size() - 1) &^ (diskio.PageBytes - 1)}
			for at := int64(0); pebblefile.IsWAL(path) && at < info.Size(); at += diskio.PageBytes {
				offsets = append(offsets, at)
			}
			slices.Sort(offsets)
			for _, offset := range slices.Compact(offsets) {
				t.Run(fmt.Sprint(o.kind, " ", path, " ", offset), func(t *testing.T) {
					dir, fs := onRealDisk(t, disks[0]), sectors.New()
					name := filepath.Join(dir, filepath.Base(path))
					noError(t, fs.Break(name, offset, false))
					options := reporting(fs)
					s, err := o.open(dir, options)
					noError(t, err)
					defer mustClose(t, s)
					same(t, s, model)
					noError(t, s.Scrub(t.Context(), noPace))
					if _, counts := options.Damage.Items(); counts.Repaired != counts.Found {
						t.Errorf("%+v", counts)
					}
					if _, err := diskio.ReadFile(fs, name, math.MaxInt64); diskio.Unreadable(err) && (pebblefile.IsImmutable(name) || pebblefile.IsManifest(filepath.Base(name))) {
						t.Error(err)
					}
				})
			}
		}
	}
}

func TestSalvageReadsAroundASector(t *testing.T) {
	disks, _, model := modelDisks(t, seeded(t), openers[0])
	for _, match := range []func(string) bool{pebblefile.IsWAL, pebblefile.IsManifest, pebblefile.IsTable} {
		dir, fs := onRealDisk(t, disks[0]), sectors.New()
		noError(t, fs.Break(slices.Max(pathsIn(t, fs, dir, match)), 0, false))
		v, err := OpenSalvage(dir, small(fs))
		noError(t, err)
		if same(t, v.Store, model); len(v.Losses) > 0 {
			t.Errorf("%+v", v.Losses)
		}
		mustClose(t, v)
	}
}

func TestUnreadableSectorWithoutMirrorIsAHole(t *testing.T) {
	mem, name := unmirroredWAL(t, 1, 1000)
	dropSidecars(t, mem, "data")
	dir, fs := onRealDisk(t, mem), sectors.New()
	noError(t, fs.Break(filepath.Join(dir, filepath.Base(name)), 0, false))
	_, err := OpenLog(dir, small(fs))
	wantFault(t, err, fault.Corrupted, ReasonCorrupted)
}

func TestScrubOfUnreadableSectors(t *testing.T) {
	dir, fs, rng, model := t.TempDir(), sectors.New(), seeded(t), map[string][]byte{}
	options := reporting(fs)
	s, err := OpenLog(dir, options)
	noError(t, err)
	defer mustClose(t, s)
	// Later commits would fail if they went to a damaged file.
	for _, match := range []func(string) bool{pebblefile.IsWAL, pebblefile.IsManifest, pebblefile.IsTable, pebblefile.IsBlob} {
		fillModel(t, rng, s, model, 50)
		noError(t, s.Flush())
		noError(t, s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false)) // a scrub ignores a file that a compaction in the background replaces
		name := slices.Max(pathsIn(t, fs, dir, match))
		if pebblefile.IsWAL(name) {
			fillModel(t, rng, s, model, 20)
			noError(t, fs.Break(name, 0, false))
		} else {
			noError(t, fs.Break(name, lastByte(t, name), false))
		}
		noError(t, s.Scrub(t.Context(), noPace))
		if _, err := diskio.ReadFile(fs, name, math.MaxInt64); diskio.Unreadable(err) && !pebblefile.IsWAL(name) {
			t.Error(err)
		}
	}
	same(t, s, model)

	noError(t, s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	for name := range s.tree().files {
		noError(t, fs.Break(filepath.Join(dir, name), 0, true))
	}
	for range 2 {
		wantFault(t, s.Scrub(t.Context(), noPace), fault.Unavailable, ReasonIOError)
		if items, _ := options.Damage.Items(); !items[len(items)-1].State.Open() {
			t.Errorf("a failed repair counts as done: %+v", items)
		}
	}
	same(t, s, model)
}

func TestValueFileWithUnreadableSectorIsNotWrittenAgain(t *testing.T) {
	dir, fs := t.TempDir(), sectors.New()
	s, err := OpenLog(dir, small(fs))
	noError(t, err)
	defer mustClose(t, s)
	appendBatches(t, s, 0, 1, 3000)
	noError(t, fs.Break(s.values.name(1), 0, false))
	if bad := unreadableBatches(t, s, 0, 1, 3000); len(bad) != 1 {
		t.Fatal("the batch was read")
	}
	appendBatches(t, s, 0, 2, 3000)
	wantBatches(t, s, 0, 2, 3000)
}

func TestStateBehindALink(t *testing.T) {
	data, other := t.TempDir(), t.TempDir()
	dir, target := filepath.Join(data, "state"), filepath.Join(other, "views")
	noError(t, os.Mkdir(target, 0o700))
	noError(t, os.Symlink(target, dir))
	s, err := OpenState(dir, small(vfs.Default))
	noError(t, err)
	mustClose(t, s)
	_, err = SetStateAside(vfs.Default, dir, false)
	noError(t, err)
	// Release 0.5.0 has set links aside. The second one leads to the current store.
	earlier := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(earlier, "000001.sst"), nil, 0o600))
	noError(t, os.Symlink(earlier, dir+".damaged.1"))
	noError(t, os.Symlink(target, dir+".damaged.2"))

	s, err = OpenState(dir, small(vfs.Default))
	noError(t, err)
	defer mustClose(t, s)
	aside, err := s.SetAside()
	if err != nil || len(aside) != 3 || s.Purge(t.Context()) == nil {
		t.Fatalf("a purge must fail while these are set aside: %v, %v", aside, err)
	}
	for _, a := range aside {
		noError(t, s.RemoveAside(a))
	}
	noError(t, s.Purge(t.Context()))
	for dir, want := range map[string][]string{data: {dir}, other: {target}, earlier: nil} {
		if got := pathsIn(t, vfs.Default, dir, func(string) bool { return true }); !slices.Equal(got, want) {
			t.Errorf("%s has %v", dir, got)
		}
	}
	_, err = os.Stat(filepath.Join(target, formatFile))
	noError(t, err)
}
