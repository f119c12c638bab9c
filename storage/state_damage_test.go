package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/storage/pebblefile"
)

type stateUnit struct {
	view ids.StreamID
	p    ids.PartitionID
}

// stateFixture is a state store with values in tables, blob files and value files on several levels, and a model of its content.
type stateFixture struct {
	*Store
	t        *testing.T
	fs       *vfs.MemFS
	rng      *rand.Rand
	isolated []ids.StreamID
	model    map[stateUnit]map[string]string
}

func (f *stateFixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *stateFixture) reopen() error {
	o := DefaultOptions()
	o.FS, o.ReserveBytes, o.MemTableBytes, o.LargeValueBytes, o.Logger = f.fs, 0, 4<<20, 1000, slog.New(slog.DiscardHandler)
	s, err := OpenState("/state", o)
	if err == nil {
		f.Store = s
		s.Isolate(f.isolated)
	}
	return err
}

func (f *stateFixture) write() {
	for i := range 8 {
		u, b := stateUnit{ids.StreamID(1 + i/2), ids.PartitionID(i % 2)}, f.NewBatch()
		if f.model[u] == nil || f.rng.IntN(8) == 0 {
			f.model[u] = map[string]string{}
			b.DeleteRange(StatePartitionRange(u.view, u.p))
		}
		for j := range 80 {
			key, value := StateKey(u.view, u.p, SpaceDeltas, fmt.Append(nil, 100+f.rng.IntN(150))), make([]byte, []int{1200, 400, 400, 200}[min(j%20, 3)])
			_, _ = rand.NewChaCha8([32]byte{byte(i), byte(j), byte(f.rng.Int())}).Read(value)
			f.model[u][string(key)] = string(value)
			b.Set(key, value)
		}
		f.check(f.Commit(b, false))
		b.Close()
	}
	f.check(f.Flush())
}

// read fails the test if a unit can be read, and differs from the model.
func (f *stateFixture) read(from Reader, u stateUnit) error {
	f.t.Helper()
	it, err := from.Iter(StatePartitionRange(u.view, u.p))
	if err != nil {
		return err
	}
	got := map[string]string{}
	for ok := it.First(); ok; ok = it.Next() {
		key := string(it.Key())
		got[key] = string(it.Value())
	}
	if err = it.Close(); err == nil && !maps.Equal(got, f.model[u]) {
		f.t.Fatalf("%v has %d keys, which differ from the %d that were written", u, len(got), len(f.model[u]))
	}
	return err
}

// spoil damages a file, and removes its parity.
func (f *stateFixture) spoil(name string) {
	path := "/state/" + name
	if _, isValues := numberOf(name); !isValues {
		_ = f.fs.Remove(f.disk.redundant.SidecarOf(path))
	}
	how := f.rng.IntN(6)
	if f.t.Logf("fault %d in %s", how, name); how == 0 {
		f.check(f.fs.Remove(path))
		return
	}
	rewrite(f.t, f.fs, path, func(b []byte) []byte {
		switch at := f.rng.IntN(len(b)); how {
		case 1:
			return b[:at]
		case 2:
			clear(b[at:min(at+4096, len(b))])
		case 3:
			copy(b[at:], bytes.Clone(b[:min(4096, len(b))]))
		case 4: // the index, the filter or the footer
			b[len(b)-1-at%1500] ^= 8
		default:
			b[at] ^= 1
		}
		return b
	})
}

// TestStateDamageIsContained damages one or two files. The units outside the reported ranges must keep their content throughout.
func TestStateDamageIsContained(t *testing.T) {
	for seed := range uint64(testsize.Pick(40, 600)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			f := &stateFixture{t: t, fs: vfs.NewMem(), rng: rand.New(rand.NewPCG(seed, 1)), model: map[stateUnit]map[string]string{}}
			if seed%3 > 0 {
				f.isolated = []ids.StreamID{2, 3}
			}
			f.check(f.reopen())
			defer func() { f.check(f.Close()) }()
			f.write()
			f.check(f.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
			f.write()
			f.write()
			f.check(f.Close())
			names, err := f.files(func(name string) bool { return fileNamedBy(name) != anyFile })
			f.check(err)
			slices.Sort(names)
			for _, i := range f.rng.Perm(len(names))[:1+seed%2] {
				f.spoil(names[i])
			}
			if err = f.reopen(); fault.KindOf(err) == fault.Corrupted && (f.isolated == nil || seed%2 > 0) {
				return // both the seal and the places are lost, and the refusal names the damage
			}
			f.check(err)
			f.check(f.Scrub(t.Context(), func(context.Context, int) error { return nil }))
			for round := 0; f.discardNext(); round++ {
				if round > 20 {
					t.Fatalf("the damage persists: %v", f.damage.known())
				}
			}
			f.write()
			f.check(errors.Join(f.Purge(t.Context()), f.Close(), f.reopen()))
			for u := range f.model {
				f.check(f.read(f, u))
			}
		})
	}
}

