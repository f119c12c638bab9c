// Package testsize lets a test choose between the standard run (make test) and the full run (make test-all). Only tests import it.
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

// Slow skips a test that is slow by nature, except in the full run. The summary of make test counts these skips.
func Slow(t testing.TB) {
	t.Helper()
	if !All() {
		t.Skip("slow; run make test-all")
	}
}

// SlowWithRace is Slow for the run with the race detector (make test-race), which passes -short. It is for tests that process much data.
func SlowWithRace(t testing.TB) {
	t.Helper()
	if testing.Short() {
		Slow(t)
	}
}
