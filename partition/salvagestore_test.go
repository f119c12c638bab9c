package partition

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestSalvageStore deletes random batches, index entries and metadata. Afterwards exactly the listed records are missing, for both ways of
// reading transactions, and the log can be extended and copied.
func TestSalvageStore(t *testing.T) {
	t.Parallel()
	first := firstSeed()
	for seed := first; seed < first+uint64(testsize.Pick(12, 300)); seed++ {
		t.Run(fmt.Sprint("sim.base=", seed), func(t *testing.T) { salvageRandomStore(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func salvageRandomStore(t *testing.T, rng *rand.Rand) {
	c := newUncached(t, 2)
	c.state.Partitions[0].Replicas, c.state.Partitions[0].InSync = []string{"n1"}, []string{"n1"}
	c.startAll()
	visible, marks := map[ids.StreamID]map[ids.Offset]string{1: {}, 2: {}}, ReadMarks{{0, 1}: {}, {0, 2}: {}}
	var sequence [3]int32
	for i := range 40 {
		s, value := ids.StreamID(1+rng.IntN(2)), fmt.Sprint("value ", i)
		if i == 20 {
			c.restart("n1")
		}
		if i >= 38 { // a view has read each log to its end
			s = ids.StreamID(i - 37)
		} else if rng.IntN(3) == 0 {
			res := c.mustRecords(0, s, batchtest.Kafka(7, 0, sequence[s], recordbatch.Transactional(recordbatch.None).Attributes, value))
			commits := rng.IntN(2) == 0
			if c.mustRecords(0, s, recordbatch.Marker(7, 0, commits, 0, 1)); commits {
				visible[s][res.BaseOffset] = value
			}
			sequence[s]++
			continue
		}
		res := c.must(0, s, batchtest.Native(0, 0, value))
		if visible[s][res.BaseOffset] = value; i >= 38 || rng.IntN(4) == 0 {
			marks[Log{0, s}][res.BaseOffset+1] = res.Tick
		}
	}
	var losses []damage.Loss
	c.offline("n1", func(store *storage.Store) {
		spared := loseRandomKeys(t, store, rng)
		var err error
		if losses, err = SalvageStore(store, "n1", true, marks); err != nil {
			t.Fatal(err)
		}
		for _, l := range losses {
			for o := l.From; o < l.To; o++ {
				if delete(visible[l.Object], o); spared[string(storage.LogKey(0, l.Object, o))] {
					t.Errorf("offset %d of stream %d is given up needlessly", o, l.Object)
				}
			}
		}
		if again, err := SalvageStore(store, "n1", true, marks); len(again) > 0 || err != nil {
			t.Errorf("a second salvage returns %v, %v", again, err)
		}
	})
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Replicas = append(cfg.Replicas, "n2") })
	for s, want := range visible {
		last := c.must(0, s, batchtest.Native(0, 0, "later")).BaseOffset
		if want[last] = "later"; marks[Log{0, s}][last] == 0 {
			t.Errorf("stream %d continues at offset %d", s, last)
		}
		for _, n := range c.nodes {
			poll.Until(t, "the log is stable", func() bool { end, _ := n.host.End(0, s); return end.Stable > last })
			n.expectVisible(s, want)
			for mark := range marks[Log{0, s}] {
				if start, err := n.host.Reader().BatchStart(0, s, mark); start != mark {
					t.Errorf("no batch of stream %d begins at offset %d: %v", s, mark, err)
				}
			}
			n.scrub()
			n.expectDamage()
		}
	}
}

// loseRandomKeys returns the keys of the batches outside transactions that it has not deleted.
func loseRandomKeys(t *testing.T, store *storage.Store, rng *rand.Rand) (spared map[string]bool) {
	it, err := store.Iter(storage.PartitionRange(0))
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	spared = map[string]bool{}
	for ok := it.First(); ok; ok = it.Next() {
		key, how := logformat.Mutation{Key: slices.Clone(it.Key())}, rng.IntN(12)
		var head logformat.Header
		switch kind, _ := logformat.DescribeKey(key.Key); {
		case kind == "batches" && how < 3 && head.Decode(it.Value()) == nil: // a whole write
			overwrite(t, store, key, logformat.Mutation{Key: logformat.IndexKey(0, head.LSN)})
		case how == 3, how < 6 && kind != "batches" && kind != "index":
			overwrite(t, store, key)
		case kind == "batches" && head.Decode(it.Value()) == nil:
			spared[string(key.Key)] = head.Flags == 0
		}
	}
	return spared
}

func (n *node) expectVisible(s ids.StreamID, want map[ids.Offset]string) {
	got := map[ids.Offset]string{}
	collect := func(b *logformat.Batch) (_ bool, err error) {
		var values []string
		if b.Payload, err = b.Raw(nil); err == nil {
			b.Compression = 0
			values, err = valuesOf(b)
		}
		for _, v := range values {
			got[b.BaseOffset] += v
		}
		return true, err
	}
	if err := n.host.Read(cursorWith(logformat.InCommitOrder, s, 0), collect); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		n.c.t.Errorf("%s, stream %d, by markers: %v, %v; want %v", n.id, s, got, err, want)
	}
	clear(got)
	if err := n.host.Read(cursorWith(logformat.InOffsetOrder, s, 0), collect); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		n.c.t.Errorf("%s, stream %d, by aborted transactions: %v, %v; want %v", n.id, s, got, err, want)
	}
}

// TestHoleIsFilledFromReplicas removes a write from the primary, which also has the only good copy of a later batch.
func TestHoleIsFilledFromReplicas(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 3).startAll()
	want := c.fillForSealing(8)
	c.nodes["n2"].destroy(10)
	c.nodes["n3"].destroy(10)
	c.offline("n1", func(store *storage.Store) {
		overwrite(t, store, logformat.Mutation{Key: logformat.IndexKey(0, 3)}, logformat.Mutation{Key: storage.LogKey(0, 1, 4)})
		if losses, err := SalvageStore(store, "n1", false, nil); len(losses) > 0 || err != nil {
			t.Fatal(losses, err)
		}
	})
	c.nodes["n1"].expectDamage("replica 0-0 repaired")
	for _, n := range c.nodes {
		n.expectContents(want)
	}
}
