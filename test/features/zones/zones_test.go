// Package zones_test checks the promises of docs/operations/zones.md, and the detection of skew, against the binary.
package zones_test

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

const partitions = 6

var zones = []string{"a", "b", "c"}

// cluster has one node in each zone.
type cluster []*process.Node

func TestZones(t *testing.T) {
	t.Parallel()
	var c cluster
	for i, zone := range zones {
		args := []string{"--name", zone, "--zone", zone, "--partitions", fmt.Sprint(partitions)}
		if i > 0 {
			args = append(args, "--join", c[0].Gossip)
		}
		c = append(c, process.Start(t, args...))
	}
	process.Eventually(t, func() error {
		nodes, err := c[0].Try("SHOW NODES")
		if err != nil || len(nodes) < len(c) {
			return fmt.Errorf("SHOW NODES returned %v and error %v", nodes, err)
		}
		for _, n := range c[0].Show("SHOW NODES") {
			if n["replicas"] != fmt.Sprint(partitions) || n["primaries"] == "0" || n["voter"] != "t" {
				return fmt.Errorf("a node has not joined yet: %v", n)
			}
		}
		return nil
	})
	t.Run("queries", c.testQueries)
	t.Run("consumers", c.testConsumers) // kills a node
}

// must retries statements that may be repeated, because a busy machine can cause failovers.
func must(t *testing.T, n *process.Node, format string, args ...any) (rows [][]string) {
	t.Helper()
	process.Eventually(t, func() (err error) {
		rows, err = n.Try(fmt.Sprintf(format, args...))
		return err
	})
	return rows
}

func metrics(t *testing.T, n *process.Node) string {
	t.Helper()
	resp, err := http.Get("http://" + n.HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func (c cluster) kafka(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	return process.Kafka(t, append(options, kgo.SeedBrokers(c[len(c)-1].Kafka), kgo.MetadataMinAge(100*time.Millisecond))...)
}
