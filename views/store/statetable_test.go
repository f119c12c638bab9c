package store

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/storage"
)

var _ opstate.State = (*stateTable)(nil)

func memStore(t testing.TB) *storage.Store {
	o := storage.DefaultOptions()
	o.FS, o.ReserveBytes, o.Logger = vfs.NewMem(), 0, slog.New(slog.DiscardHandler)
	o.LargeValueBytes = 100 // some blocks of output deltas are larger
	o.IngestBytes = 100     // for the tests that allow ingestion
	s, err := storage.OpenState("state", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// TestStateTable compares it with a map, with flushes, evictions and new tables over the same store in between.
func TestStateTable(t *testing.T) {
	seeds := testsize.Pick[uint64](6, 20)
	if testing.Short() { // for the race detector, which has little to find in one goroutine
		seeds = 2
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 1))
		store := memStore(t)
		s := newStateTable(store, storage.StateKey(1, 2, storage.SpaceState, nil))
		s.complete = true
		want := map[string]string{}
		key := func() []byte { return fmt.Appendf(nil, "k%03d", rng.IntN(300)) }
		for range 4000 {
			if s.limit = rng.IntN(20_000); seed%2 == 0 { // without a cache it doesn't know any more which keys are stored
				s.limit *= rng.IntN(2)
			}
			switch k := key(); rng.IntN(12) {
			case 0, 1, 2, 3:
				v := bytes.Repeat([]byte{byte(rng.IntN(256))}, rng.IntN(40)*rng.IntN(40))
				if err := s.Set(k, v); err != nil {
					t.Fatal(err)
				}
				want[string(k)] = string(v)
				if err := s.Append(k, v[:len(v)/2]); err != nil {
					t.Fatal(err)
				}
				want[string(k)] += string(v[:len(v)/2])
				if k := key(); want[string(k)] != "" {
					if err := s.Append(k, []byte("more")); err != nil {
						t.Fatal(err)
					}
					want[string(k)] += "more"
				}
			case 4:
				if err := s.Delete(k); err != nil {
					t.Fatal(err)
				}
				delete(want, string(k))
			case 5:
				switch rng.IntN(20) {
				case 0, 1:
					flushTable(t, store, s)
				case 2, 3: // the disk is full: it is written again later
					b := store.NewBatch()
					s.write(b)
					b.Close()
				}
				if s.Expect(rng.IntN(3*roomySlots)) && len(want) > 0 {
					t.Fatalf("seed %d: with %d keys there is said to be none", seed, len(want))
				}
				switch rng.IntN(40) {
				case 0:
					s.forgetOld()
				case 1:
					flushTable(t, store, s)
					s.forget()
				}
				if rng.IntN(20) == 0 {
					flushTable(t, store, s)
					s = newStateTable(store, storage.StateKey(1, 2, storage.SpaceState, nil))
				}
			case 7: // a read by key
				if _, known, _ := s.peek(k); !known {
					if err := getEntry(store, s.storeKey(k), func(value []byte) error { s.cache(k, value); return nil }); err != nil {
						t.Fatal(err)
					}
				}
			case 6:
				lo, hi := key(), key()
				if rng.IntN(4) == 0 {
					hi = nil
				}
				checkScan(t, s, want, lo, hi)
			default:
				v, ok, err := s.Get(k)
				if err != nil {
					t.Fatal(err)
				}
				w, there := want[string(k)]
				if ok != there || string(v) != w {
					t.Fatalf("seed %d: %s has %d bytes (%v), want %d (%v), or others", seed, k, len(v), ok, len(w), there)
				}
			}
		}
		checkScan(t, s, want, []byte("k"), nil)
		if err := s.release(); err != nil {
			t.Fatal(err)
		}
	}
}

func flushTable(t *testing.T, store *storage.Store, s *stateTable) {
	t.Helper()
	b := store.NewBatch()
	defer b.Close()
	s.write(b)
	if err := store.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	s.written(s.limit%2 == 0)
	if s.dirtyBytes != 0 || len(s.dirty) != 0 {
		t.Fatalf("%d bytes are still dirty", s.dirtyBytes)
	}
}

