// Package testsize lets a test choose between the short run (make test), the standard run (make test-long) and the full run (make test-all).
// Only tests import it.
package testsize

import (
	"os"
	"testing"
)

// All reports whether this is the full run, which MILLRACE_TEST_ALL=1 selects.
func All() bool { return os.Getenv("MILLRACE_TEST_ALL") != "" }

// Pick returns the value for this run, such as a number of seeds or rows.
func Pick[T any](standard, all T) T {
	if All() {
		return all
	}
	return standard
}

// Slow skips a test that is slow by nature, except in the full run. The summary counts these skips.
func Slow(t testing.TB) {
	t.Helper()
	if !All() {
		t.Skip("slow; run make test-all")
	}
}

// Long skips a test that processes much data under -short, which make test and make test-race pass.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() && !All() {
		t.Skip("long; run make test-long")
	}
}
