package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// TestSharedTexts stores ticks of rows whose texts repeat, first as older versions do, then each text once, with flushes and restarts between, and reads
// the changes and the rows at all ticks.
func TestSharedTexts(t *testing.T) {
	schema := record.Schema{{Name: "id", Type: record.BigInt}, {Name: "title", Type: record.Text}, {Name: "note", Type: record.Text}}
	columns := []int{0, 1, 2}
	for seed, codec := range []*Codec{
		NewCodec(&plan.Plan{Output: schema, Key: []int{0}}), {layout: weighted, schema: schema, changes: schema, all: columns}, {layout: appended, schema: schema, changes: schema, all: columns},
	} {
		rng := rand.New(rand.NewPCG(uint64(seed), 7))
		o := Options{
			Store: memStore(t), Codec: codec, Last: true, Prefix: func(space byte) []byte { return storage.StateKey(1, 2, space, nil) },
			ReadBytes: 5000, RestBytes: 20_000, UndoBytes: 1 << 30,
		}
		p := New(o)
		p.Empty()
		p.EndHistory(1)
		w := wideRows{rng: rng, now: record.NewDelta(schema, 0)}
		deltas, past := map[ids.Tick]map[string]int64{}, map[ids.Tick]map[string]int64{}
		tick := ids.Tick(1)
		flush := func() {
			b := o.Store.(*storage.Store).NewBatch()
			defer b.Close()
			m := &internalv1.TargetProgress{Done: uint64(tick)}
			p.Write(b)
			p.Trim(b, tick, 1<<40, 1<<40, 0)
			p.Describe(m)
			if err := o.Store.(*storage.Store).Commit(b, false); err != nil {
				t.Fatal(err)
			}
			p.Written(false)
			if rng.IntN(3) > 0 {
				return
			}
			if p.SharesTexts() {
				m.Version = SharedTextsVersion
			}
			was := p.SharesTexts()
			p = New(o)
			if _, err := p.Restore(m, 1); err != nil {
				t.Fatal(err)
			}
			if p.SharesTexts() != was {
				t.Fatal("it doesn't know any more what it has stored")
			}
		}
		rounds := testsize.Pick(30, 60)
		for round := range rounds {
			p.texts.disabled = round < rounds/3
			tick += 1 + ids.Tick(rng.IntN(9))
			d := w.change(codec.layout == appended)
			deltas[tick], past[tick] = rowsOf(d), rowsOf(w.now)
			own := p.Keeps(d)
			if own {
				d = d.Clone()
			}
			if err := p.Apply(tick, d, own); err != nil {
				t.Fatal(err)
			}
			if rng.IntN(4) == 0 {
				flush()
			}
		}
		flush()
		if !p.SharesTexts() {
			t.Errorf("layout %d: no text is shared", codec.layout)
		}
		if p.Memory() > 0 { // what is read comes from the store
			p.ForgetDeltas(0)
		}
		got, all, err := p.Between(1, tick, 1<<30)
		if err != nil || !all || len(got) != len(deltas) {
			t.Fatalf("layout %d: %d ticks of %d, %v", codec.layout, len(got), len(deltas), err)
		}
		for i := range got {
			d, err := got[i].Decoded(schema)
			if err != nil || !maps.Equal(rowsOf(d), deltas[got[i].Tick]) {
				t.Fatalf("layout %d: tick %d has other rows, %v", codec.layout, got[i].Tick, err)
			}
		}
		for at, want := range past {
			if rows := readAt(t, p, at, at%2 == 0 && codec.Order() != nil); !maps.Equal(rows, want) {
				t.Fatalf("layout %d: %d rows at tick %d, not %d", codec.layout, len(rows), at, len(want))
			}
		}
	}
}

// wideRows makes changes of rows whose texts repeat.
type wideRows struct {
	rng *rand.Rand
	now *record.Delta // the rows that are there
	id  int64
}

// change returns up to 400 rows more and, unless rows only come, some fewer.
func (w *wideRows) change(onlyCome bool) *record.Delta {
	texts := []string{"", strings.Repeat("a long title ", 9), "x", fmt.Sprint("after ", w.id, strings.Repeat(".", 50))}
	d := &record.Delta{Cols: record.NewDelta(record.Schema{{Type: record.BigInt}, {Type: record.Text}, {Type: record.Text}}, 0).Cols, Weights: []int64{}}
	if !onlyCome {
		var stay, leave []int32
		for i := range int32(w.now.N) {
			if w.rng.IntN(3) == 0 {
				leave = append(leave, i)
			} else {
				stay = append(stay, i)
			}
		}
		for _, i := range leave {
			d.AppendRow(w.now, int(i), -1)
		}
		w.now = w.now.Gathered(stay)
	}
	for range w.rng.IntN(400) + 1 {
		w.id++
		d.Cols[0].AppendInt(w.id)
		d.Cols[1].AppendString(texts[w.rng.IntN(len(texts))])
		if w.rng.IntN(5) == 0 {
			d.Cols[2].AppendNull()
		} else {
			d.Cols[2].AppendString(texts[w.rng.IntN(len(texts))])
		}
		d.Weights = append(d.Weights, 1)
		d.N++
		w.now.AppendRow(d, d.N-1, 1)
	}
	return d
}

// rowsOf counts equal rows.
func rowsOf(d *record.Delta) map[string]int64 {
	out := map[string]int64{}
	for i := range d.N {
		out[string(record.AppendRow(nil, d, []int{0, 1, 2}, i))] += d.Weight(i)
	}
	return out
}

// readAt reads all rows as of a tick, and sees that they come in their order.
func readAt(t *testing.T, p *Partition, tick ids.Tick, backwards bool) map[string]int64 {
	a, err := p.AsOf(tick, nil)
	if err != nil {
		t.Fatal(err)
	}
	s, err := a.Scan(Keys{Backwards: backwards})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	out, last := map[string]int64{}, ""
	for {
		d, err := s.Next(100)
		if err != nil {
			t.Fatal(err)
		}
		if d == nil {
			return out
		}
		for i := range d.N {
			if p.o.Codec.Order() == nil {
				break
			}
			key := string(p.o.Codec.appendKey(nil, d, i))
			if last != "" && key > last == backwards || key == last {
				t.Fatalf("tick %d: a row comes out of order, backwards: %v", tick, backwards)
			}
			last = key
		}
		maps.Copy(out, rowsOf(d))
	}
}
