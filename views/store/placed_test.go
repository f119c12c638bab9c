package store

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// TestPlaced: deltas, and rows that only come and stand for them, are the same whether their blocks are in memory, lie in the store or are stored, also after
// some were given up that weren't stored.
func TestPlaced(t *testing.T) {
	schema := record.Schema{{Name: "n", Type: record.BigInt}, {Name: "text", Type: record.Text}}
	for seed := range testsize.Pick[uint64](2, 6) {
		rng := rand.New(rand.NewPCG(seed, 1))
		state := memStore(t)
		open := func() *Partition {
			p := New(Options{
				Store: state, Partition: 1, Last: true, Codec: &Codec{layout: []rowLayout{appended, weighted}[seed%2], schema: schema, changes: schema, all: []int{0, 1}},
				Prefix: func(space byte) []byte { return storage.StateKey(1, 1, space, nil) },
			})
			p.SetLimit(1 << 20)
			return p
		}
		p := open()
		ends, saved := map[ids.Tick]int64{}, &internalv1.TargetProgress{} // the number of the first row behind a tick
		tick, next, placed := ids.Tick(0), int64(0), false
		check := func() {
			t.Helper()
			after := ids.Tick(rng.IntN(int(tick) + 1))
			got, all, err := p.Between(after, tick, 1<<30)
			if err != nil || !all || len(got) != int(tick-after) {
				t.Fatalf("seed %d: %d deltas in (%d, %d], %v, %v", seed, len(got), after, tick, all, err)
			}
			for _, td := range got {
				d, err := td.Decoded(schema)
				if err != nil || int64(d.N) != ends[td.Tick]-ends[td.Tick-1] {
					t.Fatalf("seed %d, tick %d: %v, %v", seed, td.Tick, d, err)
				}
				for i := range d.N {
					if n := ends[td.Tick-1] + int64(i); d.Cols[0].Ints[i] != n || string(d.Cols[1].At(i)) != text(n) {
						t.Fatalf("seed %d, tick %d: row %d is %d, %q", seed, td.Tick, i, d.Cols[0].Ints[i], d.Cols[1].At(i))
					}
				}
			}
		}
		for range 40 {
			d := record.NewDelta(schema, 0)
			d.N = 1 + rng.IntN([]int{10, 3000, 20000}[rng.IntN(3)])
			for i := range d.N {
				d.Cols[0].AppendInt(next + int64(i))
				d.Cols[1].AppendBytes([]byte(text(next + int64(i))))
			}
			tick, next = tick+1, next+int64(d.N)
			ends[tick] = next
			if err := p.Apply(tick, d, p.Keeps(d) || rng.IntN(4) == 0); err != nil {
				t.Fatal(err)
			}
			if err := p.Release(); err != nil {
				t.Fatal(err)
			}
			placed = placed || p.PlacedBytes() > 0
			check()
			switch rng.IntN(6) {
			case 0, 1:
				b := state.NewBatchOf(p.BatchBytes(0))
				p.Write(b)
				p.Trim(b, tick, 1000, 1<<30, 0)
				p.Describe(saved)
				saved.Done = uint64(tick)
				if err := state.Commit(b, false); err != nil {
					t.Fatal(err)
				}
				b.Close()
				p.Written(false)
				check()
			case 2:
				p.Discard()
				p = open()
				if _, err := p.Restore(saved, 0); err != nil {
					t.Fatal(err)
				}
				tick, next = ids.Tick(saved.Done), ends[ids.Tick(saved.Done)]
				check()
			}
		}
		if p.GiveUp(); !placed || p.PlacedBytes() != 0 {
			t.Errorf("seed %d: no block has been placed, or %d bytes still are", seed, p.PlacedBytes())
		}
	}
}

// TestPlacedDeltasOverlap: a replica gets the blocks of primaries that have flushed at different ticks, each of which goes on from before what it has.
// Every tick is read once, from wherever one begins.
func TestPlacedDeltasOverlap(t *testing.T) {
	schema := record.Schema{{Name: "n", Type: record.BigInt}}
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 1))
		state := memStore(t)
		open := func() *deltaLog {
			return &deltaLog{prefix: storage.StateKey(3, 4, storage.SpaceDeltas, nil), p: 4, placer: state.Place}
		}
		var all []ids.Tick
		for range 8 {
			has := len(all)
			from, upto := has-rng.IntN(min(has, 6)+1), has+rng.IntN(6)
			l := open()
			for tick := ids.Tick(from + 1); tick <= ids.Tick(upto); tick++ {
				d := record.NewDelta(schema, 0)
				d.N = []int{1, storage.LargeBytes / 8}[rng.IntN(2)]
				for range d.N {
					d.Cols[0].AppendInt(int64(tick))
				}
				if l.add(tick, d); int(tick) > has {
					all = append(all, tick)
				}
			}
			b := state.NewBatch()
			l.write(b, ids.Tick(upto), 1000, 1<<30, 0)
			if err := state.Commit(b, false); err != nil {
				t.Fatal(err)
			}
			b.Close()
			l.written()
		}
		l, last := open(), ids.Tick(len(all))
		if err := l.load(state); err != nil {
			t.Fatal(err)
		}
		for after := range last {
			if err := checkBetween(l, state, all, after, last, 1<<30); err != nil {
				t.Fatalf("seed %d, after %d: %v", seed, after, err)
			}
		}
	}
}

// TestUnstoredDeltasCount: a stage with little state and much output is flushed for the sake of that.
func TestUnstoredDeltasCount(t *testing.T) {
	schema := record.Schema{{Name: "n", Type: record.BigInt}}
	state := memStore(t)
	p := New(Options{Store: state, Codec: NewStageCodec(schema), Prefix: func(space byte) []byte { return storage.StateKey(1, 1, space, nil) }})
	d := record.NewDelta(schema, 0)
	for d.N = 0; d.N < 1000; d.N++ {
		d.Cols[0].AppendInt(int64(d.N))
	}
	for tick := range ids.Tick(10) {
		if err := p.Apply(tick+1, d, tick%2 == 0); err != nil {
			t.Fatal(err)
		}
	}
	if n := p.UnstoredBytes(); n < 10*8*d.N {
		t.Errorf("ten deltas of %d numbers count as %d bytes", d.N, n)
	}
	b := state.NewBatch()
	defer b.Close()
	p.Trim(b, 10, 0, 1<<30, 0)
	if err := state.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	if p.Written(false); p.UnstoredBytes() != 0 {
		t.Errorf("%d bytes are left after a flush", p.UnstoredBytes())
	}
}

// text is that of row n: some are there often.
func text(n int64) string {
	return string([]byte("the text of a row that is long enough")[n%7 : 20+n%17])
}
