package sinkcheck

import (
	"fmt"
	"hash/maphash"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// firstTick is of a time that every system can store.
const firstTick = 1_700_000_000_000_000

// tickStep is the time between two ticks, in microseconds.
const tickStep = 10_000

// history is a view's past: how its rows changed, tick by tick. Ticks are counted from 1 here; 0 is before all.
type history struct {
	changes []change // in order
	ends    []int    // by tick, how many changes there are up to its end
	states  []uint64 // by tick, what hash gives for all rows there are at its end
	seed    maphash.Seed
}

type change struct {
	id     int64
	tick   int
	number uint64 // in its tick
	gone   bool
}

// texts are what a name ends with: what has to be quoted somewhere.
var texts = []string{"", "'", `"`, `\`, ",;\t", "\n", "é日本🙂", "{a:1}", "%s $1 ?", "NULL", " "}

func newHistory(rng *rand.Rand, changes, keys int) *history {
	h := &history{ends: []int{0}, states: []uint64{0}, seed: maphash.MakeSeed()}
	at := map[int64]int{} // by key, the tick of its row
	state, perTick := uint64(0), max(1, changes/200)
	for len(h.changes) < changes {
		tick, touched := len(h.ends), map[int64]bool{}
		for n := 1 + rng.IntN(2*perTick); n > 0; n-- {
			id := rng.Int64N(int64(keys)) + 1
			if touched[id] {
				continue
			}
			touched[id] = true
			old, there := at[id]
			c := change{id: id, tick: tick, number: uint64(len(touched)), gone: there && rng.IntN(3) == 0}
			if there {
				state -= h.hash(h.row(id, old))
			}
			if delete(at, id); !c.gone {
				at[id] = tick
				state += h.hash(h.row(id, tick))
			}
			h.changes = append(h.changes, c)
		}
		h.ends, h.states = append(h.ends, len(h.changes)), append(h.states, state)
	}
	return h
}

func (h *history) last() int { return len(h.ends) - 1 }

func (h *history) tick(t int) uint64 {
	if t == 0 {
		return 0
	}
	return firstTick + uint64(t)*tickStep
}

// index returns which tick a target says that it is at.
func (h *history) index(tick uint64) (int, error) {
	if tick == 0 {
		return 0, nil
	}
	t := (tick - firstTick) / tickStep
	if tick <= firstTick || t > uint64(h.last()) || h.tick(int(t)) != tick {
		return 0, fmt.Errorf("the target says that it is at tick %d, which it was never brought to", tick)
	}
	return int(t), nil
}

// row is what a key has since a tick.
func (h *history) row(id int64, tick int) Row {
	return Row{
		ID: id, Name: fmt.Sprintf("row %d since %d %s", id, tick, texts[(int(id)+tick)%len(texts)]),
		Amount: float64(tick) + float64(id%8)/8, At: time.UnixMicro(int64(h.tick(tick))).UTC().Truncate(time.Millisecond),
	}
}

func (h *history) hash(r Row) uint64 {
	return maphash.String(h.seed, fmt.Sprintf("%d\x00%s\x00%v\x00%d", r.ID, r.Name, r.Amount, r.At.UnixMilli()))
}

func (h *history) sum(rows []Row) (sum uint64) {
	for _, r := range rows {
		sum += h.hash(r)
	}
	return sum
}

// rows are those as of a tick, by id.
func (h *history) rows(tick int) map[int64]Row {
	out := map[int64]Row{}
	for _, c := range h.changes[:h.ends[tick]] {
		if delete(out, c.id); !c.gone {
			out[c.id] = h.row(c.id, c.tick)
		}
	}
	return out
}

// net returns the last change of each key in the ticks (from, to], in the order of the keys.
func (h *history) net(from, to int) iter.Seq2[*connect.Change, error] {
	last := map[int64]change{}
	for _, c := range h.changes[h.ends[from]:h.ends[to]] {
		last[c.id] = c
	}
	return func(yield func(*connect.Change, error) bool) {
		row := make([]record.Value, len(Columns)) // used again: who keeps it must copy
		for _, id := range slices.Sorted(maps.Keys(last)) {
			c := last[id]
			for i, f := range Columns {
				row[i] = record.Value{Type: f.Type, Null: true}
			}
			row[0] = record.Value{Type: record.BigInt, Int: c.id}
			if !c.gone {
				r := h.row(c.id, c.tick)
				row[1] = record.Value{Type: record.Text, Bytes: []byte(r.Name)}
				row[2] = record.Value{Type: record.Double, Float: r.Amount}
				row[3] = record.Value{Type: record.TimestampTZ, Int: r.At.UnixMicro()}
			}
			if !yield(&connect.Change{Delete: c.gone, Row: row, Tick: h.tick(c.tick), Number: c.number}, nil) {
				return
			}
		}
	}
}

// whole returns all rows as of a tick as changes.
func (h *history) whole(tick int) iter.Seq2[*connect.Change, error] {
	all := h.net(0, tick)
	return func(yield func(*connect.Change, error) bool) {
		for c, err := range all {
			if !c.Delete && !yield(c, err) {
				return
			}
		}
	}
}

// differences tells what a target has that it shouldn't, and lacks, for people to read.
func (h *history) differences(got []Row, tick int) (out []string) {
	want := h.rows(tick)
	for _, r := range got {
		w, ok := want[r.ID]
		switch delete(want, r.ID); {
		case !ok:
			out = append(out, fmt.Sprintf("has %+v, which has gone, or is there twice", r))
		case h.hash(w) != h.hash(r):
			out = append(out, fmt.Sprintf("has  %+v\nwant %+v", r, w))
		}
	}
	for _, w := range want {
		out = append(out, fmt.Sprintf("lacks %+v", w))
	}
	slices.Sort(out)
	return out
}
