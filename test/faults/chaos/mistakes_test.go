package main

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/load"
	"github.com/millrace/millrace/test/kit/process"
)

var errCaught = errors.New("a violation was found")

// firstViolation ends a run when it prints a violation.
type firstViolation struct {
	testWriter
	cancel context.CancelCauseFunc
}

func (w firstViolation) Write(p []byte) (int, error) {
	if bytes.HasPrefix(p, []byte("VIOLATION")) {
		w.cancel(errCaught)
	}
	return w.testWriter.Write(p)
}

// TestDeliberateFaults checks that each fault reveals the mistake that package faulty plants for it.
func TestDeliberateFaults(t *testing.T) {
	t.Run("consistency", withoutStrictReads)
	for _, fault := range []string{"damage", "old-disk", "replace"} {
		t.Run(fault, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			r, err := run(ctx, settings{
				binary: process.FaultyBinary(t), switches: true, dir: t.TempDir(), duration: 5 * time.Minute, nodes: 3, replicas: 3, seed: *seed,
				kinds: []string{fault}, mistake: fault, load: load.DefaultConfig(),
			}, firstViolation{testWriter{t}, cancel})
			if !errors.Is(context.Cause(ctx), errCaught) || r.faults[fault] == 0 {
				t.Fatalf("the fault has not revealed the mistake: %v", err)
			}
		})
	}
}

// withoutStrictReads checks that the history of the registers is rejected if its reads have the default consistency.
func withoutStrictReads(t *testing.T) {
	s := settings{
		binary: process.FaultyBinary(t), switches: true, dir: t.TempDir(), duration: 20 * time.Second, nodes: 3, replicas: 3, seed: *seed,
		kinds: []string{"pause"}, load: load.DefaultConfig(),
	}
	s.load.Consistency = "session"
	r, err := run(t.Context(), s, testWriter{t})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(r.checks, []string{"linearizability"}) {
		t.Fatalf("the checks that have failed are %q", r.checks)
	}
}
