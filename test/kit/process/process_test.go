package process

import "testing"

func TestRowsSurviveAKill(t *testing.T) {
	n := Start(t)
	n.SQL("CREATE TABLE t (id int PRIMARY KEY, v text)")
	n.SQL("INSERT INTO t VALUES (%d, NULL)", 1)
	n.Restart()
	if rows := n.Show("SELECT * FROM t"); len(rows) != 1 || rows[0]["id"] != "1" || rows[0]["v"] != Null {
		t.Fatalf("got %v", rows)
	}
}