func checkScan(t *testing.T, s *stateTable, want map[string]string, lo, hi []byte) {
	t.Helper()
	var keys []string
	for k := range want {
		if k >= string(lo) && (hi == nil || k < string(hi)) {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	i := 0
	err := s.Scan(lo, hi, func(k, v []byte) (bool, error) {
		if i >= len(keys) || string(k) != keys[i] || string(v) != want[keys[i]] {
			return false, fmt.Errorf("entry %d is %s (%d bytes)", i, k, len(v))
		}
		i++
		return true, nil
	})
	if err == nil && i != len(keys) {
		err = fmt.Errorf("%d entries, want %d", i, len(keys))
	}
	if err != nil {
		t.Fatalf("scan from %s to %s: %v", lo, hi, err)
	}
}

// TestStateTableBytes checks the count of bytes, which is exact as long as everything is in memory.
func TestStateTableBytes(t *testing.T) {
	store := memStore(t)
	s := newStateTable(store, storage.StateKey(1, 2, storage.SpaceState, nil))
	s.complete, s.limit = true, 1<<30
	rng := rand.New(rand.NewPCG(1, 1))
	sizes := map[string]int{}
	for i := range 2000 {
		k := fmt.Sprint("key", rng.IntN(100))
		if rng.IntN(4) == 0 {
			_ = s.Delete([]byte(k))
			delete(sizes, k)
		} else {
			n := rng.IntN(100)
			_ = s.Set([]byte(k), make([]byte, n))
			sizes[k] = n
		}
		if i%300 == 0 {
			flushTable(t, store, s)
		}
	}
	want := 0
	for k, n := range sizes {
		want += len(k) + n
	}
	if s.bytes != int64(want) {
		t.Errorf("%d bytes, want %d", s.bytes, want)
	}
}

// TestScanDamagedValue: who scans isn't given a value that can't be read for an empty one.
func TestScanDamagedValue(t *testing.T) {
	o := storage.DefaultOptions()
	fs := vfs.NewMem()
	o.FS, o.ReserveBytes, o.Logger = fs, 0, slog.New(slog.DiscardHandler)
	store, err := storage.OpenState("state", o)
	if err != nil {
		t.Fatal(err)
	}
	prefix := storage.StateKey(1, 2, storage.SpaceState, nil)
	b := store.NewBatch()
	b.Set(append(prefix, 'k'), bytes.Repeat([]byte("long"), 1000))
	err = store.Commit(b, false)
	b.Close()
	if err := errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
	names, err := fs.List("state")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".blob") && !strings.HasSuffix(name, ".dbtmp") { // the latter have parity
			continue
		}
		f, err := fs.OpenReadWrite("state/"+name, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte("damage"), 0); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	if store, err = storage.OpenState("state", o); err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s := newStateTable(store, prefix)
	err = s.Scan(nil, nil, func(_, value []byte) (bool, error) {
		t.Errorf("got a value of %d bytes", len(value))
		return true, nil
	})
	if fault.KindOf(err) != fault.Corrupted {
		t.Errorf("the scan ends with %v", err)
	}
	if err := s.release(); fault.KindOf(err) != fault.Corrupted {
		t.Errorf("its iterator ends with %v", err)
	}
}

// TestGenerations: state whose keys don't come again takes a fraction of its limit, also where they are read once more to be deleted; state whose keys do
// is kept whole, and the store isn't asked any more.
func TestGenerations(t *testing.T) {
	const limit, keysPerTick, ticks = 8 * leastGeneration, 1000, 16
	store := memStore(t)
	s := newStateTable(store, storage.StateKey(1, 2, storage.SpaceState, nil))
	s.complete, s.limit = true, limit
	value := func(n int) []byte { return bytes.Repeat([]byte{byte(n)}, 1000) }
	// pass goes over keys from the given one on, and returns the most memory after a tick and how often the store was asked.
	pass := func(from int, there bool, change func(key []byte, n int) error) (most, asked int) {
		for tick := range ticks {
			for n := from + tick*keysPerTick; n < from+(tick+1)*keysPerTick; n++ {
				key := fmt.Appendf(nil, "k%d", n)
				if v, ok, err := s.Get(key); err != nil || ok != there || ok && !bytes.Equal(v, value(n)) {
					t.Fatalf("key %d: %d bytes, %v, %v", n, len(v), ok, err)
				}
				if err := change(key, n); err != nil {
					t.Fatal(err)
				}
			}
			most, asked = max(most, s.memory()), asked+s.asked
			flushTable(t, store, s)
		}
		return most, asked
	}
	set := func(key []byte, n int) error { return s.Set(key, value(n)) }
	if most, _ := pass(0, false, set); most > limit/3 {
		t.Errorf("new keys take %d bytes of %d", most, limit)
	}
	if most, _ := pass(0, true, func(key []byte, _ int) error { return s.Delete(key) }); most > limit/3 {
		t.Errorf("keys that expire take %d bytes of %d", most, limit)
	}
	const others = ticks * keysPerTick
	pass(others, false, set)
	pass(others, true, set)
	if _, asked := pass(others, true, set); asked > 0 {
		t.Errorf("the store is asked for %d keys that come again and again, and fit", asked)
	}
}
