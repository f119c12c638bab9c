package divergence

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// repeat calls step at an interval until the result is called or the test ends.
func repeat(t *testing.T, interval time.Duration, step func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(interval); ctx.Err() == nil; <-tick {
			step()
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

func TestStutteringFollower(t *testing.T) {
	testsize.Slow(t)
	n1, n2, n3 := startThree(t, 1)
	status, err := n1.Describe()
	if err != nil {
		t.Fatal(err)
	}
	nodes := []node{n1, n2, n3}
	i := slices.IndexFunc(nodes, func(n node) bool { return n.name != status.Leader && n.name != status.Partitions[0].Primary })
	slow, other := nodes[i], nodes[(i+1)%3]
	other.SQL("CREATE STREAM s (k BIGINT) WITH (format = 'json')")
	acknowledged := 0
	stopWriting := repeat(t, 30*time.Millisecond, func() {
		if _, err := other.Try(fmt.Sprintf("INSERT INTO s VALUES (%d)", acknowledged)); err == nil {
			acknowledged++
		}
	})
	stopStuttering := slow.stutter()

	named := slow.name + " is slow: it acknowledges writes much later"
	other.awaitSQL("SHOW PROBLEMS", "node_slow", named)
	other.awaitStatus(named)
	process.Eventually(t, func() error {
		status, err := other.Describe()
		if err != nil {
			return err
		}
		if inSync := status.Partitions[0].InSync; len(inSync) != 2 || slices.Contains(inSync, slow.name) {
			return fmt.Errorf("%v are in sync", inSync)
		}
		return nil
	})

	stopStuttering()
	other.AwaitInSync(3)
	stopWriting()
	other.Kill()
	slow.awaitSQL(fmt.Sprint("SELECT count(DISTINCT k) FROM s WHERE k < ", acknowledged), fmt.Sprintf("rows [[%d]]", acknowledged))
}

func (n node) stutter() (stop func()) {
	return repeat(n.t, 300*time.Millisecond, func() {
		n.signal(syscall.SIGSTOP)
		time.Sleep(200 * time.Millisecond) // long enough to stand out on a busy machine, and too short for the failure detector
		n.signal(syscall.SIGCONT)
	})
}

func TestStutteringNodeThatCannotBeBypassed(t *testing.T) {
	testsize.Slow(t)
	for _, role := range []string{"primary", "only follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			slow := node{process.Start(t, "--partitions", "1", "--replicas", "2"), t, "n1"}
			other := slow.add("n2")
			other.AwaitInSync(2)
			process.Eventually(t, func() error {
				status, err := other.Describe()
				if err != nil || len(status.Moves) > 0 {
					return fmt.Errorf("moves %v, error %v", status.GetMoves(), err)
				}
				if (status.Partitions[0].Primary == slow.name) != (role == "primary") {
					slow, other = other, slow
				}
				return nil
			})
			other.SQL("CREATE STREAM s (k BIGINT) WITH (format = 'json')")
			repeat(t, 30*time.Millisecond, func() { _, _ = other.Try("INSERT INTO s VALUES (1)") })
			slow.stutter()
			other.awaitSQL("SHOW PROBLEMS", "node_slow", slow.name+" is slow")
			other.awaitStatus(slow.name + " is slow")
		})
	}
}
