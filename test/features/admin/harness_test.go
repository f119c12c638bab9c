package admin

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// expect fails unless a statement returns exactly the given rows.
func expect(t *testing.T, url, sql string, want ...[]string) {
	t.Helper()
	got, err := process.Query(url, sql)
	if err != nil || len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
		t.Errorf("%s\nreturns %q, %v\nwant    %q", sql, got, err, want)
	}
}

const password = "a long password"

// as returns the URL with which a role logs in.
func as(n *process.Node, role string) string {
	return "postgres://" + role + ":a%20long%20password@" + n.PG + "/millrace?sslmode=disable"
}

// createRoles turns authentication on. root is a superuser, watcher is a member of pg_monitor, and ann and bob have no privileges.
func createRoles(n *process.Node) {
	n.SQL(`BEGIN; CREATE USER root SUPERUSER PASSWORD '%[1]s'; CREATE USER watcher PASSWORD '%[1]s' IN ROLE pg_monitor;
		CREATE USER ann PASSWORD '%[1]s'; CREATE USER bob PASSWORD '%[1]s'; COMMIT`, password)
}

// background runs a statement, and delivers its error when it ends.
func background(url, sql string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := process.Query(url, sql)
		ended <- err
	}()
	return ended
}

// The columns of SHOW STATEMENTS that the tests read.
const idColumn, nodeColumn, roleColumn, textColumn = 0, 1, 2, 8

// awaitStatement returns the row of SHOW STATEMENTS with a text.
func awaitStatement(t *testing.T, url, text string) (found []string) {
	t.Helper()
	process.Eventually(t, func() error {
		rows, err := process.Query(url, "SHOW STATEMENTS")
		for _, found = range rows {
			if found[textColumn] == text {
				return nil
			}
		}
		return fmt.Errorf("%q is not among %q: %v", text, rows, err)
	})
	return found
}
