package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// startZones starts n1, n2 and so on, each in the zone that a letter names, and waits until their placement has settled.
func startZones(t *testing.T, zones string, args ...string) (nodes []*process.Node) {
	for i, zone := range zones {
		own := []string{"--name", fmt.Sprint("n", i+1), "--zone", string(zone)}
		if i > 0 {
			own = append(own, "--join", nodes[0].Gossip)
		}
		nodes = append(nodes, process.Start(t, append(own, args...)...))
	}
	await(t, nodes[0], "all nodes have primaries", func(d *millracev1.DescribeResponse) bool {
		return len(d.Nodes) == len(zones) && len(d.Moves) == 0 && !slices.ContainsFunc(d.Nodes, func(n *millracev1.Node) bool { return n.Primaries == 0 })
	})
	return nodes
}

func await(t *testing.T, n *process.Node, what string, done func(*millracev1.DescribeResponse) bool) (d *millracev1.DescribeResponse) {
	t.Helper()
	process.Eventually(t, func() (err error) {
		if d, err = n.Describe(); err != nil || !done(d) {
			return fmt.Errorf("still waiting until %s: %v, %v", what, d, err)
		}
		return nil
	})
	return d
}

func awaitProblem(t *testing.T, n *process.Node, texts ...string) {
	t.Helper()
	process.Eventually(t, func() error {
		rows, err := n.Try("SHOW PROBLEMS")
		if err != nil || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(fmt.Sprint(rows), text) }) {
			return fmt.Errorf("want %q among the problems %v: %v", texts, rows, err)
		}
		return nil
	})
}

// The nodes join zone by zone, so the first voters are all in one.
func TestClusterSurvivesAZone(t *testing.T) {
	nodes := startZones(t, "aaabbc")
	last := nodes[5]
	d := await(t, last, "it survives the loss of each zone", func(d *millracev1.DescribeResponse) bool {
		return len(d.Zones) == 3 && !slices.ContainsFunc(d.Zones, func(z *millracev1.Zone) bool { return z.Risk != "" })
	})
	if len(d.Partitions) != 32 {
		t.Errorf("without --partitions, six nodes have %d partitions", len(d.Partitions))
	}
	last.SQL("CREATE STREAM s (k INT) WITH (key = 'k'); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM s; INSERT INTO s SELECT generate_series(1, 500)")
	for _, n := range nodes[:3] {
		n.Kill()
	}
	await(t, last, "the others have taken over", func(d *millracev1.DescribeResponse) bool {
		return d.Leader > "n3" && !slices.ContainsFunc(d.Partitions, func(p *millracev1.Partition) bool { return p.Primary <= "n3" || len(p.InSync) != 2 })
	})
	last.SQL("INSERT INTO s SELECT generate_series(1, 500)")
	last.Await("SELECT n FROM v", "[[1000]]")
}

func TestZoneAtRiskIsReported(t *testing.T) {
	t.Parallel()
	first := startZones(t, "aab")[0]
	awaitProblem(t, first, "zone_at_risk", "the loss of zone a: only 1 of 3 voters would remain")
	if out, _ := first.MustCommand("cluster", "status"); !strings.Contains(out, "no: only 1 of 3 voters") {
		t.Errorf("the status lacks the risk:\n%s", out)
	}
}

