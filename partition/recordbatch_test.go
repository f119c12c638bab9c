package partition

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// records appends a batch on a node and waits for the outcome.
func (n *node) records(p ids.PartitionID, s ids.StreamID, body []byte) (replica.AppendResult, error) {
	ch := make(chan outcomeOf, 1)
	n.host.AppendRecords(RecordBatch{Partition: p, Stream: s, Body: body, CRC: recordbatch.Checksum(body)}, func(r replica.AppendResult, err error) { ch <- outcomeOf{r, err} })
	o := <-ch
	return o.res, o.err
}

// mustRecords appends at the primary until it is acknowledged.
func (c *cluster) mustRecords(p ids.PartitionID, s ids.StreamID, body []byte) (res replica.AppendResult) {
	c.t.Helper()
	poll.Until(c.t, "a record batch is taken", func() (done bool) {
		var err error
		if res, err = c.primary(p).records(p, s, body); err != nil && !fault.Retryable(err) {
			c.t.Fatal(err)
		}
		return err == nil
	})
	return res
}

func reasonOf(err error) string {
	var f *fault.Error
	if errors.As(err, &f) {
		return f.GetReason()
	}
	return ""
}

// TestKafkaProducers: what a log says to the batches of idempotent producers, one after the other.
func TestKafkaProducers(t *testing.T) {
	t.Parallel()
	const top = 1<<31 - 1
	steps := []struct {
		producer int64
		epoch    int16
		sequence int32
		records  int
		want     string // offset, "again" before it for a repeat; or a reason
	}{
		{7, 0, 0, 2, "0"},
		{7, 0, 2, 1, "2"},
		{7, 0, 0, 2, "again 0"},
		{7, 0, 4, 1, replica.ReasonOutOfOrder},
		{7, 0, 3, 1, "3"},
		{7, 1, 1, 1, replica.ReasonOutOfOrder}, // an epoch begins at 0
		{7, 1, 0, 1, "4"},
		{7, 0, 4, 1, replica.ReasonProducerEpoch},
		{7, 0, 3, 1, "again 3"}, // it was appended in time
		{8, 3, 100, 5, "5"},     // an unknown producer may begin anywhere
		{8, 3, 95, 5, replica.ReasonOutOfOrder},
		{8, 3, 105, 1, "10"},
		{9, 0, top - 1, 3, "11"}, // sequences go on at 0
		{9, 0, 1, 1, "14"},
		{9, 0, 0, 1, replica.ReasonDuplicate},
		{9, 0, top - 1, 3, "again 11"},
		{-1, -1, -1, 2, "15"},
		{-1, -1, -1, 2, "17"},
		{0, 0, 0, 1, "19"}, // producer 0 is one
		{0, 0, 0, 1, "again 19"},
		{0, 0, 1, 1, "20"}, {0, 0, 2, 1, "21"}, {0, 0, 3, 1, "22"}, {0, 0, 4, 1, "23"}, {0, 0, 5, 1, "24"},
		{0, 0, 1, 1, "again 20"},
		{0, 0, 0, 1, replica.ReasonDuplicate},
	}
	c := newCluster(t, 1, 1, nil).startAll()
	c.must(0, 2, batchtest.Native(0, 0, "the partition is open"))
	for i, s := range steps {
		if i == len(steps)/2 { // what is remembered is on disk
			c.stop("n1")
			c.start("n1")
			c.must(0, 2, batchtest.Native(0, 0, "and again"))
		}
		res, err := c.nodes["n1"].records(0, 1, batchtest.Kafka(s.producer, s.epoch, s.sequence, 0, make([]string, s.records)...))
		got := fmt.Sprint(res.BaseOffset)
		if res.Duplicate {
			got = "again " + got
		}
		if err != nil {
			got = reasonOf(err)
		}
		if got != s.want {
			t.Fatalf("step %d, %+v: %s (%v)", i, s, got, err)
		}
	}
	states, err := c.nodes["n1"].host.Reader().Producers(0, 1)
	if err != nil || len(states) != 4 || states[0].ProducerID != 0 || states[0].LastSequence != 5 || states[1].Epoch != 1 || states[3].LastSequence != 1 {
		t.Fatalf("%+v, %v", states, err)
	}
}

