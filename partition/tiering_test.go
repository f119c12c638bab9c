package partition

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/storage/objstore"
	"github.com/millrace/millrace/test/kit/poll"
)

// testArchive is a directory that counts reads, and can fail or hang.
type testArchive struct {
	objstore.Store
	dir         string
	reads       atomic.Int64
	down, hangs atomic.Bool
}

func (a *testArchive) enter(ctx context.Context) error {
	for a.hangs.Load() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	if a.down.Load() {
		return fault.New(fault.Unavailable, "the archive is down")
	}
	return ctx.Err()
}

func (a *testArchive) Put(ctx context.Context, name string, content []byte) error {
	if err := a.enter(ctx); err != nil {
		return err
	}
	return a.Store.Put(ctx, name, content)
}

func (a *testArchive) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := a.enter(ctx); err != nil {
		return nil, err
	}
	return a.Store.Open(ctx, name)
}

func (a *testArchive) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	a.reads.Add(1)
	if err := a.enter(ctx); err != nil {
		return err
	}
	return a.Store.ReadAt(ctx, name, dst, position)
}

// tiered is a cluster of one partition with an archive and small segments. Stream 1 has no local retention at first.
type tiered struct {
	*cluster
	archive *testArchive
	want    []string // the values of stream 1
}

func newTiered(t testing.TB, nodes int, cfg func(*Config), setup ...func(*cluster)) *tiered {
	a := &testArchive{dir: t.TempDir()}
	var err error
	if a.Store, err = objstore.Open(a.dir); err != nil {
		t.Fatal(err)
	}
	c := &tiered{archive: a}
	c.cluster = newCluster(t, nodes, 1, func(c *Config) {
		patient(c)
		c.Tiering.Store, c.Tiering.SegmentBytes, c.Tiering.MinSegmentBytes, c.Tiering.Interval = a, 4<<10, 1, 5*time.Millisecond
		c.RetentionInterval, c.CacheBytes = 20*time.Millisecond, 0
		if cfg != nil {
			cfg(c)
		}
	})
	c.state.Archive = &internalv1.ArchiveDef{Url: a.dir}
	for _, fn := range setup {
		fn(c.cluster)
	}
	c.startAll()
	return c
}

func (c *tiered) alter(fn func(*internalv1.StreamDef)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(func(st *internalv1.ClusterState) {
		st.Streams = slices.Clone(st.Streams)
		st.Streams[0] = proto.CloneOf(st.Streams[0])
		fn(st.Streams[0])
	})
}

func (c *tiered) fill(batches int) {
	for range batches {
		vs := []string{fmt.Sprint("a", len(c.want), strings.Repeat("x", 100)), fmt.Sprint("b", len(c.want))}
		c.must(0, 1, batchtest.Native(0, 0, vs...))
		c.want = append(c.want, vs...)
	}
}

// evictAll waits until only the last batch of stream 1 is on the disks.
func (c *tiered) evictAll() {
	c.alter(func(def *internalv1.StreamDef) { def.Configs = map[string]string{catalog.ConfigLocalRetention: "0"} })
	for _, id := range c.config(0).InSync {
		poll.Until(c.t, "eviction on "+id, func() bool {
			l, err := c.nodes[ids.NodeID(id)].host.replicas.tieredLog(0, 1)
			return err == nil && l.Archived == l.Committed && l.Local+2 >= l.Committed
		})
	}
}

func (c *tiered) expect(n *node, from int) {
	c.t.Helper()
	got, err := n.readAll(0, 1, 0)
	if got = slices.DeleteFunc(got, func(r readRecord) bool { return int(r.offset) < from }); err != nil || !slices.Equal(values(got), c.want[from:]) {
		c.t.Fatalf("%s has %d records from offset %d on, want %d: %v", n.id, len(got), from, len(c.want)-from, err)
	}
	if end, err := n.host.End(0, 1); err != nil || int(end.Start) != from {
		c.t.Fatalf("%s starts at %d, want %d: %v", n.id, end.Start, from, err)
	}
}

