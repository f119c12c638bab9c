package buffer

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// TestPool has many buffers grow and go in turn: each keeps its own bytes, and the pool no more than it may.
func TestPool(t *testing.T) {
	const least, most = 1000, 8000
	p := NewPool(least, most)
	rng := rand.New(rand.NewPCG(1, 2))
	var used [6][]byte
	reused := 0
	for range 2000 {
		i := rng.IntN(len(used))
		b := used[i]
		for k, v := range b {
			if v != byte(i) {
				t.Fatalf("buffer %d has byte %d at %d", i, v, k)
			}
		}
		if rng.IntN(4) == 0 {
			p.Free(b)
			used[i] = nil
			continue
		}
		n, before := rng.IntN(2*least), p.Bytes()
		b = p.Room(b, n)
		if cap(b)-len(b) < n {
			t.Fatalf("%d bytes of room, not %d", cap(b)-len(b), n)
		}
		if p.Bytes() < before {
			reused++
		}
		used[i] = append(b, bytes.Repeat([]byte{byte(i)}, n)...)
		if p.Bytes() > most {
			t.Fatalf("%d bytes are kept", p.Bytes())
		}
	}
	if reused == 0 {
		t.Error("nothing was used again")
	}
	p.Rest()
	if p.Free(make([]byte, least)); p.Bytes() == least {
		t.Error("what was free for a moment is gone")
	}
	p.Rest()
	p.Rest()
	if p.Bytes() != 0 {
		t.Errorf("%d bytes are kept that nobody uses", p.Bytes())
	}
	var none *Pool
	if b := none.Room([]byte("ab"), 10); string(b) != "ab" || cap(b) < 12 {
		t.Errorf("without a pool there is %q with room for %d", b, cap(b))
	}
	none.Free(make([]byte, least))
}

func TestPoolJoin(t *testing.T) {
	p := NewPool(1, 100)
	p.Free(make([]byte, 10))
	if got := p.Join([][]byte{[]byte("ab"), []byte("c")}); string(got) != "abc" || p.Bytes() != 10 {
		t.Errorf("a short result is %q and leaves %d bytes free", got, p.Bytes())
	}
	if got := p.Join([][]byte{[]byte("abcd"), []byte("efghi")}); string(got) != "abcdefghi" || p.Bytes() != 0 {
		t.Errorf("a result that fits is %q and leaves %d bytes free", got, p.Bytes())
	}
}
