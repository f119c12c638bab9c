package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// TestTail compares a stateTable whose keys mostly ascend with a map, across flushes, evictions and restarts.
func TestTail(t *testing.T) {
	for seed := range testsize.Pick[uint64](6, 30) {
		rng, store := rand.New(rand.NewPCG(seed, 1)), memStore(t)
		store.AllowIngestion()
		load := func() *stateTable {
			s := newStateTable(store, storage.StateKey(1, 2, storage.SpaceState, nil))
			s.tail = &tail{}
			return s
		}
		s, want, stored, next := load(), map[string]string{}, map[string]string{}, 0
		s.complete = true
		// key is often near the highest one, on either side of it.
		key := func() []byte {
			return fmt.Appendf(nil, "k%05d", max(0, next+3-rng.IntN(1+[]int{8, 60, next}[rng.IntN(3)])))
		}
		set := func(k []byte) error {
			want[string(k)] = string(bytes.Repeat([]byte{byte(rng.IntN(256))}, rng.IntN(60)))
			return s.Set(k, []byte(want[string(k)]))
		}
		for step := range 1500 {
			s.limit = 1 + rng.IntN(4000)
			var err error
			switch k, op := key(), rng.IntN(100); {
			case step == 1400: // as at the end of a transfer
				s.dropTail()
			case op < 15:
				for n := rng.IntN(20); n > 0 && err == nil; n-- {
					next += 1 + rng.IntN(2)
					err = set(fmt.Appendf(nil, "k%05d", next))
				}
			case op < 18:
				err = set(k)
			case op < 21:
				err = s.Delete(k)
				delete(want, string(k))
			case op < 23 && want[string(k)] != "":
				err = s.Append(k, []byte("more"))
				want[string(k)] += "more"
			case op < 24:
				checkScan(t, s, want, k, nil)
			case op < 30:
				flushTable(t, store, s)
				stored = maps.Clone(want)
			case op < 32: // the disk is full
				b := store.NewBatch()
				s.write(b)
				b.Close()
			case op < 33 && step > 700 && step < 1400:
				err = s.release()
				s, want = load(), maps.Clone(stored)
			default:
				expected, exists := want[string(k)]
				v, known, ok := s.peek(k)
				if known && (ok != exists || string(v) != expected) || !known && exists && s.unstored(k) {
					t.Fatalf("seed %d, step %d: a read by key misjudges %s", seed, step, k)
				}
				if v, ok, err = s.Get(k); ok != exists || string(v) != expected {
					t.Fatalf("seed %d, step %d: %s is %q (%v), want %q (%v)", seed, step, k, v, ok, expected, exists)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		flushTable(t, store, s)
		s = load()
		checkScan(t, s, want, nil, nil)
		if err := s.release(); err != nil || store.Metrics().Ingestions == 0 {
			t.Fatalf("seed %d: %d ingestions: %v", seed, store.Metrics().Ingestions, err)
		}
	}
}

// TestLoadAfterRestart checks that ascending keys need neither lookups nor hash table entries, although the store has other keys.
func TestLoadAfterRestart(t *testing.T) {
	store := memStore(t)
	for round := range 2 {
		s := newStateTable(store, storage.StateKey(1, 2, storage.SpaceState, nil))
		s.tail, s.limit = &tail{}, 1<<20
		for i := range 100 {
			key := fmt.Appendf(nil, "k%d%03d", round, i)
			if _, ok, err := s.Get(key); ok || errors.Join(err, s.Set(key, key)) != nil {
				t.Fatalf("%s: %v, %v", key, ok, err)
			}
		}
		if s.asked > 1 || len(s.young.entries) > 1 {
			t.Errorf("%d lookups and %d entries", s.asked, len(s.young.entries))
		}
		flushTable(t, store, s)
	}
}

// TestPointsAsOf reads keys at random earlier ticks of a table, also after restarts, and compares the rows with the table's history.
func TestPointsAsOf(t *testing.T) {
	schema := record.Schema{{Name: "id", Type: record.BigInt}}
	rng, state, codec := rand.New(rand.NewPCG(1, 1)), memStore(t), NewCodec(plan.TableRows(1, "t", schema, []int{0}))
	keyOf := func(id int64) []byte {
		return record.AppendOrderedValue(nil, record.Value{Type: record.BigInt, Int: id})
	}
	var p *Partition
	saved, history := &internalv1.TargetProgress{}, []map[int64]bool{{}}
	for tick := ids.Tick(1); tick < 200; tick++ {
		var err error
		if tick%7 == 1 {
			p = New(Options{Store: state, Last: true, Codec: codec, UndoBytes: 1 << 20, Prefix: func(space byte) []byte { return storage.StateKey(1, 1, space, nil) }})
			p.SetLimit(1 << 20)
			_, err = p.Restore(saved, 0)
		}
		rows, id, out := maps.Clone(history[tick-1]), rng.Int64N(60), record.NewDelta(schema, 1)
		out.Cols[0].AppendInt(id)
		out.N, rows[id] = 1, !rows[id]
		if key := append([]byte{1}, keyOf(id)...); rows[id] {
			err = errors.Join(err, p.State().Set(key, record.AppendRow(nil, out, []int{0}, 0)))
		} else {
			out.Weights, err = []int64{-1}, errors.Join(err, p.State().Delete(key))
		}
		history, err = append(history, rows), errors.Join(err, p.Apply(tick, out, false))
		if tick%7 == 0 {
			b := state.NewBatch()
			p.Write(b)
			p.Trim(b, tick, maxTick/2, 1<<30, 0)
			p.Describe(saved)
			saved.Done, err = uint64(tick), errors.Join(err, state.Commit(b, false))
			p.Written(false)
			b.Close()
		}
		if err := errors.Join(err, p.Release()); err != nil {
			t.Fatal(err)
		}
		for range 20 {
			at, first, keys, want := tick-ids.Tick(rng.IntN(min(int(tick), 12))), rng.Int64N(60), [][]byte{}, ""
			for id, end := first, first+1+rng.Int64N(2)*2*fewLookups; id < end; id++ {
				if keys = append(keys, keyOf(id)); history[at][id] {
					want += fmt.Sprint(id, " ")
				}
			}
			found, err := p.Points(at, keys, rng.IntN(2) == 0)
			if err != nil {
				t.Fatal(err)
			}
			d, _, err := found.Rows()
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, id := range d.Cols[0].Ints {
				got += fmt.Sprint(id, " ")
			}
			if got != want {
				t.Fatalf("at tick %d, tick %d has the rows %q, want %q", tick, at, got, want)
			}
		}
	}
}
