package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
	"github.com/millrace/millrace/test/kit/process"
)

// These tests keep one fault in place, and check that the cluster works around it. TestChaos checks only that results are right, and that the cluster
// recovers once the faults have ended.

// loaded is a cluster in network namespaces, with a stream that receives records continuously and a view that counts them.
type loaded struct {
	*cluster.Cluster
	t      *testing.T
	leader *cluster.Node
}

// startLoaded starts the nodes in three zones. The last one has a small disk.
func startLoaded(t *testing.T, nodes, partitions int) *loaded {
	if os.Getenv("MILLRACE_TEST_ALL") == "" {
		t.Skip("slow; run make test-all")
	}
	c, err := cluster.New(cluster.Config{
		Binary: process.Binary(t), Dir: t.TempDir(), Spaces: true, Args: []string{"--partitions", fmt.Sprint(partitions)},
		Died: func(n *cluster.Node, evidence string) { t.Errorf("%s has died: %s", n.Name, evidence) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if !c.CanCut() {
		t.Skip("needs network namespaces")
	}
	for i := range nodes {
		n, err := c.Add(i == nodes-1)
		if err == nil {
			err = errors.Join(n.Launch(), n.Await())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if why := c.AwaitHealthy(t.Context(), 3, process.Timeout); why != "" {
		t.Fatal(why)
	}
	l := &loaded{Cluster: c, t: t}
	l.leader = c.Nodes()[slices.IndexFunc(c.Nodes(), func(n *cluster.Node) bool { return n.Name == l.describe().Leader })]
	conn := process.Dial(t, []string{l.leader.Addr()})
	if _, err := query(t.Context(), conn, "CREATE STREAM s (k TEXT) WITH (key = 'k'); CREATE MATERIALIZED VIEW v AS SELECT left(k, 1) AS g, count(*) AS n FROM s GROUP BY 1"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	t.Cleanup(func() { cancel(); load.Wait() })
	for range 4 {
		load.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-pace {
				_, _ = query(ctx, conn, fmt.Sprintf("INSERT INTO s VALUES ('%s')", rand.Text())) // the faults make some fail
			}
		})
	}
	return l
}

// query returns the rows of the last statement as text.
func query(ctx context.Context, c *client.Client, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	rows, err := c.Session().Query(ctx, sql)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	var text strings.Builder
	for more := true; more; more = rows.NextStatement() {
		for text.Reset(); rows.Next(); {
			for _, v := range rows.Values() {
				text.Write(append(record.AppendTextValue(nil, v), '|'))
			}
		}
	}
	return text.String(), rows.Err()
}

func (l *loaded) describe() *millracev1.DescribeResponse {
	d, err := l.Describe(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	return d
}

// awaitSQL waits until the result of a statement on the leader contains all the texts.
func (l *loaded) awaitSQL(sql string, texts ...string) {
	l.t.Helper()
	conn, begun := process.Dial(l.t, []string{l.leader.Addr()}), time.Now()
	process.Eventually(l.t, func() error {
		got, err := query(l.t.Context(), conn, sql)
		if err != nil || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) }) {
			return fmt.Errorf("%s: %q lacks one of %q: %v", sql, got, texts, err)
		}
		return nil
	})
	l.t.Logf("%s: after %v", sql, time.Since(begun).Round(100*time.Millisecond))
}

// awaitProgress waits until all partitions accept records, and the view has all of them.
func (l *loaded) awaitProgress() {
	l.t.Helper()
	l.awaitSQL("INSERT INTO s SELECT md5(i::text) FROM generate_series(1, 500) i; SELECT (SELECT sum(n) FROM v) = count(*) FROM s", "t|")
}

func (l *loaded) await(what string, done func(*millracev1.DescribeResponse) bool) {
	l.t.Helper()
	process.Eventually(l.t, func() error {
		if d := l.describe(); !done(d) {
			return fmt.Errorf("still waiting until %s: %v", what, d)
		}
		return nil
	})
}

func (l *loaded) followers() []*cluster.Node {
	return slices.DeleteFunc(l.Nodes(), func(n *cluster.Node) bool { return n == l.leader })
}

func (l *loaded) link(change func(from, to *cluster.Node) error, a, b *cluster.Node) {
	if err := errors.Join(change(a, b), change(b, a)); err != nil {
		l.t.Fatal(err)
	}
}

// Two nodes of one zone share no partition, so only the views use their link.
func TestCutLinkWithinAZone(t *testing.T) {
	l := startLoaded(t, 6, 12)
	pair := slices.DeleteFunc(l.Nodes(), func(n *cluster.Node) bool { return n.Zone() == l.leader.Zone() })
	pair = slices.DeleteFunc(slices.Clone(pair), func(n *cluster.Node) bool { return n.Zone() != pair[0].Zone() })
	l.link(l.Cut, pair[0], pair[1])
	l.awaitProgress()
	l.awaitSQL("SHOW PROBLEMS", "node_apart", pair[0].Name, pair[1].Name, "its primaries have moved")
	l.link(l.Join, pair[0], pair[1])
	l.await("both are primaries again", func(d *millracev1.DescribeResponse) bool {
		return client.FindNode(d, pair[0].Name).Primaries > 0 && client.FindNode(d, pair[1].Name).Primaries > 0
	})
}

func TestNodeThatReachesOnlyTheLeader(t *testing.T) {
	l := startLoaded(t, 5, 20)
	alone := l.followers()[0]
	for _, other := range l.followers()[1:] {
		l.link(l.Cut, alone, other)
	}
	l.awaitSQL("SHOW PROBLEMS", "node_apart", "node "+alone.Name, "its primaries have moved")
	l.awaitProgress()
	if d := l.describe(); strings.Contains(fmt.Sprint(d.Notices), "is slow") {
		t.Errorf("a healthy node is blamed: %q", d.Notices)
	}
}

func TestPacketLoss(t *testing.T) {
	l := startLoaded(t, 5, 20)
	lossy := l.followers()[0]
	if err := l.Lose(lossy, 10); err != nil {
		t.Fatal(err)
	}
	l.awaitSQL("SHOW PROBLEMS", "node "+lossy.Name+" is slow: its links lose packets")
	l.await("it has no primaries", func(d *millracev1.DescribeResponse) bool { return client.FindNode(d, lossy.Name).Primaries == 0 })
	l.awaitProgress()
}

func TestReplicasLeaveAFullDisk(t *testing.T) {
	l := startLoaded(t, 4, 12)
	full := l.Nodes()[3]
	if !full.Small() {
		t.Skip("needs a file system of its own")
	}
	if err := full.Fill(200 << 20); err != nil {
		t.Fatal(err)
	}
	l.await("all replicas are in sync elsewhere", func(d *millracev1.DescribeResponse) bool {
		return client.FindNode(d, full.Name).Replicas == 0 && !slices.ContainsFunc(d.Partitions, func(p *millracev1.Partition) bool { return len(p.InSync) != 3 })
	})
	l.awaitProgress()
}
