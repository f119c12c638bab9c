package client_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/test/kit/poll"
)

var seedFlag = flag.Uint64("client.seed", 1, "seed of the random tests; 0: a new one")

func TestMain(m *testing.M) { leaks.Main(withExamples{m}) }

func dial(t testing.TB, c *cluster, opts ...client.Option) *client.Client {
	t.Helper()
	cl, err := client.Dial(t.Context(), c.addrs(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

func newProducer(t testing.TB, cl *client.Client, stream string, opts ...client.ProducerOption) *client.Producer {
	t.Helper()
	p, err := cl.Producer(t.Context(), stream, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Abort)
	return p
}

// seeded returns a random source, and says how to get the same again.
func seeded(t *testing.T) *rand.Rand {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("run again with: go test -run '^%s$' -client.seed=%d", t.Name(), seed)
	return rand.New(rand.NewPCG(seed, 1))
}

// sendKeyed sends n records of `keys` keys, each numbered within its key, and returns how many were acknowledged and
// how many failed, once all are.
func sendKeyed(t *testing.T, p *client.Producer, n, keys int) (acked, failed int64) {
	t.Helper()
	var ok, bad atomic.Int64
	var wg sync.WaitGroup
	for i := range n {
		wg.Add(1)
		var once atomic.Bool
		v := fmt.Sprintf(`{"k":%d,"n":%d}`, i%keys, i/keys)
		if err := p.Send(t.Context(), nil, []byte(v), func(a client.Ack, err error) {
			defer wg.Done()
			if once.Swap(true) {
				t.Errorf("%s called back twice", v)
			}
			if err != nil {
				bad.Add(1)
			} else {
				ok.Add(1)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	p.Flush(t.Context())
	wg.Wait()
	return ok.Load(), bad.Load()
}

// checkKeyed checks that a stream holds n records of `keys` keys exactly once, each key's in its partition in order.
func checkKeyed(t *testing.T, c *cluster, n, keys int) {
	t.Helper()
	next := make([]int, keys)
	total := 0
	for part, values := range c.values("keyed") {
		for _, v := range values {
			var k, i int
			if _, err := fmt.Sscanf(v, `{"k":%d,"n":%d}`, &k, &i); err != nil {
				t.Fatal(v, err)
			}
			if want := int(ring.Partition(strconv.AppendInt(nil, int64(k), 10), c.partitions)); want != part {
				t.Fatalf("key %d is in partition %d, want %d", k, part, want)
			}
			if i != next[k] {
				t.Fatalf("key %d: record %d follows %d", k, i, next[k]-1)
			}
			next[k]++
			total++
		}
	}
	if total != n {
		t.Fatalf("%d records in the stream, want %d", total, n)
	}
}

func TestProducerKeepsOrder(t *testing.T) {
	for _, compression := range []client.Compression{client.NoCompression, client.S2, client.Zstd} {
		t.Run(compression.String(), func(t *testing.T) {
			c := startCluster(t, 3, 8)
			p := newProducer(t, dial(t, c), "keyed", client.WithCompression(compression), client.WithBatchBytes(2<<10))
			if ok, bad := sendKeyed(t, p, 20_000, 300); ok != 20_000 || bad != 0 {
				t.Fatalf("%d acknowledged, %d failed", ok, bad)
			}
			checkKeyed(t, c, 20_000, 300)
			if err := p.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := p.Send(t.Context(), nil, []byte(`{}`), nil); !errors.Is(err, fault.Of(fault.Canceled)) {
				t.Fatalf("send after close: %v", err)
			}
		})
	}
}

func TestProducerKeys(t *testing.T) {
	c := startCluster(t, 2, 8)
	p := newProducer(t, dial(t, c), "plain", client.WithBatchBytes(1<<10))
	for i := range 1000 {
		if err := p.Send(t.Context(), []byte("same key"), []byte(strconv.Itoa(i)), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	home := int(ring.Partition([]byte("same key"), 8))
	if n := len(c.values("plain")[home]); n != 1000 {
		t.Fatalf("%d records at home, want 1000", n)
	}
	if k := c.logs["plain"][home][0].key; string(k) != "same key" {
		t.Fatalf("key %q", k)
	}
	for i := range 5000 { // without a key: spread by whole batches
		if err := p.Send(t.Context(), nil, []byte(strconv.Itoa(i)), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for part, values := range c.values("plain") {
		if len(values) < 200 {
			t.Errorf("partition %d got %d of 5000 records without a key", part, len(values))
		}
	}
}

func TestProducerAckOffsets(t *testing.T) {
	c := startCluster(t, 1, 3)
	cl := dial(t, c)
	p := newProducer(t, cl, "plain", client.WithBatchBytes(1<<10))
	type place struct {
		partition uint32
		offset    uint64
	}
	var mu sync.Mutex
	where := map[string]place{}
	for i := range 1000 {
		v := strconv.Itoa(i)
		if err := p.Send(t.Context(), nil, []byte(v), func(a client.Ack, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				t.Error(err)
			}
			where[v] = place{a.Partition, a.Offset}
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	logs := c.values("plain")
	for v, at := range where {
		if got := logs[at.partition][at.offset]; got != v {
			t.Fatalf("%v holds %s, want %s", at, got, v)
		}
	}
	if len(where) != 1000 {
		t.Fatalf("%d acknowledged", len(where))
	}
	if cl.SeenTick() != c.tick {
		t.Fatalf("seen tick %d, want %d", cl.SeenTick(), c.tick)
	}
}

func TestProducerSendsSeenTick(t *testing.T) {
	c := startCluster(t, 1, 1)
	cl := dial(t, c)
	cl.See(777)
	p := newProducer(t, cl, "plain")
	if err := p.Send(t.Context(), nil, []byte("1"), nil); err != nil {
		t.Fatal(err)
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(c.seen, []uint64{777}) {
		t.Fatalf("appends carried %v", c.seen)
	}
}

// TestProducerBlocksWhenFull holds the acknowledgements back: Send must block at the bound, and go on after.
func TestProducerBlocksWhenFull(t *testing.T) {
	c := startCluster(t, 1, 1)
	c.maxRecord = 4 << 10
	p := newProducer(t, dial(t, c), "plain", client.WithBatchBytes(4<<10), client.WithBufferBytes(32<<10))
	c.nodes[0].freeze()
	sent, value := 0, bytes.Repeat([]byte("x"), 1000)
	for blocked := 0; blocked < 3; { // several times: a busy machine may take one deadline's time by itself
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := p.Send(ctx, nil, value, nil)
		cancel()
		switch {
		case err == nil:
			sent, blocked = sent+1, 0
		case errors.Is(err, fault.Of(fault.Deadline)):
			blocked++
		default:
			t.Fatal(err)
		}
	}
	if sent < 16 || sent > 33 {
		t.Fatalf("%d KB were taken into a buffer of 32 KB", sent)
	}
	if err := p.Send(t.Context(), nil, make([]byte, 5<<10), nil); !errors.Is(err, fault.Of(fault.TooLarge)) {
		t.Fatalf("a record over the limit: %v", err)
	}
	c.nodes[0].unfreeze()
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := len(c.values("plain")[0]); n != sent {
		t.Fatalf("%d records there, want %d", n, sent)
	}
}

func TestProducerAbort(t *testing.T) {
	c := startCluster(t, 1, 1)
	p := newProducer(t, dial(t, c), "plain")
	c.nodes[0].freeze()
	var failed atomic.Int64
	for range 100 {
		if err := p.Send(t.Context(), nil, []byte("1"), func(_ client.Ack, err error) {
			if errors.Is(err, fault.Of(fault.Canceled)) {
				failed.Add(1)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	p.Abort()
	if failed.Load() != 100 {
		t.Fatalf("%d given up, want 100", failed.Load())
	}
}

// TestProducerClientClosed closes the client under its producer: all is called back, nothing hangs.
func TestProducerClientClosed(t *testing.T) {
	c := startCluster(t, 1, 2)
	cl := dial(t, c)
	p := newProducer(t, cl, "plain")
	c.nodes[0].freeze()
	var failed atomic.Int64
	for range 100 {
		if err := p.Send(t.Context(), nil, []byte("1"), func(_ client.Ack, err error) {
			if err != nil {
				failed.Add(1)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	cl.Close()
	if err := p.Close(t.Context()); err == nil {
		t.Fatal("close said that all was acknowledged")
	}
	if failed.Load() != 100 {
		t.Fatalf("%d given up, want 100", failed.Load())
	}
}

// TestProducerConcurrent sends from several goroutines, each with a key of its own.
func TestProducerConcurrent(t *testing.T) {
	c := startCluster(t, 2, 4)
	p := newProducer(t, dial(t, c), "keyed", client.WithBatchBytes(1<<10), client.WithBufferBytes(4<<20))
	var wg sync.WaitGroup
	const senders, each = 8, 2000
	for s := range senders {
		wg.Add(1)
		go func() {
			defer wg.Done()
			for i := range each {
				if err := p.Send(t.Context(), nil, fmt.Appendf(nil, `{"k":%d,"n":%d}`, s, i), nil); err != nil {
					t.Error(err)
				}
			}
		}()
	}
	wg.Wait()
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	checkKeyed(t, c, senders*each, senders)
}

// TestProducerBeat: records that keep coming go in one batch for each beat, however quickly they are acknowledged.
func TestProducerBeat(t *testing.T) {
	c := startCluster(t, 1, 3)
	p := newProducer(t, dial(t, c), "plain")
	began := time.Now()
	for time.Since(began) < 200*time.Millisecond {
		if err := p.Send(t.Context(), nil, []byte(`{"n":1}`), nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(200 * time.Microsecond)
	}
	took := time.Since(began)
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if most := int(took/(4*time.Millisecond)) + 2; c.batches > most {
		t.Errorf("%d batches in %v, want %d at most", c.batches, took, most)
	}
}

func TestProducerInvalid(t *testing.T) {
	c := startCluster(t, 1, 1)
	cl := dial(t, c)
	if _, err := cl.Producer(t.Context(), "nope"); !errors.Is(err, fault.Of(fault.NotFound)) {
		t.Errorf("unknown stream: %v", err)
	}
	for _, o := range []client.ProducerOption{
		client.WithLinger(-1), client.WithBatchBytes(0), client.WithBufferBytes(1), client.WithTimeout(0), client.WithCompression(9),
	} {
		if _, err := cl.Producer(t.Context(), "plain", o); !errors.Is(err, fault.Of(fault.Invalid)) {
			t.Errorf("%v", err)
		}
	}
}

// TestProducerSmallBuffer: a buffer may be smaller than the batches that a producer makes where it has room.
func TestProducerSmallBuffer(t *testing.T) {
	c := startCluster(t, 1, 1)
	p := newProducer(t, dial(t, c), "plain", client.WithBufferBytes(300<<10))
	value := make([]byte, 1000)
	for range 1000 {
		if err := p.SendTagged(t.Context(), nil, value, 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// waitFor waits until cond holds; it fails the test when that takes long.
func waitFor(t testing.TB, cond func() bool) {
	t.Helper()
	if err := poll.Often.Run(poll.Condition("the condition", cond)); err != nil {
		t.Error(err)
	}
}
