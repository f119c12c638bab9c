package divergence

import (
	"net"
	"strings"
	"syscall"
	"testing"
)

// split gives n1 the table salaries, and the other nodes the table notes with the same ID. n1 is away while they create it.
func split(t *testing.T, leave func(node), resume func(n1, n2, n3 node)) (n1, n2, n3 node) {
	n1, n2, n3 = startThree(t, 1)
	n3.Kill()
	revert := n2.copyDisk()
	n1.write("INSERT INTO t VALUES (2)")
	n1.create("salaries")
	n1.write("INSERT INTO salaries VALUES (1000)")
	leave(n1)
	revert()
	n2.Launch()
	n3.Restart()
	n2.create("notes")
	resume(n1, n2, n3)

	n1.awaitDiverged()
	n2.awaitStatus("node n1 has diverged", "--join")
	problems := n2.awaitSQL("SHOW PROBLEMS", "node_diverged", "node n1 has diverged", "recover-majority")
	for _, misleading := range []string{"node_apart", "node n1 is slow", "replica_held", "node n1 has been unreachable"} {
		if strings.Contains(problems, misleading) {
			t.Errorf("the problems include %q: %s", misleading, problems)
		}
	}
	if out, err := n2.cli("cluster", "recover", "--addr", n2.GRPC, "--partition", "0", "--node", "n1", "--unsafe"); err == nil {
		t.Errorf("the diverged node became the primary: %s", out)
	}
	return n1, n2, n3
}

func (n node) awaitDiverged() {
	n.t.Helper()
	n.awaitReadiness("503", "this node has diverged")
	n.awaitSQL("SELECT 1", "57P03", "this node has diverged", "--join")
}

// resumeAlone resumes n1 while no other node can tell it that it has diverged.
func resumeAlone(n1, n2, n3 node) {
	for _, n := range []node{n2, n3} {
		n.signal(syscall.SIGSTOP)
		defer n.signal(syscall.SIGCONT)
	}
	n1.signal(syscall.SIGCONT)
	for _, sql := range []string{"INSERT INTO salaries VALUES (2000)", "SET max_staleness = '1s'; SELECT * FROM salaries"} {
		if _, err := n1.Try("SET statement_timeout = '2s'; " + sql); err == nil {
			n1.t.Errorf("the diverged node has run %s", sql)
		}
	}
}

func TestPausedNodeDivergesAndRejoins(t *testing.T) {
	n1, n2, _ := split(t, func(n node) { n.signal(syscall.SIGSTOP) }, resumeAlone)
	n1.awaitStatus("this node has diverged")
	if conn, err := net.Dial("tcp", n1.Kafka); err == nil {
		conn.Close()
		t.Error("the diverged node accepts Kafka clients")
	}
	n1.rejoin(n2)
	n1.awaitWhole()
	n1.write("INSERT INTO notes VALUES (7)")
	n1.awaitSQL("SELECT * FROM notes", "rows [[7]]")
	n1.awaitSQL("SHOW PROBLEMS", "rows [[few_partitions ") // the least severe one comes first
}

func TestKilledNodeDivergesAndIsKept(t *testing.T) {
	n1, n2, n3 := split(t, node.Kill, func(n1, _, _ node) { n1.Launch() })
	n2.write("INSERT INTO notes VALUES (7)")
	n2.awaitSQL("SELECT * FROM notes", "rows [[7]]")
	n2.Kill()
	n3.Kill()
	n1.Launch()
	n1.awaitDiverged() // although no peer is there to compare with
	n1.Stop()

	if out, err := n1.cli("cluster", "recover-majority", "--data", n1.Dir, "--follow", "--unsafe"); err == nil {
		t.Errorf("the diverged node may follow with its records: %s", out)
	}
	if out, err := n1.cli("cluster", "recover-majority", "--data", n1.Dir, "--unsafe"); err != nil {
		t.Fatal(out, err)
	}
	n1.Restart()
	n3.Launch() // by mistake with its data, in which the ID of salaries means notes
	n3.awaitDiverged()
	n2.rejoin(n1)
	n3.rejoin(n1)
	n1.awaitWhole()
	n3.awaitSQL("SELECT * FROM salaries", "rows [[1000]]")
	n3.awaitSQL("SELECT * FROM t ORDER BY id", "rows [[1] [2]]")
}
