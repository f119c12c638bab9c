package core

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// TestRecoverUnsafe loses all in-sync replicas of some partitions for good while the cluster keeps its quorum, and has
// another node take them over as an operator's choice.
func TestRecoverUnsafe(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	servers := []*process.Node{serve(t, "n1", "--replicas", "1", "--partitions", "32")} // each partition on one node only; so many that each node has some
	for i := 2; i <= 4; i++ {
		servers = append(servers, serve(t, fmt.Sprint("n", i), "--join", servers[0].Gossip))
	}
	waitInSync(t, servers[0], 1)
	last := servers[3]
	c := process.Dial(t, addresses(servers...))
	sql(t, servers[0].GRPC, "CREATE STREAM s (k BIGINT) WITH (format = 'json', key = 'k')")
	write := func(from int) {
		t.Helper()
		p, err := c.Producer(t.Context(), "s", client.WithTimeout(stepTimeout))
		if err != nil {
			t.Fatal(err)
		}
		for k := range 1000 {
			if err := p.Send(t.Context(), nil, fmt.Appendf(nil, `{"k":%d}`, from+k), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	held := map[uint32]bool{}
	eventually(t, func() string { // partitions have moved there, and no more do
		st := status(t, last.GRPC)
		clear(held)
		for _, p := range st.Partitions {
			if p.Primary == "n4" {
				held[p.Id] = true
			}
		}
		if len(held) == 0 || st.Moves > 0 {
			return fmt.Sprintf("n4 has %d partitions, %d are moving", len(held), st.Moves)
		}
		return ""
	})
	write(0)
	recover := func(p uint32, extra ...string) result {
		return cli(t, nil, append([]string{"cluster", "recover", "--addr", servers[0].GRPC, "--partition", fmt.Sprint(p), "--node", "n1"}, extra...)...)
	}
	for p := range held {
		if r := recover(p, "--unsafe"); r.code != 1 || !strings.Contains(r.err, "nothing needs to be forced") {
			t.Errorf("of a partition whose replica lives: %+v", r)
		}
	}
	last.Kill()
	eventually(t, func() string {
		if st := nodeState(t, servers[0], "n4"); st != "dead" {
			return "n4 is " + st
		}
		return ""
	})
	clear(held) // more may have moved there since
	for _, p := range status(t, servers[0].GRPC).Partitions {
		if slices.Contains(p.Replicas, "n4") {
			held[p.Id] = true
		}
	}
	for p := range held {
		if r := recover(p); r.code != 1 || !strings.Contains(r.err, "nothing was changed") || !strings.Contains(r.err, "n4") {
			t.Errorf("without --unsafe: %+v", r)
		}
		if r := recover(p, "--unsafe"); r.code != 0 || !strings.Contains(r.err, "lost") || !strings.Contains(r.out, "n1") {
			t.Errorf("with it: %+v", r)
		}
	}
	write(1000) // everything takes appends again
	if r := cli(t, nil, "cluster", "remove", "n4", "--addr", servers[0].GRPC); r.code != 0 {
		t.Errorf("remove: %+v", r)
	}
	waitInSync(t, servers[0], 1)
	n := fmt.Sprint(one(t, servers[0].GRPC, fmt.Sprintf("SET min_tick = %d; SELECT count(*) AS n FROM s", c.SeenTick()))["n"])
	if n == "2000" || len(n) != 4 {
		t.Errorf("%s records are there", n)
	}
}

// TestLostMajority loses the disks of two of three nodes, and with them the majority of the Raft voters: the third goes on
// alone as an operator wants it, with all that was acknowledged, and new nodes join it.
func TestLostMajority(t *testing.T) {
	t.Parallel()
	servers := cluster(t, 3)
	left, lost := servers[0], servers[1:]
	sql(t, left.GRPC, `CREATE STREAM s (k BIGINT) WITH (format = 'json', key = 'k');
		CREATE MATERIALIZED VIEW v AS SELECT k % 10 AS d, count(*) AS n FROM s GROUP BY k % 10`)
	write := func(from int) uint64 {
		t.Helper()
		c, err := client.Dial(t.Context(), []string{left.GRPC})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		p, err := c.Producer(t.Context(), "s", client.WithTimeout(2*stepTimeout))
		if err != nil {
			t.Fatal(err)
		}
		for k := range 1000 {
			if err := p.Send(t.Context(), nil, fmt.Appendf(nil, `{"k":%d}`, from+k), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		return c.SeenTick()
	}
	write(0)
	recover := func(extra ...string) result {
		return cli(t, nil, append([]string{"cluster", "recover-majority", "--data", left.Dir}, extra...)...)
	}
	if r := recover("--unsafe"); r.code != 1 || !strings.Contains(r.err, "in use") {
		t.Errorf("of a node that runs: %+v", r)
	}
	for _, s := range lost {
		s.Kill()
	}
	eventually(t, func() string { // the one that is left tells what it takes
		r := cli(t, nil, "cluster", "status", "--addr", left.GRPC)
		if !strings.Contains(r.out, "this node finds no leader: 1 of 3 voters answer it, and a majority is needed. If n2, n3 are running") || strings.Count(r.out, "suspect") != 2 {
			return r.out + r.err
		}
		return ""
	})
	left.Kill()
	for _, s := range lost {
		if err := os.RemoveAll(s.Dir); err != nil {
			t.Fatal(err)
		}
	}
	if r := cli(t, nil, "cluster", "recover-majority", "--data", lost[0].Dir, "--unsafe"); r.code != 1 || !strings.Contains(r.err, "is not the data directory") {
		t.Errorf("of no folder: %+v", r)
	}
	if r := recover(); r.code != 1 || !strings.Contains(r.err, "nothing was changed") || !strings.Contains(r.out, "n2") || !strings.Contains(r.out, "8 of 8") {
		t.Errorf("without --unsafe: %+v", r)
	}
	if r := recover("--unsafe"); r.code != 0 || !strings.Contains(r.out, "now the only voter") || !strings.Contains(r.err, "repeat recent ERASE, REVOKE") {
		t.Fatalf("with it: %+v", r)
	}
	left.Restart()
	eventually(t, func() string {
		if r := cli(t, nil, "sql", "--addr", left.GRPC, "-c", "SHOW PROBLEMS"); !strings.Contains(r.out, "forced_recovery") || !strings.Contains(r.out, "revoked privileges") {
			return r.out + r.err
		}
		return ""
	})
	for _, s := range lost {
		eventually(t, func() string {
			if st := nodeState(t, left, s.Name); st != "dead" {
				return s.Name + " is " + st
			}
			return ""
		})
		if r := cli(t, nil, "cluster", "remove", s.Name, "--addr", left.GRPC); r.code != 0 {
			t.Fatalf("remove: %+v", r)
		}
	}
	tick := write(1000)
	for _, s := range lost {
		s.Args = []string{"--join", left.Gossip}
		s.Restart()
	}
	waitInSync(t, left, 3)
	for _, s := range servers {
		for _, q := range []string{"SELECT count(*) AS n FROM s", "SELECT sum(n) AS n FROM v"} {
			if n := one(t, s.GRPC, fmt.Sprintf("SET min_tick = %d; %s", tick, q))["n"]; fmt.Sprint(n) != "2000" {
				t.Errorf("%s on %s: %v", q, s.Name, n)
			}
		}
	}
	eventually(t, func() string {
		voters := 0
		for _, n := range status(t, left.GRPC).Nodes {
			if n.State == "alive" && n.Voter {
				voters++
			}
		}
		if voters != 3 {
			return fmt.Sprintf("%d nodes that live vote, not 3", voters)
		}
		return ""
	})
}
