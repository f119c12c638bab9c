package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/fault"
)

// A context bounds only the wait for memory, and closing the producer ends that wait too.
func TestTakeMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Producer{memory: semaphore.NewWeighted(10)}
		p.closing, p.startClosing = context.WithCancel(t.Context())
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := p.takeMemory(ended, 10); err != nil {
			t.Fatalf("free memory, with an ended context: %v", err)
		}
		if err := p.takeMemory(ended, 1); fault.KindOf(err) != fault.Canceled {
			t.Errorf("a full buffer, with an ended context: %v", err)
		}
		done := make(chan error)
		go func() { done <- p.takeMemory(t.Context(), 1) }()
		synctest.Wait()
		p.startClosing()
		if err := <-done; !errors.Is(err, errProducerClosed) {
			t.Errorf("a wait during which the producer is closed: %v", err)
		}
	})
}