// TestNoRoom: when a new producer's first batch finds no room, those behind it wait for it to come again. With patience it gets in.
func TestNoRoom(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 2, func(cfg *Config) {
		cfg.AppendWait, cfg.HoldWait, cfg.InFlightBytes = time.Millisecond, time.Minute, 4<<20
	}).startAll()
	n := c.nodes["n1"]
	c.must(0, 1, batchtest.Native(0, 0, "a"))
	big := strings.Repeat("z", 1000_000)
	done := make(chan outcomeOf, 4)
	until := ids.Tick(time.Now().UnixMicro())
	fill := func() { // from another partition, until a tick that free lets come
		until += ids.Tick(time.Hour.Microseconds())
		for range cap(done) {
			n.host.Append(AppendRequest{Partition: 1, Stream: 1, Batch: batchtest.Native(0, 0, big), SeenTick: until}, func(r replica.AppendResult, err error) { done <- outcomeOf{r, err} })
		}
	}
	free := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.tick = until
	}
	fill()
	first, second := batchtest.Kafka(7, 0, 0, 0, big), batchtest.Kafka(7, 0, 1, 0, "v")
	for i, body := range [][]byte{first, second} {
		if _, err := n.records(0, 1, body); fault.KindOf(err) != fault.Exhausted {
			t.Fatalf("batch %d: %v", i, err)
		}
	}
	free()
	for range cap(done) {
		<-done
	}
	fill()
	time.AfterFunc(20*time.Millisecond, free) // while the batch waits, mostly
	n.host.AppendRecords(RecordBatch{Partition: 0, Stream: 1, Body: first, CRC: recordbatch.Checksum(first), Wait: time.Minute}, func(r replica.AppendResult, err error) {
		if err != nil || r.BaseOffset != 1 {
			t.Errorf("%+v, %v", r, err)
		}
	})
	if res, err := n.records(0, 1, second); err != nil || res.BaseOffset != 2 {
		t.Fatalf("%+v, %v", res, err)
	}
}

// TestTransactions runs transactions of three producers in one log, over a change of the primary and a restart of all.
func TestTransactions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, patient).startAll()
	send := func(producer int64, sequence int32, values ...string) ids.Offset {
		t.Helper()
		return c.mustRecords(0, 1, batchtest.Kafka(producer, 0, sequence, batchtest.Transactional, values...)).BaseOffset
	}
	end := func(producer int64, commit bool) ids.Offset {
		t.Helper()
		return c.mustRecords(0, 1, recordbatch.Marker(producer, 0, commit, 1, 5000)).BaseOffset
	}
	expect := func(stable ids.Offset, aborted ...AbortedTransaction) {
		t.Helper()
		h := c.primary(0).host
		e, err := h.End(0, 1)
		if err != nil || e.Stable != stable {
			t.Fatalf("%+v, %v; the last stable offset should be %d", e, err, stable)
		}
		if got, err := h.Reader().Aborted(0, 1, 0, e.End); err != nil || !slices.Equal(got, aborted) {
			t.Fatalf("aborted %v, %v; should be %v", got, err, aborted)
		}
	}
	send(1, 0, "a", "b") // 0, 1
	send(2, 0, "c")      // 2
	expect(0)
	if _, err := c.primary(0).records(0, 1, batchtest.Kafka(1, 0, 2, 0, "outside")); reasonOf(err) != replica.ReasonNotInTxn {
		t.Fatal(err)
	}
	end(1, true) // 3
	expect(2)
	send(3, 0, "d") // 4
	end(2, false)   // 5
	expect(4, AbortedTransaction{2, 2})
	send(1, 2, "e") // 6
	end(1, false)   // 7
	both := []AbortedTransaction{{2, 2}, {1, 6}}
	expect(4, both...)
	if err := c.failover(0); err != nil {
		t.Fatal(err)
	}
	send(3, 1, "f") // 8
	expect(4, both...)
	for _, id := range c.order {
		c.stop(id)
	}
	for _, id := range c.order {
		c.start(id)
	}
	send(3, 2, "g") // 9
	expect(4, both...)
	if _, err := c.primary(0).host.TrimTo(t.Context(), 0, 1, 5); reasonOf(err) != replica.ReasonInUse {
		t.Fatalf("what an open transaction has can be removed: %v", err)
	}
	if _, err := c.primary(0).records(0, 1, recordbatch.Marker(3, 0, true, 0, 5000)); reasonOf(err) != replica.ReasonOldCoordinator && err != nil {
		t.Fatal(err)
	}
	var got []string
	if err := c.primary(0).host.Read(logformat.NewCursor(0, 1, 0), func(b *logformat.Batch) (bool, error) {
		if b.Control {
			got = append(got, fmt.Sprintf("%d ends %d from %d %v", b.BaseOffset, b.ProducerID, b.First, b.Committed))
		}
		return b.Kafka, nil
	}); err != nil {
		t.Fatal(err)
	}
	want := "3 ends 1 from 0 true, 5 ends 2 from 2 false, 7 ends 1 from 6 false, 10 ends 3 from 4 true"
	if s := strings.Join(got, ", "); s != want {
		t.Fatalf("markers: %s", s)
	}
	expect(11, both...)
	// Trimming forgets what ended before.
	if start, err := c.primary(0).host.TrimTo(t.Context(), 0, 1, 6); err != nil || start != 6 {
		t.Fatal(start, err)
	}
	poll.Until(t, "the trimmed transactions are gone", func() bool {
		got, err := c.primary(0).host.Reader().Aborted(0, 1, 0, 11)
		return err == nil && slices.Equal(got, both[1:])
	})
	if _, err := c.primary(0).records(0, 1, batchtest.Kafka(1, 0, 1, batchtest.Transactional, "old")); err == nil {
		t.Fatal("a batch was taken twice")
	}
}