// Two nodes that share a partition are killed. That partition has no quorum, but no object of the test uses it.
func TestReadsDependOnlyOnTheirPartitions(t *testing.T) {
	nodes := startZones(t, "abcabc", "--partitions", "24", "--replace-after", "1h")
	named := func(name string) *process.Node { return nodes[name[1]-'1'] }
	nodes[0].SQL(`CREATE STREAM wide (k INT) WITH (key = 'k'); INSERT INTO wide SELECT generate_series(1, 1000);
		CREATE TABLE t (k INT PRIMARY KEY) WITH (partitions = 1);
		CREATE MATERIALIZED VIEW of_table WITH (partitions = 1) AS SELECT count(*) AS n FROM t`)
	// A narrow stream begins at a partition that follows from its ID, so one of these is in the table's.
	var stream string
	for i := 0; stream == "" && i < 200; i++ {
		size := func() uint64 {
			return await(t, nodes[0], "", func(*millracev1.DescribeResponse) bool { return true }).Partitions[0].EndBytes
		}
		before := size()
		nodes[0].SQL("CREATE STREAM s%d (k TEXT) WITH (partitions = 1); INSERT INTO s%[1]d SELECT string_agg(md5(i::text), '') FROM generate_series(1, 5000) i", i)
		if size() > before+50_000 {
			stream = fmt.Sprint("s", i)
		}
	}
	nodes[0].SQL("CREATE MATERIALIZED VIEW of_stream WITH (partitions = 1) AS SELECT k < '' AS never, count(*) AS n FROM %s GROUP BY 1", stream)
	nodes[0].Await("SELECT n FROM of_stream", "[[1]]")

	d := await(t, nodes[0], "nothing moves", func(d *millracev1.DescribeResponse) bool { return len(d.Moves) == 0 })
	var others []string // without a replica of partition 0
	for _, n := range d.Nodes {
		if !slices.Contains(d.Partitions[0].Replicas, n.Name) {
			others = append(others, n.Name)
		}
	}
	at := slices.IndexFunc(d.Partitions, func(p *millracev1.Partition) bool {
		return len(slices.DeleteFunc(slices.Clone(others), func(name string) bool { return !slices.Contains(p.Replicas, name) })) == 2
	})
	if at < 0 {
		t.Fatalf("no partition has exactly two replicas among %v: %v", others, d.Partitions)
	}
	var gateway *process.Node
	for _, name := range others {
		if slices.Contains(d.Partitions[at].Replicas, name) {
			named(name).Kill()
		} else {
			gateway = named(name)
		}
	}
	await(t, gateway, "two nodes are dead", func(d *millracev1.DescribeResponse) bool { return strings.Count(fmt.Sprint(d.Nodes), `"dead"`) == 2 })
	gateway.SQL("SET statement_timeout = '10s'; INSERT INTO t VALUES (1), (2); INSERT INTO %s VALUES ('x')", stream)
	for _, query := range []string{"SELECT count(*) FROM t", "SELECT count(*) FROM " + stream, "SELECT n FROM of_table", "SELECT n FROM of_stream"} {
		gateway.Expect("SET statement_timeout = '10s'; "+query, "[[2]]")
	}
	await(t, gateway, "the partition has a quorum again", func(d *millracev1.DescribeResponse) bool {
		if strings.Contains(fmt.Sprint(d.Notices), "takes seconds") {
			t.Fatalf("a survivor is blamed: %q", d.Notices)
		}
		return !strings.Contains(fmt.Sprint(d.Notices), "reject appends")
	})
	gateway.Await("SELECT count(*) FROM wide", "[[1000]]")
}

func TestMaintenanceKeepsReplicas(t *testing.T) {
	t.Parallel()
	nodes := startZones(t, "aaaa", "--replace-after", "1s")
	first, away := nodes[0], nodes[3]
	replicas := func(d *millracev1.DescribeResponse) uint32 { return client.FindNode(d, away.Name).Replicas }
	first.MustCommand("cluster", "maintenance", away.Name, "--for", "10m")
	before := await(t, first, "the maintenance has begun", func(d *millracev1.DescribeResponse) bool {
		return time.Until(time.UnixMicro(client.FindNode(d, away.Name).MaintenanceUntilUs)) > 5*time.Minute
	})
	away.Kill()
	// The node is declared dead only after three seconds, which is longer than --replace-after.
	d := await(t, first, "the node is dead", func(d *millracev1.DescribeResponse) bool { return client.FindNode(d, away.Name).State == "dead" })
	if replicas(d) != replicas(before) || slices.ContainsFunc(d.Partitions, func(p *millracev1.Partition) bool { return len(p.Replicas) != 3 }) {
		t.Errorf("replicas are being rebuilt: %v", d.Partitions)
	}
	awaitProblem(t, first, "is down for maintenance until")
	first.MustCommand("cluster", "maintenance", away.Name, "--end")
	await(t, first, "its replicas are rebuilt", func(d *millracev1.DescribeResponse) bool { return replicas(d) == 0 })
	if _, message, err := first.Command("cluster", "maintenance", "n2", "--for", "1000h"); err == nil || !strings.Contains(message, "7 days") {
		t.Errorf("an endless maintenance: %v, %s", err, message)
	}
}

func TestWeights(t *testing.T) {
	t.Parallel()
	first := process.Start(t, "--replicas", "1", "--partitions", "40")
	process.Start(t, "--name", "n2", "--join", first.Gossip, "--weight", "3")
	await(t, first, "n2 has about three quarters", func(d *millracev1.DescribeResponse) bool {
		n := client.FindNode(d, "n2").GetReplicas()
		return len(d.Moves) == 0 && n >= 27 && n <= 33
	})
}
