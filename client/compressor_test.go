package client

import (
	"bytes"
	"testing"
)

// TestCompressor: a batch that takes long to compress holds up no other, and all leave their records' memory to the next ones.
func TestCompressor(t *testing.T) {
	memory := &recordMemory{most: 1 << 20}
	c := newCompressor(S2, memory)
	c.most = 2
	var slow, quick, small batch
	for _, b := range []*batch{&slow, &quick, &small} {
		b.records.Add(nil, false, bytes.Repeat([]byte("record "), quickBytes))
		b.size = b.records.Bytes()
	}
	slow.preparing.Lock()
	c.add(&slow)
	c.add(&quick)
	<-quick.ready // while the first isn't
	select {
	case <-slow.ready:
		t.Error("the first is ready, but nobody can have prepared it")
	default:
	}
	slow.preparing.Unlock()
	<-slow.ready
	for _, b := range []*batch{&slow, &quick} {
		if b.compression != S2 || len(b.payload) == 0 || b.records.Bytes() > 0 {
			t.Errorf("a batch of %d bytes has %d with compression %s, and keeps %d", b.size, len(b.payload), b.compression, b.records.Bytes())
		}
	}
	small.size = quickBytes - 1
	if c.add(&small); small.ready != nil {
		t.Error("a small batch is handed to another goroutine")
	}
	c.close()
	if c.add(&quick); c.running != 0 {
		t.Error("a goroutine is left, or begins, after close")
	}
}
