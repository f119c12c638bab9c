package buffer

import "testing"

func TestLeaseReturnsAfterItsLastHolder(t *testing.T) {
	p := NewPool(100, 1000)
	b, l := p.Lease(200)
	l.Hold()
	if l.Release(); p.Bytes() != 0 {
		t.Fatal("a buffer with a holder is free")
	}
	l.Release()
	if again, _ := p.Lease(190); &again[0] != &b[0] || len(again) != 190 || p.Bytes() != 0 {
		t.Error("the buffer was not reused")
	}
	for _, n := range []int{99, 1000} {
		b, l := p.Lease(n)
		if l.Hold().Release(); l != nil || len(b) != n {
			t.Errorf("%d bytes have a lease, or the wrong length", n)
		}
	}
}
