package partition

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// together appends a batch with one value to several partitions, and waits for the outcome. Not ok: that isn't possible.
func (n *node) together(since ids.Tick, keys []uint64, value string, parts ...ids.PartitionID) (res []replica.AppendResult, ok bool, err error) {
	var reqs []AppendRequest
	for _, p := range parts {
		reqs = append(reqs, AppendRequest{Partition: p, Stream: 1, Batch: batchtest.Native(0, 0, value), UnchangedSince: since, Keys: keys})
	}
	type answer struct {
		res []replica.AppendResult
		err error
	}
	got := make(chan answer, 1)
	if !n.host.AppendTogether(reqs, func(res []replica.AppendResult, err error) { got <- answer{res, n.heard(err)} }) {
		return nil, false, nil
	}
	a := <-got
	return a.res, true, a.err
}

// TestAppendTogetherAfterPowerLoss: what was appended to several partitions at once is in all of them after a crash, or in none, at one tick; and all that was acknowledged is there.
func TestAppendTogetherAfterPowerLoss(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	const partitions, writers = 4, 4
	crashes := testsize.Pick(3, 6) // each crash copies the whole disk
	seed := firstSeed()
	t.Logf("run it again with -sim.base=%d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	// Some transactions are larger than a group, which else ends where it is full.
	c := newCluster(t, 1, partitions, func(cfg *Config) { patient(cfg); cfg.GroupBytes = 64 << 10 })
	c.store = func(_ ids.NodeID, fs vfs.FS) (*storage.Store, error) {
		o := storage.DefaultOptions()
		o.FS, o.Logger, o.ReserveBytes, o.MemTableBytes, o.CacheBytes, o.LargeValueBytes = fs, quiet(), 0, 4<<20, 1<<20, 1<<20
		return storage.OpenLog("log", o)
	}
	c.startAll()
	acked := map[string]ids.Tick{}
	for round := range crashes {
		n := c.nodes["n1"]
		poll.Until(t, "the partitions are open", func() bool {
			_, ok, err := n.together(0, nil, fmt.Sprintf("first-%d", round), 0, 1)
			return ok && err == nil
		})
		var all sync.WaitGroup
		var mu sync.Mutex
		stop, enough := make(chan struct{}), make(chan struct{}, writers*100)
		for w := range writers {
			all.Go(func() {
				for i := 0; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					value := fmt.Sprintf("%d-%d-%d-%s", round, w, i, strings.Repeat("x", i%3*20_000))
					res, ok, err := n.together(0, nil, value, 0, 1, 2, 3)
					if !ok || err != nil {
						time.Sleep(time.Millisecond) // the node is stopping
						continue
					}
					mu.Lock()
					acked[value] = res[0].Tick
					mu.Unlock()
					select {
					case enough <- struct{}{}:
					default:
					}
				}
			})
		}
		for range 20 + rng.IntN(100) {
			<-enough
		}
		c.crash("n1", rng.IntN(101), randSource{rng.Uint64()})
		close(stop)
		all.Wait()
		c.start("n1")
	}
	found := make([]map[string]ids.Tick, partitions)
	poll.Until(t, "all is committed again", func() bool {
		for p := range found {
			_, err := c.nodes["n1"].append(ids.PartitionID(p), 2, batchtest.Native(0, 0, "x"), 0)
			if err != nil {
				return false
			}
		}
		return true
	})
	for p := range found {
		records, err := c.nodes["n1"].readAll(ids.PartitionID(p), 1, 0)
		if err != nil {
			t.Fatal(err)
		}
		found[p] = map[string]ids.Tick{}
		for _, r := range records {
			if !strings.HasPrefix(r.value, "first") {
				found[p][r.value] = r.tick
			}
		}
	}
	for p := range found {
		for value, tick := range found[p] {
			if other, ok := found[(p+1)%partitions][value]; !ok || other != tick {
				t.Errorf("%q is in partition %d at tick %d; in the next one: %v, at tick %d", value[:min(len(value), 12)], p, tick, ok, other)
			}
		}
	}
	for value, tick := range acked {
		if found[0][value] != tick {
			t.Errorf("%q was acknowledged at tick %d, and is at %d", value[:min(len(value), 12)], tick, found[0][value])
		}
	}
	if len(acked) < 20*crashes {
		t.Errorf("only %d were acknowledged", len(acked))
	}
}

// TestAppendTogetherRefuses: where a key has changed nothing is appended, and where another node has a replica it isn't possible.
func TestAppendTogetherRefuses(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 2, patient).startAll()
	n := c.nodes["n1"]
	var first []replica.AppendResult
	poll.Until(t, "the partitions are open", func() (ok bool) { first, ok, _ = n.together(0, []uint64{7}, "a", 0, 1); return ok })
	poll.Until(t, "the tick closes", func() bool { closed, _ := n.host.Closed(1); return closed >= first[0].Tick })
	since, _ := n.host.Closed(1)
	if n.host.Unchanged(1, 1, 2, 7, since, 1) { // what it doesn't know, as nobody has asked before, it takes for changed
		poll.Until(t, "a later tick closes", func() bool { closed, _ := n.host.Closed(1); return closed > since })
	}
	poll.Until(t, "the row is known not to change", func() bool { since, _ = n.host.Closed(1); return n.host.Unchanged(1, 1, 2, 7, since, 1) })
	if n.host.Unchanged(1, 1, 2, 7, since, ^ids.Tick(0)) {
		t.Error("a primary that hasn't heard of a tick says what was so then")
	}
	if _, err := n.request(AppendRequest{Partition: 1, Stream: 1, Batch: batchtest.Native(0, 0, "b"), Keys: []uint64{7}}); err != nil {
		t.Fatal(err)
	}
	if n.host.Unchanged(1, 1, 2, 7, since, 1) || !n.host.Unchanged(1, 1, 2, 8, since, 1) {
		t.Error("a row that has changed is said not to have, or another one to have")
	}
	before, err := n.readAll(0, 1, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok, err := n.together(since, []uint64{7}, "c", 0, 1); ok && !changed(err) {
		t.Errorf("a key has changed in one of the partitions: %v", err)
	}
	if after, err := n.readAll(0, 1, 0); err != nil || len(after) != len(before) {
		t.Errorf("what was refused is in the other partition: %v, %v", values(after), err)
	}

	three := newCluster(t, 3, 2, patient).startAll()
	three.must(0, 1, batchtest.Native(0, 0, "a"))
	if _, ok, _ := three.primary(0).together(0, nil, "b", 0); ok {
		t.Error("others have replicas, which may get one batch and not the other")
	}
}
