package storage

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestDecryptedCache(t *testing.T) {
	const size, limit = 8 << 10, 160 << 10
	o := small(vfs.NewMem())
	o.reclaimAfter, o.DecryptedBytes = time.Millisecond, limit
	s, err := encrypted(t, openers[0]).open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, s)
	for from := 0; from < 150; from += 50 { // later rounds reuse files
		appendBatches(t, s, from, from+50, size)
		for range 20 {
			wantBatches(t, s, from, from+50, size)
			if used := s.Metrics().DecryptedBytes; used > limit || used < limit/2 {
				t.Fatalf("the cache has %d bytes", used)
			}
		}
		deleteBatches(t, s, from, from+50)
		waitFor(t, func() bool { return s.Metrics().DecryptedBytes == 0 })
	}
}

func TestDecryptedCacheKeepsCopiesOfRepeatedReads(t *testing.T) {
	c, p := decryptedCache{limit: 1 << 20, values: map[place][]byte{}}, place{1, 0, decryptedEntryBytes}
	for reads := range 4 {
		value := make([]byte, p.length)
		hit := c.read(value, p)
		if !hit {
			value[0] = 7
			c.offer(p, value)
		}
		if hit != (reads >= 2) || value[0] != 7 {
			t.Errorf("after %d reads: hit is %v, and the value begins with %d", reads, hit, value[0])
		}
		clear(value)
	}
}