// TestTimestampsAndEpochs finds records by timestamp and the ends of epochs, in a log that Kafka's clients and others write to, and that begins
// within a batch.
func TestTimestampsAndEpochs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, nil).startAll()
	h := c.nodes["n1"].host
	at := func(millis int64) string {
		t.Helper()
		o, ts, _, found, err := h.Reader().OffsetAtTimestamp(0, 1, millis)
		if err != nil {
			t.Fatal(err)
		}
		if !found {
			return "none"
		}
		return fmt.Sprint(o, "@", ts)
	}
	if got := at(0); got != "none" {
		t.Fatal(got)
	}
	stamped := func(stamps ...int64) {
		var b recordbatch.Builder
		b.Reset(recordbatch.Plain(recordbatch.Gzip))
		for i, ts := range stamps {
			b.Add(&recordbatch.Record{OffsetDelta: int32(i), Timestamp: ts, Value: []byte("v")})
		}
		body, err := b.Body()
		if err != nil {
			t.Fatal(err)
		}
		c.mustRecords(0, 1, slices.Clone(body))
	}
	stamped(2, 4, 6, 8)                                        // 0 to 3
	stamped(3, 20)                                             // 4, 5
	stamped(15, 16)                                            // 6, 7
	res := c.must(0, 1, batchtest.Native(0, 0, "ours", "too")) // 8, 9, now
	now := int64(res.Tick) / 1000
	ahead := now + 1_000_000
	stamped(ahead)                               // 10
	c.must(0, 1, batchtest.Native(0, 0, "late")) // 11: now, while a higher timestamp is there already
	stamped(ahead+5, 17)                         // 12, 13
	for _, x := range []struct {
		millis int64
		want   string
	}{
		{-5, "0@2"}, {3, "1@4"}, {8, "3@8"}, {9, "5@20"}, {16, "5@20"}, {20, "5@20"}, {now + 900_000, fmt.Sprint("10@", ahead)},
		{ahead, fmt.Sprint("10@", ahead)}, {ahead + 1, fmt.Sprint("12@", ahead+5)}, {ahead + 6, "none"}, {1 << 62, "none"},
	} {
		if got := at(x.millis); got != x.want {
			t.Errorf("at %d: %s, not %s", x.millis, got, x.want)
		}
	}
	if got := at(21); !strings.HasPrefix(got, "8@") {
		t.Errorf("the first of ours: %s", got)
	}
	if e, _ := h.End(0, 1); e.MaxTimestamp != ahead+5 || e.LeaderSince != 1 || e.Epoch != 1 || e.Stable != 14 {
		t.Errorf("%+v", e)
	}
	if start, err := h.TrimTo(t.Context(), 0, 1, 2); err != nil || start != 2 {
		t.Fatal(start, err)
	}
	check := func() {
		t.Helper()
		if got := at(0); got != "2@6" {
			t.Errorf("after the front was removed: %s", got)
		}
		if e, err := h.End(0, 1); err != nil || e.Start != 2 {
			t.Errorf("%+v, %v", e, err)
		}
		var first ids.Offset = 99
		if err := h.Read(logformat.NewCursor(0, 1, 0), func(b *logformat.Batch) (bool, error) { first = b.BaseOffset; return false, nil }); err != nil || first != 0 {
			t.Errorf("reads begin with the batch at %d, %v", first, err)
		}
	}
	check()
	c.stop("n1")
	c.start("n1")
	h = c.nodes["n1"].host
	poll.Until(t, "the log's end is known again", func() bool { e, err := h.End(0, 1); return err == nil && e.Established })
	check()
	if start, err := h.TrimTo(t.Context(), 0, 1, 99); fault.KindOf(err) != fault.Invalid || start != 2 {
		t.Error(start, err)
	}
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.ForcedEpoch = cfg.Epoch + 1 }) // epoch 2 has no records
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.ForcedEpoch = cfg.Epoch + 1 })
	c.must(0, 1, batchtest.Native(0, 0, "in epoch 3"))
	for epoch, want := range []string{"0 0", "1 14", "2 14", "3 15", "0 0"} {
		e, end, err := h.Reader().EpochEnd(0, 1, ids.Epoch(epoch))
		if got := fmt.Sprint(e, " ", end); err != nil || got != want {
			t.Errorf("epoch %d ends %s, %v; should be %s", epoch, got, err, want)
		}
	}
}

