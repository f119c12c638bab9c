package fetch

import "testing"

// Clients that do not read their responses leave memory for others, and a batch that exceeds its grant is charged in full.
func TestBudget(t *testing.T) {
	r := newBudget(16 << 20)
	var held int64
	for i := range 256 {
		n := r.take(t.Context(), 16<<20, false)
		if n < minGrant || n > 1<<20 {
			t.Fatalf("client %d gets %d bytes", i, n)
		}
		held += n
	}
	r.give(held)
	if n := r.take(t.Context(), 100, false); n != 100 {
		t.Errorf("%d bytes of 100", n)
	}
	r.give(100 - 17<<20)
	if n := r.take(t.Context(), 1, false); n != 0 {
		t.Errorf("%d bytes where there are none", n)
	}
	got := make(chan int64)
	go func() { got <- r.take(t.Context(), 1, true) }()
	r.give(17 << 20)
	if n := <-got; n != 1 {
		t.Errorf("who waits gets %d bytes", n)
	}
}
