package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// Roles see and cancel their own statements. Members of pg_monitor see those of others without constants, and cannot cancel them.
func TestStatementPrivileges(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	createRoles(n)
	const slow = "SELECT pg_sleep(100), 'private' /* note */"
	ended := background(as(n, "ann"), slow)
	row := awaitStatement(t, as(n, "ann"), "SELECT pg_sleep(100), 'private'")
	if row[roleColumn] != "ann" || row[nodeColumn] != "n1" {
		t.Errorf("the statement is listed as %q", row)
	}
	awaitStatement(t, as(n, "root"), row[textColumn])
	awaitStatement(t, as(n, "watcher"), "SELECT pg_sleep(...), '...'")
	expect(t, as(n, "bob"), "SHOW STATEMENTS")

	cancel := "CANCEL STATEMENT '" + row[idColumn] + "'"
	process.At(t, as(n, "bob")).Fails(cancel, "42704", "")
	process.At(t, as(n, "watcher")).Fails(cancel, "42501", "")
	process.At(t, as(n, "root")).Fails("CANCEL STATEMENT ''", "42704", "")
	expect(t, as(n, "ann"), cancel)
	if err := <-ended; process.SQLState(err) != "57014" || !strings.Contains(err.Error(), "user request") {
		t.Errorf("the canceled statement ended with %v", err)
	}
	expect(t, as(n, "root"), "SHOW STATEMENTS")
	process.At(t, as(n, "root")).Fails(cancel, "42704", "")

	// Membership in a superuser's role does not allow canceling its statements.
	expect(t, as(n, "root"), "GRANT root TO bob")
	ended = background(as(n, "root"), "SELECT pg_sleep(101)")
	cancel = "CANCEL STATEMENT '" + awaitStatement(t, as(n, "bob"), "SELECT pg_sleep(101)")[idColumn] + "'"
	process.At(t, as(n, "bob")).Fails(cancel, "42501", "")
	expect(t, as(n, "root"), cancel)
	<-ended

	for _, sql := range []string{"SHOW BACKUPS", "TEST RECEIVER r", "ALTER CONSUMER GROUP g RESET OFFSETS TO LATEST"} {
		process.At(t, as(n, "ann")).Fails(sql, "42501", "")
	}
}

func TestCancelSubscriptions(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE TABLE t (id int PRIMARY KEY)")
	ended := background(n.URL(), "SUBSCRIBE TO t")
	n.SQL("CANCEL STATEMENT '%s'", awaitStatement(t, n.URL(), "SUBSCRIBE TO t")[idColumn])
	if err := <-ended; process.SQLState(err) != "57014" {
		t.Errorf("the subscription ended with %v", err)
	}

	resp, err := http.Get("http://" + n.HTTP + "/subscribe/t")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	rows := n.Show("SHOW STATEMENTS")
	if len(rows) != 1 || rows[0]["protocol"] != "http" {
		t.Fatalf("the statements are %v", rows)
	}
	n.SQL("CANCEL STATEMENT '%s'", rows[0]["id"])
	if body := readAll(t, resp); !strings.Contains(body, "57014") {
		t.Errorf("the event stream ended with %q", body)
	}
}
