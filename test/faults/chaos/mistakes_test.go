package main

import (
	"bytes"
	"context"
	"errors"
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
