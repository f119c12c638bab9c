package partition

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// manyBatches need several messages of a replica copy even as stubs.
const manyBatches = 500

// sealedPrimary returns a cluster whose only replica, on n1, has sealed manyBatches in files of a number of offsets. limit bounds its copies.
func sealedPrimary(t *testing.T, step ids.Offset, limit *rate.Limiter) (c *cluster, want []string) {
	c = newCluster(t, 2, 1, func(cfg *Config) {
		patient(cfg)
		cfg.CacheBytes, cfg.RetentionInterval, cfg.FrameBytes, cfg.MaxBatchBytes, cfg.CopyLimit = 0, 5*time.Millisecond, 16<<10, 16<<10, limit
	})
	c.state.Partitions[0].Replicas, c.state.Partitions[0].InSync = []string{"n1"}, []string{"n1"}
	want = c.startAll().fillForSealing(manyBatches)
	c.nodes["n1"].sealAll(2*manyBatches, step)
	return c, want
}

func (c *cluster) addLearner() *node {
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Replicas = []string{"n1", "n2"} })
	return c.nodes["n2"]
}

func (n *node) hasEarlyFile() (has bool) {
	if hd := n.host.replicas.slot(0); hd != nil {
		hd.View(func(r *replica.Replica) { has = r.Files().HasEarlyFile(1) })
	}
	return has
}

// The learner crashes, and the primary replaces its files and changes its term, while the log is copied.
func TestCopyWithFilesSurvivesChanges(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	rng, sealed := rand.New(rand.NewPCG(firstSeed(), 5)), 0
	for range testsize.Pick(3, 40) {
		limit := rate.NewLimiter(150<<10, 16<<10)
		c, want := sealedPrimary(t, ids.Offset(2*(20+rng.IntN(300))), limit)
		primary, learner := c.nodes["n1"], c.addLearner()
		for copied := 0; copied < manyBatches/2; {
			poll.Until(t, "the copy advances", func() bool {
				before := copied
				forms := learner.forms()
				copied = forms[logformat.Original] + forms[logformat.Recompressed] + forms[logformat.Sealed]
				return copied > before
			})
			switch from := ids.Offset(2 * rng.IntN(manyBatches)); rng.IntN(4) {
			case 0:
				c.crash("n2", rng.IntN(101), randSource{rng.Uint64()})
				c.start("n2")
			case 1:
				c.reassign(0, func(*internalv1.PartitionConfig) {})
			default:
				if err := seal(primary.host, from, min(from+ids.Offset(2+2*rng.IntN(300)), 2*manyBatches), math.MaxInt); fault.KindOf(err) == fault.Corrupted {
					t.Fatal(err)
				}
			}
		}
		limit.SetLimit(rate.Inf)
		learner.expectContents(want)
		poll.Until(t, "no file is early", func() bool { return !learner.hasEarlyFile() })
		c.restart("n2")
		learner.expectContents(want)
		sealed += learner.forms()[logformat.Sealed]
		c.stopAll()
	}
	if sealed == 0 {
		t.Error("no batch was copied as a stub")
	}
}

// An operator makes a learner the primary in the middle of a file, whose remaining rows the log will never have.
func TestEarlyFileIsDiscarded(t *testing.T) {
	t.Parallel()
	c, want := sealedPrimary(t, 2*manyBatches, rate.NewLimiter(8<<10, 32<<10))
	learner := c.addLearner()
	poll.Until(t, "the learner has some stubs", func() bool { return learner.forms()[logformat.Sealed] > 0 })
	c.stop("n1")
	if !learner.hasEarlyFile() {
		t.Fatal("the copy has been completed")
	}
	c.reassign(0, func(cfg *internalv1.PartitionConfig) {
		cfg.Primary, cfg.Replicas, cfg.InSync, cfg.ForcedEpoch = "n2", []string{"n2"}, []string{"n2"}, cfg.Epoch+1
	})
	poll.Until(t, "the file is gone", func() bool {
		files := learner.host.Files().ColumnFiles(0, 1)
		if files == nil {
			return false
		}
		files.hd.awaitWrites(t.Context())
		if end, err := files.LastEnd(); end != 0 || err != nil {
			t.Fatalf("the file that ends at %d can be read: %v", end, err)
		}
		return true
	})
	forms := learner.forms()
	learner.expectContents(want[:forms[logformat.Original]+forms[logformat.Recompressed]])
}