// files lists the segments, without the temporary files of uploads in progress.
func (c *tiered) files() (names []string) {
	err := c.archive.List(context.Background(), "segments", func(e objstore.Entry) error {
		if !strings.HasPrefix(filepath.Base(e.Name), objstore.TemporaryPrefix) {
			names = append(names, e.Name)
		}
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return names
}

func (c *tiered) corrupt(name string) (original []byte) {
	path := filepath.Join(c.archive.dir, name)
	original, err := os.ReadFile(path)
	if err == nil {
		changed := slices.Clone(original)
		changed[bytes.IndexByte(changed, '\n')+6] ^= 1
		err = os.WriteFile(path, changed, 0o600)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return original
}

// answers returns everything that a host says about stream 1.
func answers(t *testing.T, h *Host) (out []any) {
	t.Helper()
	note := func(values ...any) {
		if err, _ := values[len(values)-1].(error); err != nil {
			t.Fatal(err)
		}
		out = append(out, values)
	}
	keep := func(b *logformat.Batch) (bool, error) {
		b.Kept = false
		note(fmt.Sprintf("%+v", *b), nil)
		return true, nil
	}
	var all []logformat.Batch
	note(h.Read(logformat.NewCursor(0, 1, 0), func(b *logformat.Batch) (bool, error) { all = append(all, *b); return keep(b) }))
	note(h.Read(cursorWith(logformat.InCommitOrder, 1, 0), keep))
	note(h.Read(cursorWith(logformat.InOffsetOrder, 1, 0), keep))
	for _, b := range all {
		note(h.Reader().Aborted(0, 1, b.BaseOffset, b.BaseOffset+7))
		note(h.Reader().OffsetAtTime(0, 1, b.TimeMicros))
		note(h.Reader().OffsetAfter(0, 1, b.Tick))
		note(h.Reader().OffsetAtTimestamp(0, 1, b.MaxTimestamp))
		note(h.Reader().EpochEnd(0, 1, b.Epoch))
		one := logformat.NewCursor(0, 1, b.BaseOffset+ids.Offset(b.Count)-1)
		one.MaxBytes = 1
		note(h.Read(one, keep))
	}
	u, err := h.tier.Usage(0, 1)
	note(u.Total, err)
	return out
}

// A log with interleaved transactions gives the same answers before and after its eviction, on every replica and after a restart.
func TestColdReadsEqualHotReads(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	c := newTiered(t, 3, nil)
	rng := rand.New(rand.NewPCG(firstSeed(), 1))
	sequence, open := map[int64]int32{}, map[int64]bool{}
	for i := range 150 {
		switch id := int64(rng.IntN(4)); {
		case id == 0:
			c.fill(1)
		case open[id] && rng.IntN(5) == 0:
			c.mustRecords(0, 1, recordbatch.Marker(id, 0, rng.IntN(2) == 0, 1, 1000))
			delete(open, id)
		default:
			c.mustRecords(0, 1, batchtest.Kafka(id, 0, sequence[id], batchtest.Transactional, fmt.Sprint("t", i)))
			sequence[id], open[id] = sequence[id]+1, true
		}
	}
	for id := range open {
		c.mustRecords(0, 1, recordbatch.Marker(id, 0, false, 1, 1000))
	}
	c.fill(1)
	hot := answers(t, c.primary(0).host)
	if c.archive.reads.Load() != 0 {
		t.Fatal("local batches were read from the archive")
	}
	c.evictAll()
	c.stop("n3")
	c.start("n3")
	c.evictAll()
	for _, id := range c.order {
		if cold := answers(t, c.nodes[id].host); !reflect.DeepEqual(cold, hot) {
			i := 0
			for i < min(len(hot), len(cold))-1 && reflect.DeepEqual(cold[i], hot[i]) {
				i++
			}
			t.Fatalf("%s, answer %d: cold %v, hot %v", id, i, cold[i], hot[i])
		}
	}
	if c.archive.reads.Load() == 0 || len(c.files()) < 5 {
		t.Fatalf("%d reads of %d segments", c.archive.reads.Load(), len(c.files()))
	}
}

func TestReadsDuringEvictionSkipNothing(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 1, nil)
	c.fill(1)
	c.evictAll()
	done := make(chan struct{})
	go func() { defer close(done); c.fill(400) }()
	for running, from := true, ids.Offset(0); running; {
		select {
		case <-done:
			running = false
		default:
		}
		got, err := c.primary(0).readAll(0, 1, from)
		for i, r := range got {
			if r.offset != from+ids.Offset(i) {
				err = fmt.Errorf("offset %d in place of %d", r.offset, from+ids.Offset(i))
			}
		}
		if err != nil {
			<-done
			t.Fatal(err)
		}
		l, _ := c.primary(0).host.replicas.tieredLog(0, 1)
		from = l.Local
	}
	c.expect(c.primary(0), 0)
}

func TestSeekByTimeNeedsOneRequest(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 1, nil)
	c.fill(100)
	middle := time.Now()
	c.fill(100)
	c.evictAll()
	h := c.primary(0).host
	if _, _, _, found, err := h.Reader().OffsetAtTimestamp(0, 1, time.Now().Add(time.Hour).UnixMilli()); found || err != nil || c.archive.reads.Load() != 0 {
		t.Fatalf("beyond the end: found %v after %d requests: %v", found, c.archive.reads.Load(), err)
	}
	if at, err := h.Reader().OffsetAtTime(0, 1, middle.UnixMicro()); at != 200 || err != nil || c.archive.reads.Load() != 1 {
		t.Fatalf("offset %d after %d requests: %v", at, c.archive.reads.Load(), err)
	}
}

func TestNothingWaitsForTheArchive(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 1, nil)
	c.fill(50)
	c.evictAll()
	c.archive.hangs.Store(true)
	c.stop("n1")
	c.start("n1")
	c.fill(50)
	h, woken := c.primary(0).host, make(chan struct{}, 1)
	read := func(from ids.Offset) error {
		cursor := logformat.NewCursor(0, 1, from)
		cursor.Wake = func() { poke(woken) }
		return h.Read(cursor, func(*logformat.Batch) (bool, error) { return false, nil })
	}
	if cold, hot := read(0), read(150); reasonOf(cold) != tiering.ReasonArchivePending || hot != nil {
		t.Fatalf("cold: %v; hot: %v", cold, hot)
	}
	c.archive.down.Store(true)
	c.archive.hangs.Store(false)
	<-woken
	if _, err := c.primary(0).readAll(0, 1, 0); reasonOf(err) != tiering.ReasonArchiveUnavailable || !fault.Retryable(err) {
		t.Fatal(err)
	}
	poll.Until(t, "the status has the error", func() bool { s := h.tier.Status(); return s.Error != "" && s.BacklogBytes > 0 && len(s.Damage) == 0 })
	c.archive.down.Store(false)
	c.evictAll()
	poll.Until(t, "the read succeeds", func() bool { return read(0) == nil })
	c.expect(c.primary(0), 0)
}

