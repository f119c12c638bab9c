package yield

import (
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestNetworkGoesOn: while the only processor computes, a message waits for a turn or two of that, and not for the twenty after which Go looks by itself.
func TestNetworkGoesOn(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("its pipes can't be waited for")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	near, far := connected(t)
	var wg sync.WaitGroup
	var turns atomic.Int64
	var stop atomic.Bool
	wg.Go(func() { _, _ = io.Copy(far, struct{ io.Reader }{far}) }) // until near is closed
	wg.Go(func() {
		var turn Turn
		for !stop.Load() {
			for began := time.Now(); time.Since(began) < slice; {
			}
			turns.Add(1)
			turn.Check()
		}
	})
	defer wg.Wait()
	defer stop.Store(true)
	defer near.Close()

	var took []int64
	b := []byte{1}
	for range 51 {
		before := turns.Load()
		if _, err := near.Write(b); err != nil {
			t.Fatal(err)
		}
		if _, err := near.Read(b); err != nil {
			t.Fatal(err)
		}
		took = append(took, turns.Load()-before)
	}
	slices.Sort(took)
	if took[len(took)/2] > 8 {
		t.Errorf("turns for the way there and back: %v", took)
	}
}

func connected(t *testing.T) (near, far net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near, far
}
