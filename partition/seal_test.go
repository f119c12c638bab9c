package partition

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/sealing"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// seal stores a column file without rows for a range of stream 1, which replaces at most some bytes of its batches.
func seal(h *Host, from, end ids.Offset, maxBytes int) error {
	var def *streamv1.Stream
	if hd := h.replicas.slot(0); hd != nil {
		def = hd.logOf(1).Catalog.Streams[1].GetStream()
	}
	if def == nil {
		return replica.ErrLogChanged
	}
	content, _, err := columnscan.Empty(def, from, end, false)
	files := h.Files().ColumnFiles(0, 1)
	if err != nil || files == nil {
		return errors.Join(err, replica.ErrLogChanged)
	}
	ctx, cancel := context.WithTimeout(h.life.ctx, time.Minute)
	defer cancel()
	return files.Replace(ctx, &NewFile{Content: content, From: from, End: end, HasRows: true, MaxBytes: maxBytes, Step: func() {}})
}

// sealAll seals stream 1 up to an offset, in files of a number of offsets, and checks that no batch has kept its payload.
func (n *node) sealAll(end, step ids.Offset) {
	t := n.c.t
	t.Helper()
	poll.Until(t, "the batches are committed", func() bool { e, err := n.host.End(0, 1); return err == nil && e.End >= end })
	for from := ids.Offset(0); from < end; from += step {
		poll.Until(t, "sealing", func() bool { return seal(n.host, from, min(from+step, end), math.MaxInt) == nil })
	}
	if forms := n.forms(); forms[logformat.Sealed] == 0 || forms[logformat.Recompressed] > 0 {
		t.Fatalf("the forms of the batches are %v", forms)
	}
}

// forms counts the stored batches of stream 1.
func (n *node) forms() map[logformat.Form]int {
	it, err := n.store.Iter(storage.LogRange(0, 1))
	if err != nil {
		n.c.t.Fatal(err)
	}
	defer it.Close()
	counts := map[logformat.Form]int{}
	for ok := it.First(); ok; ok = it.Next() {
		var h logformat.Header
		if err := h.Decode(it.Head()); err != nil {
			n.c.t.Fatal(err)
		}
		counts[h.Form]++
	}
	return counts
}

// contents describes the batches of stream 1 by everything that sealing must preserve. lazy reads them as views do.
func contents(h *Host, lazy bool) (out []string, err error) {
	fn := func(b *logformat.Batch) (bool, error) {
		raw, err := b.Raw(nil)
		codec := b.Codec
		if b.Kafka && err == nil {
			head, _ := recordbatch.ParseHead(raw)
			codec |= head.Codec()
			raw, err = recordbatch.AppendUncompressed(nil, raw, nil)
		}
		out = append(out, fmt.Sprintf("%d %v %q", b.BaseOffset, []any{b.Count, b.Tick, b.TimeMicros, b.ProducerID, b.Sequence, b.Transactional, b.Control, codec}, raw))
		return true, err
	}
	if lazy {
		err = h.Read(cursorThrough(0, 1, 0, math.MaxInt64), fn)
	} else {
		err = h.Read(logformat.NewCursor(0, 1, 0), fn)
	}
	return out, err
}