func TestDamagedSegments(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 1, nil)
	c.fill(150)
	n := c.primary(0)
	poll.Until(t, "uploads", func() bool { l, _ := n.host.replicas.tieredLog(0, 1); return l.Archived > 100 })
	// Segments that are still local are repaired before they are evicted.
	files := c.files()
	c.corrupt(files[0])
	if err := c.archive.Delete(context.Background(), files[1]); err != nil {
		t.Fatal(err)
	}
	c.evictAll()
	original := c.corrupt(files[2])
	name, _ := logformat.ParseSegmentName(files[2])
	got, err := n.readAll(0, 1, 0)
	if reasonOf(err) != tiering.ReasonArchiveDamaged || len(got) != int(name.Base) {
		t.Fatalf("%d records before the damage at %d: %v", len(got), name.Base, err)
	}
	if got, err := n.readAll(0, 1, name.End); err != nil || !slices.Equal(values(got), c.want[name.End:]) {
		t.Fatalf("%d records after the damage: %v", len(got), err)
	}
	if d := n.host.tier.Status().Damage; len(d) != 1 || d[0].First != uint64(name.Base) || d[0].End != uint64(name.End) {
		t.Fatal(d)
	}
	if err := c.archive.Put(context.Background(), files[2], original); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the damage is gone", func() bool {
		_, err := n.readAll(0, 1, 0)
		return err == nil && len(n.host.tier.Status().Damage) == 0
	})
	c.expect(n, 0)
}

