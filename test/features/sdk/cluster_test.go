package sdk

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
)

const schema = `CREATE STREAM events (id BIGINT) WITH (key = 'id'); CREATE STREAM done (id BIGINT); CREATE TABLE stop (id INT PRIMARY KEY);
	CREATE QUEUE jobs ON events WITH (lock_timeout = '2 seconds', max_attempts = 1000);
	CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM events;
	CREATE MATERIALIZED VIEW parts AS SELECT id % 5 AS part, count(*) AS n FROM events GROUP BY 1;
	CREATE SCHEMA shop; CREATE DOMAIN price AS NUMERIC(30, 2);
	CREATE TABLE shop.items (id BIGINT PRIMARY KEY, "a ""b""" TEXT, price price, at TIMESTAMPTZ, data BYTEA, ratio FLOAT8, ids BIGINT[], doc JSONB, small INT);
	CREATE STREAM numbers (n INT) WITH (partitions = 1); CREATE STREAM tasks (kind TEXT); CREATE QUEUE chores ON tasks WITH (lock_timeout = '3 seconds')`

// cluster is three nodes, each behind a proxy.
type cluster struct {
	nodes   []*process.Node
	proxies []*proxy.Proxy
	urls    []string
}

func startCluster(t *testing.T, origin string) (c cluster) {
	for args := []string{"--partitions", "3", "--http-origin", origin}; len(c.nodes) < 3; {
		n := process.Start(t, append([]string{"--name", fmt.Sprint("n", len(c.nodes))}, args...)...)
		if c.nodes = append(c.nodes, n); len(c.nodes) == 1 {
			args = append(args, "--join", n.Gossip)
		}
		p := proxy.Start(t, n.HTTP)
		c.proxies, c.urls = append(c.proxies, p), append(c.urls, "http://"+p.Addr)
	}
	c.nodes[0].AwaitInSync(3)
	c.nodes[0].SQL("%s", schema)
	return c
}

// disturb loses replies and kills each node in turn, while a program sends events and copies them to done through the queue.
// The program's output is how many it has sent.
func (c cluster) disturb(t *testing.T, output <-chan string) {
	awaitProgress := func(n *process.Node) {
		seen := map[string]bool{}
		process.Eventually(t, func() error {
			if len(output) > 0 {
				t.Fatal("the program has ended early: ", <-output)
			}
			rows, err := n.Try("SELECT max(id) FROM done")
			if err == nil {
				seen[rows[0][0]] = true
			}
			if len(seen) < 6 {
				return fmt.Errorf("no progress: %v", err)
			}
			return nil
		})
	}
	for i, n := range c.nodes {
		awaitProgress(n)
		for _, p := range c.proxies {
			p.LoseReply(func(request []byte) bool {
				return bytes.Contains(request, []byte([]string{`{"id":`, "ACKNOWLEDGE"}[i%2]))
			})
		}
		awaitProgress(n)
		n.Kill()
		awaitProgress(c.nodes[(i+1)%3])
		n.Restart()
		n.AwaitInSync(3)
	}
	process.Eventually(t, func() error {
		_, err := c.nodes[0].Try("INSERT INTO stop VALUES (1) ON CONFLICT DO NOTHING")
		return err
	})
	process.Eventually(t, func() error {
		if len(output) == 0 {
			return fmt.Errorf("the program has not ended")
		}
		return nil
	})
	if c.proxies[0].Lost() == 0 {
		t.Error("no reply was lost")
	}
	sent := strings.TrimSpace(<-output)
	if strings.Trim(sent, "0123456789") != "" {
		t.Fatal(sent)
	}
	for _, stream := range []string{"events", "done"} {
		process.Eventually(t, func() error {
			if got, err := c.nodes[0].Try("SELECT count(*), count(DISTINCT id) FROM " + stream); err != nil || got[0][0] != sent || got[0][1] != sent {
				return fmt.Errorf("%s has %s records and IDs, want %s: %v", stream, got, sent, err)
			}
			return nil
		})
	}
}
