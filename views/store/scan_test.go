package store

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// changingRows applies random ticks to a partition with the columns id and value, and remembers its rows at each tick.
type changingRows struct {
	*Partition
	t       *testing.T
	rng     *rand.Rand
	store   *storage.Store
	history []map[int64]int64
	last    ids.Tick // with output
}

var idAndValue = record.Schema{{Name: "id", Type: record.BigInt}, {Name: "value", Type: record.BigInt}}

func newChangingRows(t *testing.T, seed uint64, codec *Codec) *changingRows {
	c := &changingRows{t: t, rng: rand.New(rand.NewPCG(seed, 1)), store: memStore(t), history: []map[int64]int64{{}}}
	c.Partition = New(Options{
		Store: c.store, Last: true, Codec: codec, UndoBytes: 1 << 24, ReadBytes: 1 << 10, RestBytes: 1 << 10,
		Prefix: func(space byte) []byte { return storage.StateKey(1, 1, space, nil) },
	})
	c.SetLimit(1 << 20)
	return c
}

// tick inserts, updates or deletes the rows with count consecutive IDs.
func (c *changingRows) tick(first int64, count int) {
	tick, rows, out := ids.Tick(len(c.history)), maps.Clone(c.history[len(c.history)-1]), record.NewDelta(idAndValue, 0)
	var err error
	change := func(id, weight int64) {
		out.Cols[0].AppendInt(id)
		out.Cols[1].AppendInt(rows[id])
		out.N, out.Weights = out.N+1, append(out.Weights, weight)
		switch key := record.AppendOrdered([]byte{1}, &out.Cols[0], out.N-1); {
		case c.o.Codec.upserted == nil:
		case weight > 0:
			err = errors.Join(err, c.State().Set(key, record.AppendRow(nil, out, []int{0, 1}, out.N-1)))
		default:
			err = errors.Join(err, c.State().Delete(key))
		}
		c.last = tick
	}
	for id := first; id < first+int64(count); id++ {
		if _, ok := rows[id]; ok {
			change(id, -1)
			delete(rows, id)
		}
		if c.rng.IntN(3) > 0 {
			rows[id] = int64(tick)
			change(id, 1)
		}
	}
	if err := errors.Join(err, c.Apply(tick, out, false), c.Release()); err != nil {
		c.t.Fatal(err)
	}
	c.history = append(c.history, rows)
}

func (c *changingRows) flush() {
	b := c.store.NewBatch()
	defer b.Close()
	c.Write(b)
	c.Trim(b, ids.Tick(len(c.history)-1), maxTick/2, 1<<30, 0)
	if err := c.store.Commit(b, false); err != nil {
		c.t.Fatal(err)
	}
	c.Written(false)
}

func (c *changingRows) recentTick() ids.Tick {
	return ids.Tick(max(len(c.history)-1-c.rng.IntN(2)*c.rng.IntN(6), 0))
}

func (c *changingRows) scan(at *AsOf, keys Keys) *record.Delta {
	rows := c.o.Codec.newRows()
	s, err := at.Scan(keys)
	if err == nil {
		err = s.Drain(c.t.Context(), 7, func(d *record.Delta) error { rows.AppendAll(d); return nil })
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return rows
}

// check compares the rows with IDs from low to high with those of a tick. The rows of a keyed partition must be in order.
func (c *changingRows) check(rows *record.Delta, tick ids.Tick, low, high int64, backwards bool) {
	c.t.Helper()
	var got, want []string
	for i := range rows.N {
		if id := rows.Cols[0].Ints[i]; id >= low && id <= high {
			got = append(got, fmt.Sprintf("%04d=%d*%d", id, rows.Cols[1].Ints[i], rows.Weight(i)))
		}
	}
	for id, value := range c.history[tick] {
		if id >= low && id <= high {
			want = append(want, fmt.Sprintf("%04d=%d*1", id, value))
		}
	}
	if slices.Sort(want); backwards {
		slices.Reverse(want)
	} else if c.o.Codec.layout != keyed {
		slices.Sort(got)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("at tick %d, tick %d has the rows\n%v, want\n%v", len(c.history)-1, tick, got, want)
	}
}

// TestScanOfUnstoredRows scans ranges of a table, and flushes only when the scan asks for it, or at random.
func TestScanOfUnstoredRows(t *testing.T) {
	c := newChangingRows(t, 1, NewCodec(plan.TableRows(1, "t", idAndValue, []int{0})))
	top, served, refused := int64(1), 0, 0
	for range 300 {
		if count := c.rng.IntN(40); c.rng.IntN(3) == 0 {
			c.tick(top, count)
			top += int64(count)
		} else {
			c.tick(c.rng.Int64N(top), count)
		}
		tick, low := c.recentTick(), c.rng.Int64N(top)
		high := low + c.rng.Int64N(1+[]int64{30, top}[c.rng.IntN(2)])
		keys, err := c.o.Codec.Keys(nil, &record.Value{Type: record.BigInt, Int: low}, &record.Value{Type: record.BigInt, Int: high})
		if keys.Backwards = c.rng.IntN(2) == 0; err != nil {
			t.Fatal(err)
		}
		held := c.acquire() // a scan that is still running must not lend its snapshot to one after the flush
		at, err := c.UnstoredAsOf(tick, keys)
		if served++; at == nil && err == nil {
			c.flush()
			served, refused = served-1, refused+1
			at, err = c.AsOf(tick, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		if c.free(held); c.rng.IntN(60) == 0 {
			c.flush()
		}
		c.check(c.scan(at, keys), tick, low, high, keys.Backwards)
	}
	if served < 250 || refused == 0 {
		t.Errorf("%d scans needed no flush, and %d did", served, refused)
	}
}

// TestSmallRows polls a partition whose size crosses the bound in both directions.
func TestSmallRows(t *testing.T) {
	keyedView := &Codec{layout: keyed, schema: idAndValue, changes: idAndValue, all: []int{0, 1}, key: []int{0}, named: []int{0}, rest: []int{1}}
	for _, codec := range []*Codec{NewCodec(plan.TableRows(1, "t", idAndValue, []int{0})), keyedView, NewStageCodec(idAndValue)} {
		c, served, large := newChangingRows(t, 2, codec), 0, 0
		for range 400 {
			c.tick(c.rng.Int64N(maxSmallRows*3/2), c.rng.IntN(30))
			tick := c.recentTick()
			rows := c.SmallAsOf(tick, c.last)
			if served++; rows == nil {
				served--
				c.flush()
				at, err := c.AsOf(tick, nil)
				if err != nil {
					t.Fatal(err)
				}
				rows = c.scan(at, Keys{})
				if small := c.NewSmallRows(tick); small != nil {
					small.Add(rows)
					c.KeepSmallRows(small)
				} else {
					large++
				}
			}
			c.check(rows, tick, 0, 1<<20, false)
		}
		if served < 50 || large == 0 {
			t.Errorf("layout %d: %d reads needed no scan, and %d had too many rows", codec.layout, served, large)
		}
	}
}

func TestSmallRowsEndWithTheHistory(t *testing.T) {
	c := newChangingRows(t, 3, NewStageCodec(idAndValue))
	c.KeepSmallRows(c.NewSmallRows(0))
	c.tick(0, 10)
	if c.SmallAsOf(0, c.last) == nil {
		t.Fatal("the rows were not kept")
	}
	if c.deltas.floor = 1; c.SmallAsOf(0, c.last) != nil {
		t.Error("a tick that is no longer retained can be read")
	}
}
