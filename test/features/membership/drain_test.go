package membership

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestDrainWaitsForTheCurrentHolderOfAName(t *testing.T) {
	t.Parallel()
	first := process.Start(t, "--replicas", "1", "--partitions", "4")
	join := func() *process.Node {
		n := process.Start(t, "--name", "n2", "--join", first.Gossip, "--copy-rate", "256KiB")
		process.Eventually(t, func() error {
			if d, err := first.Describe(); err != nil || len(d.Moves) > 0 || !strings.Contains(fmt.Sprint(d.Partitions), `"n2"`) {
				return fmt.Errorf("n2 has no partitions: %v, %v", d, err)
			}
			return nil
		})
		return n
	}
	join()
	first.MustCommand("cluster", "drain", "n2", "--remove")
	second := join()
	first.SQL("CREATE STREAM s (id BIGINT, v TEXT) WITH (key = 'id'); INSERT INTO s SELECT i, md5(i::text) FROM generate_series(1, 20000) i")
	first.MustCommand("cluster", "drain", "n2")
	second.Kill()
	if got := first.SQL("SELECT count(DISTINCT v) FROM s")[0][0]; got != "20000" {
		t.Errorf("%s records are left", got)
	}
}

func TestDrainSurvivesARestart(t *testing.T) {
	t.Parallel()
	first := process.Start(t, "--partitions", "1")
	second, third := process.Start(t, "--name", "n2", "--join", first.Gossip), process.Start(t, "--name", "n3", "--join", first.Gossip)
	first.AwaitInSync(3)
	await := func(what string, done func(nodes string) bool) {
		t.Helper()
		process.Eventually(t, func() error {
			if d, err := first.Describe(); err != nil || !done(fmt.Sprint(d.Nodes)) {
				return fmt.Errorf("still waiting for %s: %v, %v", what, d, err)
			}
			return nil
		})
	}
	await("three voters", func(nodes string) bool { return strings.Count(nodes, "voter:true") == 3 })
	third.Kill() // the drain waits for it
	await("the failure", func(nodes string) bool { return strings.Contains(nodes, `"dead"`) })
	var drain sync.WaitGroup
	defer drain.Wait()
	drain.Go(func() { first.Command("cluster", "drain", "n2") })
	await("the drain", func(nodes string) bool { return strings.Contains(nodes, `"draining"`) })
	second.Restart()
	third.Restart()
	await("its end", func(nodes string) bool { return strings.Contains(nodes, `"drained"`) })
	first.MustCommand("cluster", "remove", "n2") // this fails if the node has returned to service
}

// Nodes that start without a leader register through each other, and such a request can arrive well after the election.
func TestDrainRightAfterTheClusterStarts(t *testing.T) {
	t.Parallel()
	first := process.Start(t, "--partitions", "1")
	second := process.Start(t, "--name", "n2", "--join", first.Gossip)
	first.AwaitInSync(2)
	first.Kill()
	second.Launch()
	first.Restart()
	second.AwaitReady()
	registrations := func() int { return strings.Count(second.Log(), `msg="registered with the cluster"`) }
	before := registrations()
	first.MustCommand("cluster", "drain", "n2")
	first.MustCommand("cluster", "remove", "n2") // this fails if the node has returned to service
	if registrations() != before {
		t.Error("the node registered after it had started")
	}
}

func TestDrainReportsLostRedundancy(t *testing.T) {
	t.Parallel()
	first := process.Start(t, "--partitions", "1")
	awaitProblem := func(want string) {
		process.Eventually(t, func() error {
			rows, err := first.Try("SHOW PROBLEMS")
			if got := fmt.Sprint(rows); err != nil || strings.Contains(got, "redundancy_reduced") != (want != "") || !strings.Contains(got, want) {
				return fmt.Errorf("want %q among the problems %s: %v", want, got, err)
			}
			return nil
		})
	}
	join := func(names ...string) {
		for _, name := range names {
			process.Start(t, "--name", name, "--join", first.Gossip)
		}
		first.AwaitInSync(3)
	}
	awaitProblem("")
	join("n2", "n3")
	for i, name := range []string{"n3", "n2"} {
		want := fmt.Sprintf("only %d of 3 replicas", 2-i)
		if _, messages := first.MustCommand("cluster", "drain", name); !strings.Contains(messages, want) {
			t.Errorf("the drain of %s does not warn:\n%s", name, messages)
		}
		awaitProblem(want)
	}
	join("n4", "n5")
	awaitProblem("")
}
