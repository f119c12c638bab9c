// Package systems starts real servers of other systems for tests, using the scripts in this directory.
//
// A test that needs a server or an external program must have a name that starts with TestSystem, because "make test-systems" selects tests by that
// prefix. "make test" skips these tests and reports how many it skipped. Once they are selected, a server that cannot be installed or started is a failure.
package systems

import (
	"os"
	"strings"
	"testing"
)

const (
	// selectionVariable selects the tests that run: empty for none, "standard" or "all".
	selectionVariable = "MILLRACE_SYSTEMS"
	testPrefix        = "TestSystem"
)

// Require skips the test unless "make test-systems" runs it. Benchmarks are never skipped.
func Require(t testing.TB) {
	t.Helper()
	if selected(t) == "" {
		t.Skip("needs a server; run make test-systems")
	}
}

// RequireAll skips the test unless "make test-systems ALL=1" runs it. It is for servers that are slow to install or start, and for additional versions.
func RequireAll(t testing.TB) {
	t.Helper()
	if selected(t) != "all" {
		t.Skip("needs a slow server or another version; run make test-systems ALL=1")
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