// fetch stores the primary's first file that ends above an offset, after change has seen it.
func (n *node) fetch(after ids.Offset, change func(*NewFile)) (err error) {
	poll.Until(n.c.t, "a file is fetched", func() bool {
		files := n.host.Files().ColumnFiles(0, 1)
		f, _ := files.Fetch(n.c.t.Context(), "n1", after, math.MaxInt64)
		if f != nil {
			change(f)
			err = files.Replace(n.c.t.Context(), f)
		}
		return f != nil
	})
	return err
}

func TestFollowerFetchesFiles(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, 1, func(cfg *Config) { patient(cfg); cfg.CacheBytes, cfg.RebuiltBytes = 0, 0 })
	want, primary, follower := c.startAll().fillForSealing(20), c.nodes["n1"], c.nodes["n2"]
	primary.sealAll(40, 20)
	follower.expectContents(want)
	for base := ids.Offset(0); base < 8; base += 2 { // each encoding
		if err := follower.fetch(0, func(f *NewFile) { f.Rebuilds[base]++ }); !errors.Is(err, ErrOtherRecords) || follower.forms()[logformat.Sealed] > 0 {
			t.Fatalf("a file with another batch at offset %d: %v", base, err)
		}
	}
	if err := errors.Join(seal(follower.host, 10, 30, math.MaxInt), follower.fetch(0, func(*NewFile) {}), follower.fetch(20, func(*NewFile) {})); err != nil {
		t.Fatal(err)
	}
	if forms := follower.forms(); forms[logformat.Sealed] != 20 {
		t.Fatalf("the follower has the forms %v", forms)
	}
	follower.expectContents(want)

	// A repair fetches the file, and so leaves the batches sealed.
	c.offline("n2", func(store *storage.Store) {
		b := store.NewBatch()
		defer b.Close()
		b.Set(storage.ColumnFileKey(0, 1, 20), []byte("this is no column file"))
		if err := store.Commit(b, true); err != nil {
			t.Fatal(err)
		}
	})
	follower.expectContents(want)
	if forms := follower.forms(); forms[logformat.Sealed] != 20 {
		t.Fatalf("after a repair, the follower has the forms %v", forms)
	}
}

// cutNow returns an archive of everything that n has.
func cutNow(t *testing.T, n *node) *Archive {
	a := takeArchive(t, n)
	t.Cleanup(func() { a.Close() })
	tick := n.c.must(0, 2, batchtest.Native(0, 0, "later")).Tick + 1
	poll.Until(t, "the tick is closed", func() bool { n.c.issueTick(); closed, _ := a.Closed(tick); return closed })
	if err := a.Cut(tick); err != nil {
		t.Fatal(err)
	}
	return a
}

// A standby stops in the middle of a file, and continues with a backup that has other files and a later start.
func TestStandbyWithChangingFiles(t *testing.T) {
	t.Parallel()
	c, want := sealedPrimary(t, 400, nil)
	source, standby := c.nodes["n1"], newCluster(t, 1, 1, patient)
	first := cutNow(t, source)
	if err := seal(source.host, 440, 700, math.MaxInt); err != nil {
		t.Fatal(err)
	}
	if _, err := source.host.TrimTo(t.Context(), 0, 1, 420); err != nil {
		t.Fatal(err)
	}
	second := cutNow(t, source)
	standby.state.Partitions[0].Epoch, standby.tick = 10, c.must(0, 2, batchtest.Native(0, 0, "last")).Tick
	store, err := standby.store("n1", standby.nodes["n1"].fs)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range []*Archive{first, second} {
		from, last := a.Extent(0)
		if a == first {
			last = 300
		}
		b, err := NewRebuild(store, standby.state, 0, "n1", from, last)
		if err != nil {
			t.Fatal(err)
		}
		err = a.CurrentFacts(0, b.Inspect)
		next, resumeErr := b.Resume(math.MaxInt)
		end := b.Pause
		if a == second {
			if end = b.Finish; next != 301 {
				t.Fatalf("the standby resumes at %d", next)
			}
			err = errors.Join(err, a.Facts(0, b.Facts))
		}
		if err := errors.Join(err, resumeErr, a.Entries(t.Context(), 0, next, true, into(b)), end()); err != nil {
			t.Fatal(err)
		}
		b.Close()
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	restored := standby.startAll().nodes["n1"]
	if restored.expectContents(slices.Clone(want[210:])); restored.forms()[logformat.Sealed] == 0 {
		t.Error("no batch is sealed")
	}
}
