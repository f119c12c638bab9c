package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// releases lists the earlier releases in ascending order.
var releases = []string{"47d7088", "bf9dab99", "20086f11", "4eaa22e0", "14ea9513"}

// sampledReleases is for the tests of what can be done after an upgrade. Only the full run repeats them for every release.
var sampledReleases = testsize.Pick([]string{releases[0], releases[len(releases)-1]}, releases)

// password is that of every role in the fixtures. A cluster without authentication ignores it.
const password = "upgrade-test"

func fixture(release, name string) string { return filepath.Join("testdata", release, name) }

// script returns the statements of a release's SQL file, preceded by those of the same file of all earlier releases.
func script(t *testing.T, release, name string) (statements []string) {
	t.Helper()
	for _, r := range releases[:slices.Index(releases, release)+1] {
		text, err := os.ReadFile(fixture(r, name))
		must(t, err)
		lines := slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return strings.HasPrefix(line, "--") })
		for statement := range strings.SplitSeq(strings.TrimSuffix(strings.Join(lines, "\n"), ";\n"), ";\n") {
			statements = append(statements, strings.Join(strings.Fields(statement), " "))
		}
	}
	return statements
}

func connect(ctx context.Context, n *process.Node) (*pgconn.PgConn, error) {
	return pgconn.Connect(ctx, n.URL()+"&password="+password)
}

// transcript runs statements in one session. For each it prints the statement, and then its sorted rows, its command tag or its SQLSTATE.
// It leaves out error messages, which a release may reword.
func transcript(t *testing.T, n *process.Node, statements []string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*process.Timeout)
	defer cancel()
	conn, err := connect(ctx, n)
	must(t, err)
	defer conn.Close(ctx)
	var out strings.Builder
	for _, statement := range statements {
		fmt.Fprintln(&out, statement)
		results, err := conn.Exec(ctx, statement).ReadAll()
		if rejected := (*pgconn.PgError)(nil); errors.As(err, &rejected) {
			fmt.Fprintf(&out, "ERROR %s\n\n", rejected.Code)
			t.Logf("%s: %v", statement, err)
			continue
		}
		must(t, err)
		var lines []string
		for _, row := range results[0].Rows {
			for i := range row {
				if row[i] == nil {
					row[i] = []byte(process.Null)
				}
			}
			lines = append(lines, string(bytes.Join(row, []byte("|"))))
		}
		slices.Sort(lines)
		fmt.Fprintf(&out, "%s\n\n", strings.Join(append(lines, results[0].CommandTag.String()), "\n"))
	}
	return out.String()
}

// execute runs statements that must succeed.
func execute(t *testing.T, n *process.Node, statements ...string) {
	t.Helper()
	if strings.Contains(transcript(t, n, statements), "\nERROR ") {
		t.Fatal("a statement failed")
	}
}

// compare returns an error with the statements whose results differ between a transcript and a release's file of expected results.
func compare(got, release, name string) error {
	want, err := os.ReadFile(fixture(release, name))
	if err != nil {
		return err
	}
	gots, wants := strings.Split(got, "\n\n"), strings.Split(string(want), "\n\n")
	if len(gots) != len(wants) {
		return fmt.Errorf("%s has %d results, but the script has %d", name, len(wants), len(gots))
	}
	for i := range gots {
		if gots[i] != wants[i] {
			err = errors.Join(err, fmt.Errorf("%s: got\n%s\nwant\n%s", name, gots[i], wants[i]))
		}
	}
	return err
}

// command returns a client command that logs in as admin.
func command(t *testing.T, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(os.Environ(), "MILLRACE_USER=admin", "MILLRACE_PASSWORD="+password)
	return cmd
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := command(t, program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return string(out)
}

// newCluster returns nodes that are not running yet. Each joins the first one.
func newCluster(t *testing.T, program string, size int) []*process.Node {
	nodes := make([]*process.Node, size)
	for i := range nodes {
		nodes[i] = process.New(t, "--name", fmt.Sprint("n", i+1), "--partitions", "3")
		nodes[i].Program = program
		if i > 0 {
			nodes[i].Args = append(nodes[i].Args, "--join", nodes[0].Gossip)
		}
	}
	return nodes
}

// startAll starts the nodes of an existing cluster, none of which is ready without a quorum.
func startAll(nodes []*process.Node) {
	for _, n := range nodes {
		n.Launch()
	}
	for _, n := range nodes {
		n.AwaitReady()
	}
}