// discardNext discards the first damaged range, and reports whether any file was damaged.
func (f *stateFixture) discardNext() bool {
	ranges, err := f.Examine(f.t.Context(), true)
	f.check(err)
	for u := range f.model {
		covered := slices.ContainsFunc(ranges, func(r DamagedRange) bool { return r.Covers(u.view, u.p) })
		if err := f.read(f, u); err != nil && (!covered || !IsStateDamage(err)) {
			f.t.Fatalf("%v with the ranges %v: %v", u, ranges, err)
		}
	}
	if len(ranges) == 0 {
		return len(f.damage.known()) > 0
	}
	r, before := ranges[0], f.Snapshot()
	defer before.Close()
	if f.isolated != nil && r.Covers(2, 1) && r.Covers(3, 0) {
		f.t.Fatalf("%v covers two isolated views", r)
	}
	done, err := f.Discard(f.t.Context(), r)
	f.check(err)
	for u := range f.model {
		if done && r.Covers(u.view, u.p) {
			if f.read(before, u) == nil && len(f.model[u]) > 0 {
				f.t.Fatalf("a snapshot reads %v after it was discarded", u)
			}
			clear(f.model[u])
		}
	}
	return true
}

func TestSetAsideIsBoundedAndBlocksPurge(t *testing.T) {
	f := &stateFixture{t: t, fs: vfs.NewMem()}
	for i := range maxSetAside + 1 {
		f.check(f.reopen())
		f.check(f.Close())
		if _, err := SetStateAside(f.fs, "/state", i == 1); (err != nil) != (i == maxSetAside) {
			t.Fatalf("store %d: %v", i, err)
		}
	}
	f.check(f.reopen())
	defer f.Close()
	aside, err := f.SetAside()
	if err != nil || len(aside) != maxSetAside || f.Purge(t.Context()) == nil {
		t.Fatalf("a purge must fail while these are set aside: %v, %v", aside, err)
	}
	for _, a := range aside {
		f.check(f.RemoveAside(a))
	}
	f.check(f.Purge(t.Context()))
}

// TestDamageInLevelZero has Pebble repeat a failing compaction, which takes precedence over those of Examine.
func TestDamageInLevelZero(t *testing.T) {
	f := &stateFixture{t: t, fs: vfs.NewMem()}
	flushThree := func() {
		for range 3 {
			set(t, f.Store, true, string(StateKey(1, 0, SpaceRows, nil)), "row")
		}
	}
	f.check(f.reopen())
	flushThree()
	name := "/state/" + f.tree().tables[0].file
	f.check(errors.Join(f.Close(), f.fs.Remove(f.disk.redundant.SidecarOf(name))))
	rewrite(t, f.fs, name, func(b []byte) []byte { return make([]byte, len(b)) })
	f.check(f.reopen())
	defer f.Close()
	flushThree()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	f.check(until(ctx, func() (bool, error) { return f.db.Metrics().Compact.FailedCount > 1, nil }))
	if ranges, err := f.Examine(ctx, false); err != nil || len(ranges) != 1 || !ranges[0].Covers(1, 0) {
		t.Fatalf("the damaged ranges are %v: %v", ranges, err)
	}
}

func TestDamagedColumnCopyIsNotDamagedState(t *testing.T) {
	f := &stateFixture{t: t, fs: vfs.NewMem()}
	f.check(f.reopen())
	defer f.Close()
	key := append(CopyPrefix(StateKey(1, 0, SpaceLocal, nil)), 'f')
	b := f.NewBatch()
	b.Set(key, make([]byte, 2000))
	f.check(f.Commit(b, false))
	b.Close()
	f.check(f.Flush())
	rewrite(t, f.fs, f.values.name(1), func(b []byte) []byte { b[7]++; return b })
	if _, err := f.Load(nil, key); !IsStateDamage(err) {
		t.Fatalf("reading the damaged value: %v", err)
	}
	if ranges, err := f.Examine(t.Context(), true); len(ranges) > 0 || err != nil {
		t.Errorf("the damaged ranges are %v, with error %v", ranges, err)
	}
}

// TestDiscardDuringFlush removes a range that lies between the keys of a running flush, which makes Pebble cancel that flush.
func TestDiscardDuringFlush(t *testing.T) {
	var s *Store
	var armed atomic.Bool
	s = openState(t, watch(vfs.NewMem(), func(op errorfs.Op) error {
		if op.Kind != errorfs.OpCreate || !pebblefile.IsTable(path.Base(op.Path)) || !armed.Swap(false) {
			return nil
		}
		lo, hi := StateViewRange(2)
		return s.db.Excise(t.Context(), pebble.KeyRange{Start: lo, End: hi})
	}), nil)
	defer mustClose(t, s)
	s.Isolate([]ids.StreamID{1, 3}) // a flush notices its cancellation between two tables
	set(t, s, true, string(StateKey(2, 0, 0, []byte("k"))), "discarded")
	kept := []string{string(StateKey(1, 0, 0, []byte("k"))), "before", string(StateKey(3, 0, 0, []byte("k"))), "after"}
	set(t, s, false, kept...)
	armed.Store(true)
	noError(t, s.Flush())
	noError(t, s.Healthy())
	if got := stateOf(t, s); len(got) != 2 || got[kept[0]] != "before" || got[kept[2]] != "after" {
		t.Errorf("the store has %q", got)
	}
}
