package reading

import (
	"testing"

	"github.com/millrace/millrace/internal/resource"
)

// TestTasks gives back what a task of a statement held when it ends, and only that.
func TestTasks(t *testing.T) {
	q := &Memory{Each: 100, Governor: resource.NewGovernor(resource.Config{QueryBytes: 150})}
	h := q.Begin(t.Context())
	if err := h.Add(10); err != nil {
		t.Fatal(err)
	}
	for range 5 { // one after the other they fit
		p := h.newTask(t.Context(), false)
		if err := p.watch(80); err != nil {
			t.Fatal(err)
		}
		p.release()
	}
	p := h.newTask(t.Context(), false)
	if err := p.watch(91); err == nil {
		t.Error("a statement holds more than it may")
	}
	p.release()
	if got := q.Held(); got != 10 {
		t.Errorf("%d bytes are held, want 10", got)
	}
	h.End()
	if got := q.Held(); got != 0 {
		t.Errorf("%d bytes are left", got)
	}
}