func (n *node) expectContents(want []string) {
	n.c.t.Helper()
	for _, lazy := range []bool{false, true} {
		var got []string
		poll.Until(n.c.t, fmt.Sprint("the log is complete on ", n.id), func() bool {
			var err error
			if got, err = contents(n.host, lazy); fault.KindOf(err) == fault.Corrupted {
				n.c.t.Fatal(err)
			}
			return err == nil && len(got) == len(want)
		})
		if !slices.Equal(got, want) {
			n.c.t.Fatalf("%s has\n%s\nwant\n%s", n.id, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

// fillForSealing appends batches of two records in all encodings to stream 1, and returns the log's contents.
func (c *cluster) fillForSealing(batches int) []string {
	foreign, _ := zstd.NewWriter(nil, zstd.WithEncoderCRC(true)) // Millrace would compress differently
	for i := range batches {
		value := fmt.Sprint(i, strings.Repeat(" padding", 60))
		switch b := batchtest.Native(0, 0, value, ""); i % 4 {
		case 0:
			c.must(0, 1, b)
		case 1:
			b.Payload, b.Compression = foreign.EncodeAll(b.Payload, nil), millracev1.Compression_COMPRESSION_ZSTD
			b.Crc32C = formats.Checksum(b.Payload)
			c.must(0, 1, b)
		case 2:
			c.mustRecords(0, 1, batchtest.Kafka(int64(i), 0, 0, 0, value, "b"))
		default:
			c.mustRecords(0, 1, keyed(-1, 0, "k="+value, "deleted"))
		}
	}
	want, err := contents(c.primary(0).host, false)
	if err != nil {
		c.t.Fatal(err)
	}
	return want
}

// Files are replaced by others with different ranges, and discarded, while readers run and the node loses power.
func TestSealingLosesNothing(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	const batches = 40
	c := newCluster(t, 1, 1, func(cfg *Config) { patient(cfg); cfg.CacheBytes, cfg.RebuiltBytes = 0, 0 })
	n, rng := c.startAll().nodes["n1"], rand.New(rand.NewPCG(firstSeed(), 4))
	want, seen := c.fillForSealing(batches), map[logformat.Form]int{}
	for range testsize.Pick(15, 300) {
		h, changes, stop := n.host, make(chan struct{}), make(chan struct{})
		var workers sync.WaitGroup
		work := func(fn func(*rand.Rand)) {
			rng := rand.New(rand.NewPCG(rng.Uint64(), 0))
			workers.Go(func() {
				for {
					select {
					case <-stop:
						return
					case changes <- struct{}{}:
						fn(rng)
					}
				}
			})
		}
		for range 2 {
			work(func(rng *rand.Rand) {
				from := ids.Offset(2 * rng.IntN(batches))
				err := seal(h, from, min(from+ids.Offset(2+2*rng.IntN(12)), 2*batches), []int{300, math.MaxInt}[rng.IntN(2)])
				if end, _ := logformat.LastColumnFile(h.store, 0, 1, from); end != 0 && rng.IntN(4) == 0 && err == nil {
					if files := h.Files().ColumnFiles(0, 1); files != nil {
						err = files.Discard(h.life.ctx, end)
					}
				}
				if fault.KindOf(err) == fault.Corrupted {
					t.Error(err)
				}
			})
		}
		work(func(*rand.Rand) {
			if got, err := contents(h, false); fault.KindOf(err) == fault.Corrupted || err == nil && !slices.Equal(got, want) {
				t.Errorf("a concurrent reader gets %d batches: %v", len(got), err)
			}
		})
		for range 1 + rng.IntN(30) {
			<-changes
		}
		c.crash("n1", rng.IntN(101), randSource{rng.Uint64()})
		close(stop)
		workers.Wait()
		c.start("n1")
		n.expectContents(want)
		for form, count := range n.forms() {
			seen[form] += count
		}
	}
	if len(seen) != 3 {
		t.Errorf("the batches had the forms %v", seen)
	}
}

func TestSealedBatchesAreCopiedAndBackedUp(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, 1, func(cfg *Config) { patient(cfg); cfg.CacheBytes, cfg.RetentionInterval = 0, 5*time.Millisecond })
	c.state.Partitions[0].Replicas, c.state.Partitions[0].InSync = []string{"n1"}, []string{"n1"}
	n := c.startAll().nodes["n1"]
	want := c.fillForSealing(20)
	before, _ := n.host.End(0, 1)
	n.sealAll(40, 8)
	if disk, err := n.host.Files().DiskBytes(0, 1, 1); err != nil || disk >= before.Bytes {
		t.Errorf("%d of %d bytes are on the disk: %v", disk, before.Bytes, err)
	}
	if _, err := n.host.TrimTo(t.Context(), 0, 1, 19); err != nil { // within a batch and a file
		t.Fatal(err)
	}
	want = want[9:]
	poll.Until(t, "two files are deleted", func() bool { end, err := logformat.LastColumnFile(n.store, 0, 1, 23); return end == 0 && err == nil })
	n.expectContents(want)

	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Replicas = append(cfg.Replicas, "n2") })
	copied := c.nodes["n2"]
	copied.expectContents(want)
	original, _ := n.host.End(0, 1)
	if forms := copied.forms(); forms[logformat.Sealed] != len(want) {
		t.Errorf("the copy has the forms %v", forms)
	}
	if end, _ := copied.host.End(0, 1); end.Bytes != original.Bytes {
		t.Errorf("retention counts %d bytes in the copy, and %d in the original", end.Bytes, original.Bytes)
	}
	copied.sealAll(40, 10)
	copied.expectContents(want)

	archive := takeArchive(t, n)
	defer archive.Close()
	tick := c.must(0, 2, batchtest.Native(0, 0, "later")).Tick + 1
	poll.Until(t, "the tick is closed", func() bool { c.issueTick(); closed, _ := archive.Closed(tick); return closed })
	if err := archive.Cut(tick); err != nil {
		t.Fatal(err)
	}
	restored := newCluster(t, 1, 1, patient)
	restored.state.Partitions[0].Epoch, restored.tick = 10, tick+1
	restoreArchive(t, archive, restored.nodes["n1"])
	restored.startAll().nodes["n1"].expectContents(want)
	if forms := restored.nodes["n1"].forms(); forms[logformat.Sealed] != len(want) {
		t.Errorf("the restored log has the forms %v", forms)
	}
}

func TestCompactionRestoresSealedBatches(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, func(cfg *Config) { patient(cfg); cfg.CacheBytes, cfg.RetentionInterval = 0, 5*time.Millisecond })
	n := c.startAll().nodes["n1"]
	for _, records := range [][]string{{"a=1", "b=1"}, {"c=1", "d=1"}, {"a=2", "e=1"}, {"f=1", "g=1"}} {
		c.mustRecords(0, 1, keyed(-1, 0, records...))
	}
	n.sealAll(8, 4)
	(&tiered{cluster: c}).alter(func(def *internalv1.StreamDef) {
		def.Configs = map[string]string{"cleanup.policy": "compact", "segment.ms": "0", "min.cleanable.dirty.ratio": "0.01"}
	})
	poll.Until(t, "compaction", func() bool { return n.keyedRecords(t, 1) == "1:b=1 |2:c=1 3:d=1 |4:a=2 5:e=1 |6:f=1 7:g=1 |" })
	if forms := n.forms(); forms[logformat.Sealed] > 0 {
		t.Errorf("the compacted topic has the forms %v", forms)
	}
}

