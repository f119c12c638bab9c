package probe

import (
	"bytes"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
)

var schema = record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: record.BigInt}}

const keyCount = 3 * keysAtOnce

// busyTable may end a tick whenever it is asked for changes.
type busyTable struct {
	t        *testing.T
	rng      *rand.Rand
	versions []map[int64]int64 // by tick
	deltas   []*record.Delta   // of the ticks from 1
}

func appendRow(d *record.Delta, k, v, weight int64) {
	d.Cols[0].AppendInt(k)
	d.Cols[1].AppendInt(v)
	d.N, d.Weights = d.N+1, append(d.Weights, weight)
}

func encode(k int64) []byte {
	return record.AppendOrdered(nil, &record.Column{Type: record.BigInt, N: 1, Ints: []int64{k}}, 0)
}

func (b *busyTable) advance() {
	rows, d := maps.Clone(b.versions[len(b.deltas)]), record.NewDelta(schema, 0)
	for _, n := range b.rng.Perm(keyCount)[:60] {
		k := int64(n)
		old, existed := rows[k]
		if delete(rows, k); b.rng.IntN(3) > 0 {
			rows[k] = int64(len(b.versions))
			appendRow(d, k, rows[k], 1)
		}
		if existed {
			appendRow(d, k, old, -1)
		}
	}
	b.versions, b.deltas = append(b.versions, rows), append(b.deltas, d)
}

func (b *busyTable) ChangesAfter(_ context.Context, tick ids.Tick, fn func(ids.Tick, *record.Delta) error) (all bool, err error) {
	if b.rng.IntN(2) == 0 {
		b.advance()
	}
	end := min(int(tick)+3, len(b.deltas))
	for ; int(tick) < end && err == nil; tick++ {
		err = fn(tick+1, b.deltas[tick])
	}
	return end == len(b.deltas), err
}

func (b *busyTable) Points(_ context.Context, tick ids.Tick, keys [][]byte) (*record.Delta, error) {
	if int(tick) < len(b.deltas) {
		b.t.Errorf("a lookup at tick %d would undo %d deltas again", tick, len(b.deltas)-int(tick))
	}
	d, decoded := record.NewDelta(schema, 0), record.NewColumn(record.BigInt, 0)
	for i, key := range keys {
		if _, err := record.DecodeOrdered(key, &decoded); err != nil {
			return nil, err
		}
		if v, ok := b.versions[tick][decoded.Ints[i]]; ok {
			appendRow(d, decoded.Ints[i], v, 1)
		}
	}
	return d, nil
}

// Among reads an index on v.
func (b *busyTable) Among(_ context.Context, tick ids.Tick, _ []int, values [][]byte, fn func(*record.Delta) error) error {
	if int(tick) < len(b.deltas) {
		b.t.Errorf("a lookup at tick %d would undo %d deltas again", tick, len(b.deltas)-int(tick))
	}
	d := record.NewDelta(schema, 0)
	for k, v := range b.versions[tick] {
		if slices.ContainsFunc(values, func(value []byte) bool { return bytes.Equal(value, encode(v)) }) {
			appendRow(d, k, v, 1)
		}
	}
	return fn(d)
}

func TestReadIndexWhileTheTableAdvances(t *testing.T) {
	table := &busyTable{t: t, rng: rand.New(rand.NewPCG(1, 0)), versions: []map[int64]int64{{}}}
	for round := range 60 {
		req := &Request{Tick: ids.Tick(max(len(table.deltas)-round%3*10, 0)), Index: []int{1}, Columns: []int{1, 0}}
		for v := int64(0); v < 1000; v += 2 {
			req.Keys = append(req.Keys, encode(v))
		}
		excess := map[[2]int64]int64{}
		for k, v := range table.versions[req.Tick] {
			excess[[2]int64{k, v}] = v%2 - 1
		}
		err := Read(t.Context(), table, req, func(d *record.Delta) error {
			for i := range d.N {
				excess[[2]int64{d.Cols[1].Ints[i], d.Cols[0].Ints[i]}] += d.Weight(i)
			}
			return nil
		})
		if maps.DeleteFunc(excess, func(_ [2]int64, n int64) bool { return n == 0 }); err != nil || len(excess) > 0 {
			t.Fatalf("tick %d has the wrong weights %v (%v)", req.Tick, excess, err)
		}
	}
}

func TestReadWhileTheTableAdvances(t *testing.T) {
	table := &busyTable{t: t, rng: rand.New(rand.NewPCG(1, 0)), versions: []map[int64]int64{{}}}
	view := &graph.View{Plan: &plan.Plan{Key: []int{0}}}
	for round := range 60 {
		req := &Request{View: view, Tick: ids.Tick(max(len(table.deltas)-round%3*10, 0)), Columns: []int{1, 0}}
		for _, k := range table.rng.Perm(keyCount) {
			req.Keys = append(req.Keys, encode(int64(k)))
		}
		got := map[int64]int64{}
		err := Read(t.Context(), table, req, func(d *record.Delta) error {
			for i := range d.N {
				got[d.Cols[1].Ints[i]] += d.Cols[0].Ints[i] * d.Weight(i)
			}
			return nil
		})
		if want := table.versions[req.Tick]; err != nil || !maps.Equal(got, want) {
			t.Fatalf("tick %d has %d rows, want %d with other values (%v)", req.Tick, len(got), len(want), err)
		}
	}
}
