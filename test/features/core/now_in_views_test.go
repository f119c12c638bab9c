package core

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// TestNowMoves: a row leaves a view when now() has passed it, in the tick that is that time, on whichever node one looks.
func TestNowMoves(t *testing.T) {
	t.Parallel()
	first := serve(t, "n1")
	servers := []*process.Node{first, serve(t, "n2", "--join", first.Gossip), serve(t, "n3", "--join", first.Gossip)}
	waitInSync(t, first, 3)
	c := process.Dial(t, []string{addresses(servers...)[0]})
	exec := func(text string) uint64 {
		t.Helper()
		res, err := c.Exec(t.Context(), text)
		if err != nil {
			t.Fatal(err)
		}
		return res.Tick
	}
	exec("CREATE TABLE seen (id BIGINT PRIMARY KEY, at TIMESTAMPTZ)")
	exec("CREATE MATERIALIZED VIEW fresh AS SELECT id, at FROM seen WHERE at > now() - INTERVAL '300 milliseconds'")
	there := map[int64]int64{} // when each row came
	rounds, inserted, left := 0, uint64(0), 0
	for change, err := range c.Subscribe(t.Context(), "fresh") {
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range change.Rows {
			id, at, tick := r.Values[0].Int, r.Values[1].Int, int64(change.Tick)
			if r.Weight > 0 {
				there[id] = at
				continue
			}
			left++
			if late := tick - (at + 300_000); there[id] != at || late < 0 || late >= 10_000 {
				t.Errorf("row %d left %v after its time", id, time.Duration(late)*time.Microsecond)
			}
		}
		if change.Tick < inserted || left < len(there) {
			continue
		}
		if left >= 20 {
			acknowledge(t, int64(change.Tick))
			break
		}
		// A busy machine may need so long for the statement that the time of some rows is over when they come.
		rounds++
		inserted = exec(fmt.Sprintf("INSERT INTO seen SELECT %d + i, now() + i * INTERVAL '37 milliseconds' FROM generate_series(1, 20) AS i", 100*rounds))
	}
	for _, s := range servers {
		if n := one(t, s.GRPC, "SELECT count(*) AS n FROM fresh")["n"]; fmt.Sprint(n) != "0" {
			t.Errorf("%s still has %v rows", s.Name, n)
		}
	}
}