// A replica whose disk is nearly full evicts what is uploaded, whatever its role and the local retention, and without reading the archive.
func TestTightDiskEvictsEarly(t *testing.T) {
	t.Parallel()
	free := map[ids.NodeID]*atomic.Uint64{"n1": {}, "n2": {}, "n3": {}}
	c := newTiered(t, 3, nil, func(c *cluster) {
		c.store = func(id ids.NodeID, fs vfs.FS) (*storage.Store, error) {
			free[id].Store(10 << 30)
			o := storage.DefaultOptions()
			o.FS, o.Logger, o.MemTableBytes, o.CacheBytes = tightFS{fs, free[id]}, quiet(), 1<<20, 1<<20
			return storage.OpenLog("log", o)
		}
	})
	c.fill(200)
	local := func(id ids.NodeID) ids.Offset { l, _ := c.nodes[id].host.replicas.tieredLog(0, 1); return l.Local }
	poll.Until(t, "uploads", func() bool { l, _ := c.primary(0).host.replicas.tieredLog(0, 1); return l.Archived > 300 })
	c.archive.down.Store(true)
	for _, id := range []ids.NodeID{"n3", "n1"} {
		if local("n1") != 0 {
			t.Fatal("the primary has evicted although it has free space")
		}
		free[id].Store(900 << 20)
		poll.Until(t, "eviction on "+string(id), func() bool { return local(id) > 300 })
	}
	c.fill(10)
	c.archive.down.Store(false)
	for _, id := range c.order {
		poll.Until(t, "the commit on "+string(id), func() bool { end, _ := c.nodes[id].host.End(0, 1); return int(end.End) == len(c.want) })
		c.expect(c.nodes[id], 0)
	}
}

// Only the views that keep up hold back eviction.
func TestLiveViewsHoldBackEviction(t *testing.T) {
	t.Parallel()
	var live atomic.Uint64
	live.Store(100)
	c := newTiered(t, 1, func(cfg *Config) {
		linksOf(cfg).lowWater = func(ids.PartitionID, ids.StreamID) (ids.Offset, ids.StreamID) { return 0, 10 }
		linksOf(cfg).liveLowWater = func(ids.PartitionID, ids.StreamID) ids.Offset { return ids.Offset(live.Load()) }
	})
	c.fill(200)
	c.alter(func(def *internalv1.StreamDef) { def.Configs = map[string]string{catalog.ConfigLocalRetention: "0"} })
	poll.Until(t, "uploads", func() bool {
		l, _ := c.primary(0).host.replicas.tieredLog(0, 1)
		if l.Local > 100 {
			t.Fatalf("evicted up to %d", l.Local)
		}
		return l.Archived == l.Committed && l.Local > 0
	})
	live.Store(400)
	c.evictAll()
}

