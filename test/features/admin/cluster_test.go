package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// Every statement works through any node, and the lists remain available when a node is down.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	nodes := process.Start(t, "--partitions", "3").Grow(3)
	nodes[0].SQL("CREATE STREAM orders (n int)")
	process.Eventually(t, func() error {
		for _, p := range nodes[0].Show("SHOW PARTITIONS orders") {
			if strings.Count(p["in_sync"], ",") != 2 || p["end"] == process.Null {
				return fmt.Errorf("a partition is %v", p)
			}
		}
		for _, row := range nodes[0].Show("SHOW NODES") {
			if row["voter"] != "t" || row["cpu"] == process.Null || row["memory_bytes"] == process.Null || row["disk_bytes"] == process.Null {
				return fmt.Errorf("a node is %v", row)
			}
		}
		return nil
	})

	ended := background(nodes[1].URL(), "SELECT pg_sleep(100)")
	row := awaitStatement(t, nodes[2].URL(), "SELECT pg_sleep(100)")
	nodes[0].SQL("CANCEL STATEMENT '%s'", row[idColumn])
	if err := <-ended; process.SQLState(err) != "57014" || row[nodeColumn] != "n2" {
		t.Errorf("%q ended with %v", row, err)
	}

	for p := range int32(3) {
		produce(t, kafkaClient(t, nodes[0]), "orders", p)
	}
	member, _ := consume(t, nodes[0], "billing", "orders", 30)
	member.Close()
	for i, n := range nodes {
		process.Eventually(t, func() error {
			_, err := n.Try(fmt.Sprintf("ALTER CONSUMER GROUP billing RESET OFFSETS TO TIMESTAMP '2020-01-01 00:0%d:00+00'", i))
			if err != nil {
				return err
			}
			rows, err := nodes[0].Try("SHOW READERS orders")
			if want := fmt.Sprint(30 - 3*i); len(rows) != 1 || rows[0][2] != want {
				return fmt.Errorf("the readers are %v, want a lag of %s: %v", rows, want, err)
			}
			return nil
		})
	}

	nodes[2].Kill()
	for _, row := range nodes[0].Show("SHOW NODES") {
		if row["name"] == "n3" && row["memory_bytes"] != process.Null || row["name"] == "n1" && row["memory_bytes"] == process.Null {
			t.Errorf("with n3 down, a node is %v", row)
		}
	}
	for _, sql := range []string{"SHOW STATEMENTS", "SHOW BACKUPS", "SHOW PARTITIONS orders", "SHOW READERS orders"} {
		nodes[0].SQL(sql)
	}
}
