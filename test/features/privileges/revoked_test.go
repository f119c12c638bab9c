package privileges

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// The rows race with the REVOKE, so each round is one more chance for them to overtake it.
func TestRowsDoNotOvertakeRevoke(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte(password), 0o600))
	flags := []string{"--admin-password-file", file, "--partitions", "2"}
	var nodes []*cluster
	for _, n := range process.Start(t, flags...).Grow(3, flags...) {
		c := &cluster{Node: n, t: t}
		c.admin = c.as("admin")
		nodes = append(nodes, c)
	}
	admin := nodes[0].admin
	nodes[0].role("ann")
	for round := range 12 {
		name := fmt.Sprint("t", round)
		admin.do("CREATE TABLE %[1]s (body TEXT PRIMARY KEY); INSERT INTO %[1]s VALUES ('public'); GRANT SELECT ON %[1]s TO ann", name)
		var checks []func()
		for _, c := range nodes {
			c.admin.awaits(fmt.Sprintf("SELECT body FROM %[1]s WHERE has_table_privilege('ann', '%[1]s', 'SELECT')", name), "public", true)
			for _, source := range []string{name, "(SELECT upper(body) FROM " + name + ")"} {
				ann := c.as("ann")
				ann.do("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO %s; FETCH 1 FROM c", source)
				checks = append(checks, func() {
					ann.refused("42501", "", "FETCH 1 FROM c")
					ann.pg.Close(t.Context())
				})
			}
			ann := c.as("ann")
			checks = append(checks, endsDenied(t, "Subscribe", withRows(ann.grpc().Subscribe(ann.context(), name))))
		}
		// Log.Read does not wait for ticks, so it is ordered only with the statements of its own node.
		ann := nodes[0].as("ann")
		checks = append(checks, endsDenied(t, "Read", ann.grpc().Read(ann.context(), name, client.Follow())))

		admin.do("BEGIN; INSERT INTO %[1]s VALUES ('secret'); REVOKE SELECT ON %[1]s FROM ann; COMMIT", name)
		for _, check := range checks {
			check()
		}
	}
}

// withRows omits the changes that only report progress.
func withRows(changes iter.Seq2[*client.Change, error]) iter.Seq2[*client.Change, error] {
	return func(yield func(*client.Change, error) bool) {
		for c, err := range changes {
			if (err != nil || len(c.Rows) > 0) && !yield(c, err) {
				return
			}
		}
	}
}

// endsDenied receives the first element of a call. The returned function checks that a refusal follows it.
func endsDenied[T any](t *testing.T, call string, elements iter.Seq2[T, error]) func() {
	next, stop := iter.Pull2(elements)
	t.Cleanup(stop)
	_, err, _ := next()
	must(t, err)
	return func() {
		if got, err, _ := next(); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: got %v and %v, want a refusal", call, got, err)
		}
	}
}