func TestLearnerCopiesOnlyTheTail(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 4, nil)
	c.must(0, 2, batchtest.Native(0, 0, "holds the start of the index"))
	c.fill(200)
	c.evictAll()
	c.archive.down.Store(true)
	change := func(fn func(*internalv1.PartitionConfig)) {
		if err := c.change(0, ids.Epoch(c.config(0).Epoch), func(cfg *internalv1.PartitionConfig) error { fn(cfg); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	change(func(cfg *internalv1.PartitionConfig) { cfg.Replicas = append(cfg.Replicas, "n4") })
	poll.Until(t, "n4 is in sync", func() bool { return len(c.config(0).InSync) == 4 })
	change(func(cfg *internalv1.PartitionConfig) { cfg.Primary = "n4" })
	c.fill(1)
	if u, err := c.nodes["n4"].host.tier.Usage(0, 1); err != nil || u.Local > u.Total/50 || u.Archived < u.Total*9/10 {
		t.Fatalf("%+v: %v", u, err)
	}
	c.archive.down.Store(false)
	c.expect(c.nodes["n4"], 0)
	c.evictAll()
}

func TestRetentionOfArchivedRecords(t *testing.T) {
	t.Parallel()
	var low atomic.Uint64
	low.Store(^uint64(0))
	c := newTiered(t, 3, func(cfg *Config) {
		linksOf(cfg).lowWater = func(ids.PartitionID, ids.StreamID) (ids.Offset, ids.StreamID) { return ids.Offset(low.Load()), 10 }
	})
	c.fill(100)
	c.evictAll()
	c.archive.down.Store(true) // retention does not need it
	h, files := c.primary(0).host, c.files()
	if start, err := h.TrimTo(t.Context(), 0, 1, 71); start != 71 || errors.Join(err, h.Trimmed(t.Context(), 0)) != nil {
		t.Fatal(start, err)
	}
	for _, f := range files {
		n, _ := logformat.ParseSegmentName(f)
		if use, err := h.tier.SegmentUse(0, f); err != nil || use != replica.SegmentNeeded && n.End > 71 || use != replica.SegmentExpired && n.End <= 71 {
			t.Fatalf("%s: %v, %v", f, use, err)
		}
	}
	c.archive.down.Store(false)
	for _, id := range c.order {
		c.expect(c.nodes[id], 71)
	}
	// A view holds back the start. Later, retention overtakes the uploads, which leaves a gap in the segment log.
	c.archive.down.Store(true)
	c.fill(20)
	low.Store(150)
	c.alter(func(def *internalv1.StreamDef) { def.Stream.RetentionUs = 1 })
	startsIn := func(lo, hi ids.Offset) func() bool {
		return func() bool { end, _ := h.End(0, 1); return end.Start >= lo && end.Start <= hi }
	}
	poll.Until(t, "retention reaches the view", startsIn(100, 150))
	low.Store(220)
	poll.Until(t, "retention passes the last segment", startsIn(220, 220))
	c.archive.down.Store(false)
	c.evictAll()
	for _, id := range c.order {
		c.expect(c.nodes[id], 220)
	}
	if start, since, err := h.Start(0, 1); start != 220 || since != 10 || err != nil {
		t.Fatal(start, since, err)
	}
}

var manySegments = flag.Int("tiering.segments", 10_000, "the longer segment log of TestSegmentsTakeNoMemory")

// The heap of a host does not depend on the length of its segment log.
func TestSegmentsTakeNoMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("measures the heap, and has little concurrency")
	}
	c, dir := newCluster(t, 1, 1, patient), t.TempDir()
	c.store = func(ids.NodeID, vfs.FS) (*storage.Store, error) {
		o := storage.DefaultOptions()
		o.Logger, o.ReserveBytes, o.MemTableBytes, o.CacheBytes = quiet(), 0, 1<<20, 1<<20
		return storage.OpenLog(dir, o)
	}
	c.state.Archive = &internalv1.ArchiveDef{Url: "/archive"}
	c.startAll()
	c.must(0, 2, batchtest.Native(0, 0, "opens the partition"))
	next := ids.Offset(0)
	heapWith := func(segments int) int64 {
		for h := c.primary(0).host; int(next) < segments; {
			c.must(0, 1, batchtest.Native(0, 0, "waits for a tick after a restart"))
			h.replicas.slot(0).Update(func(r *replica.Replica) {
				for range 1000 {
					last := logformat.Header{Stream: 2, Base: next, Count: 1, LSN: 1, Tick: ids.Tick(next)}
					b := &internalv1.SegmentBlock{Base: uint64(next), LastHeader: make([]byte, logformat.HeaderLen)}
					last.Encode(b.LastHeader)
					d := &internalv1.Segment{Blocks: []*internalv1.SegmentBlock{b}}
					if err := r.AppendSegment(h.clock.uptime(), 0, r.Term(), 2, d, func(replica.AppendResult, error) {}); err != nil {
						t.Fatal(err)
					}
					next++
				}
			})
			c.must(0, 1, batchtest.Native(0, 0, "commits them"))
		}
		c.stop("n1")
		c.start("n1")
		g, _, err := c.primary(0).host.tier.SearchBlocks(0, 2, 0, next, func(b *logformat.Header) bool { return b.Tick >= 777 })
		if err != nil || g.Base != 777 {
			t.Fatal(g, err)
		}
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // the second run empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	few, many := heapWith(1000), heapWith(*manySegments)
	if t.Logf("heap: %d bytes with 1000 segments, %d with %d", few, many, *manySegments); many > few+1<<20 {
		t.Error("the heap grows with the segment log")
	}
}
