// Package systems starts real servers of other systems for tests, using the scripts in this directory.
//
// A test that needs a server or an external program must have a name that starts with TestSystem, because "make test-systems" selects tests by that
// prefix. "make test" skips these tests and reports how many it skipped. Once they are selected, a server that cannot be installed or started is a failure.
package systems

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const (
	// selectionVariable selects the tests that run: empty for none, "standard" or "all".
	selectionVariable = "MILLRACE_SYSTEMS"
	// skipLogVariable names the file from which the Makefile summarizes skipped tests.
	skipLogVariable = "MILLRACE_SKIP_LOG"
	testPrefix      = "TestSystem"
)

// Require skips the test unless "make test-systems" runs it. Benchmarks are never skipped.
func Require(t testing.TB) {
	t.Helper()
	if selected(t) == "" {
		Skip(t, "make test-systems")
	}
}

// RequireAll skips the test unless "make test-systems ALL=1" runs it. It is for servers that are slow to install or start, and for additional versions.
func RequireAll(t testing.TB) {
	t.Helper()
	if selected(t) != "all" {
		Skip(t, "make test-systems ALL=1")
	}
}

func selected(t testing.TB) string {
	t.Helper()
	if _, benchmark := t.(*testing.B); benchmark {
		return "all"
	}
	if !strings.HasPrefix(t.Name(), testPrefix) {
		t.Fatalf("the name of %s must start with %s; otherwise make test-systems never runs it", t.Name(), testPrefix)
	}
	return os.Getenv(selectionVariable)
}

// Skip skips the test and records the command that runs it, for the summary at the end of "make test".
func Skip(t testing.TB, command string) {
	t.Helper()
	if path := os.Getenv(skipLogVariable); path != "" {
		if err := appendLine(path, fmt.Sprintf("%s\t%s\n", command, t.Name())); err != nil {
			t.Fatal(err)
		}
	}
	t.Skipf("run this test with: %s", command)
}

func appendLine(path, line string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(line)
	return err
}