func TestSegmentsHaveColumnFiles(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 1, func(cfg *Config) { cfg.Tiering.SealRecords = 4 })
	n := c.primary(0)
	want := c.fillForSealing(120)
	if files := c.files(); len(files) > 0 {
		t.Fatalf("%v did not wait for column files", files)
	}
	n.sealAll(240, 20)
	poll.Until(t, "uploads", func() bool { l, _ := n.host.replicas.tieredLog(0, 1); return l.Archived > 100 })
	if err := c.archive.Delete(t.Context(), c.files()[0]); err != nil { // it is recreated before its eviction
		t.Fatal(err)
	}
	c.evictAll()
	n.expectContents(want)

	files := n.host.Files().ColumnFiles(0, 1)
	defer files.Close()
	var ends []ids.Offset
	for after := ids.Offset(0); after < 240; {
		var content []byte
		end, err := files.Find(t.Context(), after, 240, func(file io.ReaderAt, size int64) (err error) {
			content, err = io.ReadAll(io.NewSectionReader(file, 0, size))
			return err
		})
		if _, invalid := sealing.Check(content); err != nil || invalid != nil {
			t.Fatalf("after offset %d: %v, %v", after, err, invalid)
		}
		ends, after = append(ends, end), end
	}
	if len(ends) != 12 {
		t.Errorf("the archive has files that end at %v", ends)
	}
}

// A segment that was uploaded before its batches were sealed is recreated from their rebuilt payloads.
func TestRepairOfSegmentAfterSealing(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 1, nil)
	n := c.primary(0)
	c.fill(100)
	poll.Until(t, "uploads", func() bool { l, _ := n.host.replicas.tieredLog(0, 1); return l.Archived > 100 })
	n.sealAll(200, 20)
	c.corrupt(c.files()[0])
	c.evictAll()
	c.expect(n, 0)
}