// TestWatch: who waits for records hears of them, and of the end of the primary's reign.
func TestWatch(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, patient).startAll()
	c.must(0, 1, batchtest.Native(0, 0, "x"))
	n := c.primary(0)
	heard := make(chan struct{}, 1)
	stop := n.host.Watch(0, 1, func() { poke(heard) })
	other := n.host.Watch(0, 2, func() { t.Error("nothing came into stream 2") })
	c.must(0, 1, batchtest.Native(0, 0, "y"))
	<-heard
	other()
	if err := c.change(0, ids.Epoch(c.config(0).Epoch), func(cfg *internalv1.PartitionConfig) error { cfg.Primary = "n2"; return nil }); err != nil {
		t.Fatal(err)
	}
	<-heard
	stop()
	stop = n.host.Watch(0, 1, func() { poke(heard) }) // now as a follower
	c.must(0, 1, batchtest.Native(0, 0, "z"))
	<-heard
	stop()
	for _, w := range []string{"n1", "n2"} {
		c.nodes[ids.NodeID(w)].host.Watch(0, 3, func() { t.Errorf("%s: a stopped watcher is called", w) })()
	}
	c.must(0, 3, batchtest.Native(0, 0, "unwatched"))
}

// TestTrimmed: a start that was waited for is on every in-sync disk, whoever leads next.
func TestTrimmed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, patient).startAll()
	for i := range 5 {
		c.must(0, 1, batchtest.Native(0, 0, fmt.Sprint(i)))
	}
	first := c.primary(0)
	for to := range ids.Offset(4) {
		if start, err := first.host.TrimTo(t.Context(), 0, 1, to+1); err != nil || start != to+1 {
			t.Fatal(start, err)
		}
		for range 2 { // also where there is nothing new
			if err := first.host.Trimmed(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
		}
		for name, n := range c.nodes {
			value, closer, err := n.store.Get(logformat.StreamKey(0, 1))
			if err != nil {
				t.Fatal(err)
			}
			var stored logformat.StreamState
			if err := errors.Join(stored.Decode(value), closer.Close()); err != nil || stored.Start != to+1 {
				t.Errorf("%s starts at %d, not %d: %v", name, stored.Start, to+1, err)
			}
		}
	}
	for name, n := range c.nodes {
		if n != first {
			if err := n.host.Trimmed(t.Context(), 0); fault.KindOf(err) != fault.NotPrimary {
				t.Errorf("%s, which doesn't lead: %v", name, err)
			}
		}
	}
}

// The header of a Kafka batch has no uncompressed size. Without a size, a bulk load would count as light work.
func TestEveryReplicaReportsBatchSizes(t *testing.T) {
	t.Parallel()
	value := strings.Repeat("x", 1000)
	var reported sync.Map
	c := newCluster(t, 3, 1, func(cfg *Config) {
		linksOf(cfg).received = func(stream ids.StreamID, bytes int64) {
			if bytes >= int64(len(value)) {
				reported.Store(fmt.Sprint(cfg.Node, stream), true)
			}
		}
	}).startAll()
	poll.Until(t, "three nodes have reported both kinds of batch", func() bool {
		c.mustRecords(0, 1, batchtest.Kafka(-1, -1, -1, 0, value))
		c.must(0, 2, batchtest.Native(0, 0, value))
		count := 0
		for range reported.Range {
			count++
		}
		return count == 6
	})
}
