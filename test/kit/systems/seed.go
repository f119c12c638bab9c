package systems

import (
	"os"
	"strconv"
	"testing"
	"time"
)

// Seed returns the seed for a randomized test and logs how to repeat the run. The seed is 1 unless MILLRACE_SEED sets it; 0 selects a new seed.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(1)
	if text := os.Getenv("MILLRACE_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("MILLRACE_SEED: %v", err)
		}
	}
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("repeat this run with MILLRACE_SEED=%d", seed)
	return seed
}

// Steps returns the number of steps of a randomized test: the given number, multiplied by MILLRACE_SCALE if that is set.
func Steps(t testing.TB, steps int) int {
	t.Helper()
	text := os.Getenv("MILLRACE_SCALE")
	if text == "" {
		return steps
	}
	scale, err := strconv.Atoi(text)
	if err != nil || scale < 1 {
		t.Fatalf("MILLRACE_SCALE must be a positive integer, not %q", text)
	}
	return steps * scale
}
