package projects

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/scenario"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// TestDumpOfScenarios dumps the catalog that each scenario of the SQL features leaves. The dump must be unchanged for its cluster, and must give the
// same dump when everything has been dropped and it is applied. A rehearsal of each view must give its rows.
func TestDumpOfScenarios(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../scenarios/testdata/sql/*")
	must(t, err)
	for i, file := range files {
		if i%testsize.Pick(6, 1) != 0 {
			continue
		}
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			must(t, err)
			script, err := scenario.Parse(file, string(text))
			must(t, err)
			n := process.Start(t, "--partitions", "3")
			u := newUser(t, n)
			for _, c := range script.Commands {
				if text := strings.Join(c.Input, "\n"); c.Name == "sql" && !notReplayed.MatchString(text) {
					_, _ = n.Try(text) // scenarios include errors
				} else if c.Name == "send" {
					u.write("records", text)
					_, _ = u.try("send", strings.Fields(c.Arguments)[0], "records")
				}
			}
			u.rehearseViews(n)
			if filepath.Base(file) == "functions" { // it leaves a function whose table has been dropped
				return
			}
			u.run("dump", ".")
			if filepath.Base(file) == "user_aggregates" { // plans have the former name of an aggregate
				u.run("apply")
			}
			u.run("plan", "--check")
			want := lines(n.SQL("DUMP PROJECT"))
			n.SQL("APPLY PROJECT (FILE 'empty.sql' AS '') WITH (allow_data_loss = '*')")
			u.run("apply")
			if got := lines(n.SQL("DUMP PROJECT")); got != want {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
		})
	}
}

var (
	// notReplayed includes TRUNCATE, after which a view has results that a rehearsal cannot compute.
	notReplayed = regexp.MustCompile(`^S|^TRUNCATE|LOGIN|RECEIVER`)
	viewName    = regexp.MustCompile(`^CREATE MATERIALIZED VIEW (\w+)\b`)
	// dependsOnCreation matches what gives a view other rows than one that has existed all along.
	dependsOnCreation = regexp.MustCompile(`(?i)start = |now\(|SYSTEM_TIME|retention|_state\b`)
)

func (u *user) rehearseViews(n *process.Node) {
	for _, file := range n.SQL("DUMP PROJECT") {
		text, _, _ := strings.Cut(file[1], ";\n")
		name := viewName.FindStringSubmatch(text)
		if name == nil || dependsOnCreation.MatchString(text) {
			continue
		}
		process.Eventually(u.t, func() error { // a partition may become idle between the two
			var got []string
			for _, e := range n.Show("REHEARSE " + viewName.ReplaceAllString(text, "CREATE MATERIALIZED VIEW rehearsed")) {
				count, _ := strconv.Atoi(e["count"])
				got = append(got, slices.Repeat([]string{e["row"] + "\n"}, count)...)
			}
			slices.Sort(got)
			if want := slices.Sorted(strings.Lines(u.run("sql", "--format", "json", "-c", "SELECT * FROM "+name[1]))); !slices.Equal(got, want) {
				return fmt.Errorf("%s\nis rehearsed as %q, but has %q", text, got, want)
			}
			return nil
		})
	}
}
