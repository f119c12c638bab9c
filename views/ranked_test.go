package views

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// TestRankedReads reads the rows that the state of a top-N has, all of them, by their groups and by their whole keys, at several ticks. Each
// group is a read of its own, also one whose rows have all changed since.
func TestRankedReads(t *testing.T) {
	c := newTestCluster(t, 2, 4, func(cfg *Config) { cfg.ReadBytes = 1 })
	rng := rand.New(rand.NewPCG(3, 3))
	v := highest()
	if !store.NewCodec(v.plan).Ranked() {
		t.Fatal("the view has rows of its own")
	}
	m := c.createView(100, v, false)
	var ticks []ids.Tick
	for range 12 {
		c.fill(rng, 1, 20)
		ticks = append(ticks, c.tick)
	}
	for _, tick := range []ids.Tick{ticks[11], ticks[6], ticks[0]} {
		c.check(100, v, m, tick)
		all := v.naive(m, tick)
		for _, k := range []string{"k1", "k7", "", "none"} {
			for place := range int64(5) { // 0: all of the group
				key := []record.Value{{Type: record.Text, Bytes: []byte(k), Null: k == ""}}
				begin := ""
				if place > 0 {
					key = append(key, record.Value{Type: record.BigInt, Int: place})
					begin = fmt.Sprint(place)
				}
				want := maps.Clone(all)
				maps.DeleteFunc(want, func(row string, _ int64) bool {
					return !strings.HasPrefix(row, begin) || strings.Split(row, "|")[1] != null(k)
				})
				read, points := map[string]int64{}, map[string]int64{}
				for p := range ids.PartitionID(4) {
					rt := c.primary(p).rt
					err := rt.Reader().Read(t.Context(), 100, p, tick, key, func(d *record.Delta) error { addRows(read, d); return nil })
					if err == nil && place > 0 {
						scan := &plan.Scan{Keys: []plan.KeyRead{{Partition: uint32(p), Key: key}}}
						err = rt.Reader().ReadScan(t.Context(), 100, p, tick, scan, false, nil, func(d *record.Delta) error { addRows(points, d); return nil })
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				if !maps.Equal(read, want) || place > 0 && !maps.Equal(points, want) {
					t.Errorf("place %d of %q at %d is\n  %s\nby its key\n  %s\nwant\n  %s", place, k, tick, show(read), show(points), show(want))
				}
			}
		}
	}
}
