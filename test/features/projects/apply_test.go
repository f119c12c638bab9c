package projects

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/millrace/millrace/test/kit/process"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// user runs commands in the directory of a project.
type user struct {
	t   *testing.T
	dir string
	env []string
}

func newUser(t *testing.T, nodes ...*process.Node) *user {
	addresses := "127.0.0.1:1"
	for _, n := range nodes {
		addresses = n.GRPC + "," + addresses
	}
	return &user{t, t.TempDir(), []string{"MILLRACE_ADDR=" + strings.TrimSuffix(addresses, ",127.0.0.1:1")}}
}

func (u *user) try(args ...string) (string, error) {
	cmd := exec.CommandContext(u.t.Context(), process.Binary(u.t), args...)
	cmd.Dir, cmd.Env = u.dir, append(os.Environ(), u.env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (u *user) run(args ...string) string {
	u.t.Helper()
	out, err := u.try(args...)
	if err != nil {
		u.t.Fatalf("millrace %q: %v\n%s", args, err, out)
	}
	return out
}

func (u *user) write(name, text string) {
	must(u.t, os.WriteFile(filepath.Join(u.dir, name), []byte(text), 0o666))
}

func (u *user) read(name string) string {
	text, err := os.ReadFile(filepath.Join(u.dir, name))
	must(u.t, err)
	return string(text)
}

func (u *user) edit(name, from, to string) {
	u.t.Helper()
	if !strings.Contains(u.read(name), from) {
		u.t.Fatalf("%s does not contain %q", name, from)
	}
	u.write(name, strings.ReplaceAll(u.read(name), from, to))
}

func lines(rows [][]string) (out string) {
	for _, row := range rows {
		out += strings.Join(row, " | ") + "\n"
	}
	return out
}

var (
	progress  = regexp.MustCompile(`(?m)^(Applied by job|job \d+: ).*\n| \([\d.]+ (k?B|bytes)\)`)
	onlyOrder = regexp.MustCompile(`^(differs .*\n.*\n)+$`)
	varying   = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d|(job )\d+`)
)

// TestApply runs the files in testdata. The input of plan, apply and rehearse is the new a.sql, or lines "old => new" that edit it; "=> new" appends.
// After each apply, both the project and a dump must have an empty plan. After one that is refused, nothing must have changed.
func TestApply(t *testing.T) {
	t.Parallel()
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(hook.Close)
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		t.Parallel()
		n := process.Start(t, "--partitions", "2")
		u := newUser(t, n)
		u.env = append(u.env, "HOOK="+hook.URL, "MILLRACE_PASSWORD=secret")
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			args := []string{d.Cmd}
			for _, a := range d.CmdArgs {
				args = append(args, strings.TrimSuffix("--"+a.Key+"="+strings.Join(a.Vals, ","), "="))
			}
			out := ""
			switch d.Cmd {
			case "sql":
				out, _ = u.try(append(args, "--format", "csv", "-c", d.Input)...)
			case "dump":
				out = regexp.MustCompile(`\n+`).ReplaceAllString(lines(n.SQL("DUMP PROJECT")), "\n")
			default:
				out = u.change(n, d.Input, args)
			}
			return varying.ReplaceAllString(progress.ReplaceAllString(strings.ReplaceAll(out, hook.URL, "HOOK"), ""), "$1…")
		})
	})
}

func (u *user) change(n *process.Node, input string, args []string) string {
	for line := range strings.Lines(input) {
		from, to, isEdit := strings.Cut(line, "=>")
		if from, to = strings.TrimSpace(from), strings.TrimSpace(to); !isEdit {
			u.write("a.sql", input+"\n")
			break
		} else if from == "" {
			u.write("a.sql", u.read("a.sql")+to+"\n")
		} else {
			u.edit("a.sql", from, to)
		}
	}
	catalog := func() string { return u.run("sql", "--data", n.Dir, "-c", "DUMP PROJECT") }
	before := catalog()
	out, err := u.try(args...)
	if err != nil || args[0] != "apply" {
		if catalog() != before {
			out += "(the catalog has changed)\n"
		}
		return out
	}
	dump := u.t.TempDir()
	u.run("dump", dump, "--data", n.Dir)
	for _, again := range [][]string{args, {"plan", dump, "--data", n.Dir}} {
		if plan, _ := u.try(again...); plan != "No changes.\n" && !onlyOrder.MatchString(plan) {
			u.t.Errorf("after %s, %s gives %s", input, again[0], plan)
		}
	}
	return out
}
