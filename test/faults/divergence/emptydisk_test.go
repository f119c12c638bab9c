package divergence

import "testing"

func TestSecondCluster(t *testing.T) {
	n1, n2, n3 := startThree(t, 1)
	n2.Kill()
	n3.Kill()
	n1.emptyDisk()
	n1.Restart()
	n1.create("t")
	n1.write("INSERT INTO t VALUES (2)")
	n2.Launch()
	n1.awaitReadiness("503", "second cluster") // the original cluster has no leader yet
	n3.Restart()
	for _, n := range []node{n1, n2} {
		n.awaitSQL("SHOW PROBLEMS", "second_cluster", "node n1 runs a second cluster", "--join")
		n.awaitStatus("node n1 runs a second cluster")
	}
	n1.awaitSQL("SELECT * FROM t", "rows [[2]]")

	n1.rejoin(n2)
	n1.awaitSQL("SELECT * FROM t", "rows [[1]]")
	n1.awaitReadiness("200 OK")
}

func TestRestartWithoutQuorum(t *testing.T) {
	n1, n2, n3 := startThree(t, 1)
	n1.Kill()
	n3.Kill()
	n2.emptyDisk()
	n2.Args = []string{"--name", "n2", "--join", n3.Gossip}
	n3.Launch()
	n2.Launch()
	want := []string{"1 of 3 voters", "n1, n2", "start them", "recover-majority", "does not have the data directory of n2"}
	for _, n := range []node{n3, n2} {
		n.awaitStatus(want...)
		n.awaitSQL("SHOW PROBLEMS", want...)
		n.awaitReadiness(want...)
	}
	n1.Restart()
	n2.awaitSQL("SELECT * FROM t", "rows [[1]]")
}
