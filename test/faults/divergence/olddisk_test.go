package divergence

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestOneOldDisk returns the first leader, which is the primary of some partitions and a follower in the others, on an old disk.
func TestOneOldDisk(t *testing.T) {
	n1, n2, n3 := startThree(t, 6)
	for i, together := range [][]node{{n1}, {n1, n2, n3}} {
		revert := n1.copyDisk()
		stream := fmt.Sprint("s", i)
		n2.SQL("CREATE STREAM %s (k BIGINT) WITH (format = 'json', key = 'k')", stream)
		// A follower has no record on its disk that the last batch of a partition is committed.
		n2.SQL("INSERT INTO %s SELECT * FROM generate_series(1, 100)", stream)
		for _, n := range together {
			n.Kill()
		}
		revert()
		for _, n := range together {
			n.Launch()
		}
		n1.AwaitReady()
		n1.awaitSQL("SELECT count(*) FROM "+stream, "rows [[100]]")
		n1.awaitWhole()
	}
}

// TestOldDiskDoesNotOutvoteRunningNode restarts two voters that both lack committed entries, while the third one is running.
func TestOldDiskDoesNotOutvoteRunningNode(t *testing.T) {
	n1, n2, n3 := startThree(t, 1)
	n3.Kill()
	revert := n2.copyDisk()
	n1.create("salaries")
	n1.write("INSERT INTO salaries VALUES (1000)")
	revert()
	n1.awaitStatus("finds no leader")
	n2.Launch()
	n3.Restart()
	n3.awaitSQL("SELECT * FROM salaries", "rows [[1000]]")
	n3.awaitWhole()
}

// TestDiskFromBeforeTheJoins returns a node on a disk by which it is the only voter. It elects itself, but must not stop the cluster.
func TestDiskFromBeforeTheJoins(t *testing.T) {
	n1 := node{process.Start(t, "--partitions", "1"), t, "n1"}
	revert := n1.copyDisk()
	n2, n3 := n1.add("n2"), n1.add("n3")
	n1.awaitWhole()
	n2.create("t")
	revert()
	for _, n := range []node{n2, n3} {
		n.Kill()
	}
	n1.Restart()
	n1.create("meanwhile")
	n1.write("INSERT INTO meanwhile VALUES (7)")
	n2.Launch()
	n1.awaitDiverged() // although the others have no leader
	n1.awaitStatus("Its last run lasted from", "may lack writes that it acknowledged")
	n3.Restart()
	n3.write("INSERT INTO t VALUES (1)")
	n3.awaitSQL("SHOW PROBLEMS", "node n1 has diverged", "acknowledged records")

	for _, n := range []node{n1, n2, n3} {
		n.Kill()
	}
	if out, err := n1.cli("cluster", "recover-majority", "--data", n1.Dir, "--unsafe"); err != nil {
		t.Fatal(out, err)
	}
	n1.Restart()
	n1.awaitSQL("SELECT * FROM meanwhile", "rows [[7]]")
}

func TestDiskFromBeforeAnErasure(t *testing.T) {
	n1, _, n3 := startThree(t, 1)
	n1.SQL("CREATE STREAM s (k BIGINT) WITH (format = 'json'); INSERT INTO s VALUES (1), (2)")
	revert := n3.copyDisk()
	n1.SQL("ERASE FROM s WHERE k = 1")
	process.Eventually(t, func() error {
		for _, job := range n1.Show("SHOW JOBS") {
			if job["finished"] == process.Null {
				return fmt.Errorf("a job is running: %v", job)
			}
		}
		return nil
	})
	n3.Restart()
	revert()
	n3.Launch()
	if n3.Starts() || !strings.Contains(n3.Log(), "a copy from before an ERASE statement") {
		t.Fatal("the node did not refuse its data directory")
	}
	n3.rejoin(n1)
	n3.awaitSQL("SELECT k FROM s", "rows [[2]]")
}
