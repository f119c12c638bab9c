package partition

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// keyed makes a compressed batch of "key=value" records; "key" alone is a deletion.
func keyed(producer int64, sequence int32, records ...string) []byte {
	var b recordbatch.Builder
	h := recordbatch.Plain(recordbatch.Zstd)
	if producer >= 0 {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence = producer, 0, sequence
		h.Attributes |= batchtest.Transactional
	}
	b.Reset(h)
	for i, r := range records {
		rec := recordbatch.Record{OffsetDelta: int32(i), Timestamp: 100 + int64(i)}
		key, value, ok := strings.Cut(r, "=")
		if rec.Key = []byte(key); ok {
			rec.Value = []byte(value)
		}
		b.Add(&rec)
	}
	body, err := b.Body()
	if err != nil {
		panic(err)
	}
	return slices.Clone(body)
}

// keyedRecords returns what a node has of a topic, as "offset:key=value"; "|" ends a batch, and a control batch is "offset!".
func (n *node) keyedRecords(t *testing.T, s ids.StreamID) string {
	t.Helper()
	var out strings.Builder
	next := ids.Offset(0)
	err := n.host.Read(logformat.NewCursor(0, s, 0), func(b *logformat.Batch) (bool, error) {
		if b.BaseOffset != next {
			t.Errorf("a batch at %d after %d", b.BaseOffset, next)
		}
		next += ids.Offset(b.Count)
		if b.Control {
			fmt.Fprintf(&out, "%d!|", b.BaseOffset)
			return true, nil
		}
		it, err := recordbatch.Open(b.Payload, nil)
		for err == nil && it.Next() {
			fmt.Fprintf(&out, "%d:%s", b.BaseOffset+ids.Offset(it.OffsetDelta), it.Key)
			if it.Value != nil {
				fmt.Fprintf(&out, "=%s", it.Value)
			}
			out.WriteByte(' ')
		}
		out.WriteByte('|')
		return true, err
	})
	if err != nil {
		return err.Error()
	}
	return out.String()
}

// TestCompactedTopic: a topic with cleanup.policy=compact keeps each key's last record where it is, on every replica, a later copy and
// after a restart too. Deletions stay for a while, what an open transaction has stays, and so does all while a view reads the topic.
func TestCompactedTopic(t *testing.T) {
	t.Parallel()
	var reads idleOrNot
	c := newCluster(t, 4, 1, func(cfg *Config) {
		patient(cfg)
		cfg.RetentionInterval = 5 * time.Millisecond
		linksOf(cfg).lowWater = func(ids.PartitionID, ids.StreamID) (ids.Offset, ids.StreamID) { return reads.low(), 100 }
	})
	configure := func(deletions string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.update(func(st *internalv1.ClusterState) {
			st.Streams = []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1, Name: "t"}, Configs: map[string]string{
				"cleanup.policy": "compact", "segment.ms": "0", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": deletions,
			}}, {Stream: &streamv1.Stream{Id: 2, Name: "plain"}}}
		})
	}
	reads.busy.Store(true)
	c.startAll()
	configure("3600000")
	for _, s := range []ids.StreamID{1, 2} {
		c.mustRecords(0, s, keyed(-1, 0, "a=1", "b=1", "a=2")) // 0 to 2
		c.mustRecords(0, s, keyed(-1, 0, "b=2"))               // 3
		c.mustRecords(0, s, keyed(5, 0, "a=no"))               // 4, aborted
		c.mustRecords(0, s, recordbatch.Marker(5, 0, false, 0, 1))
		c.mustRecords(0, s, keyed(-1, 0, "c=1", "b", "d=1")) // 6 to 8
		c.mustRecords(0, s, keyed(6, 0, "d=2"))              // 9, open
		c.mustRecords(0, s, keyed(-1, 0, "d=3"))             // 10
		c.mustRecords(0, s, keyed(-1, 0, "e=1"))             // 11
	}
	whole := c.primary(0).keyedRecords(t, 1)
	everywhere := func(what, want string) {
		t.Helper()
		for _, id := range c.config(0).InSync {
			n := c.nodes[ids.NodeID(id)]
			poll.Until(t, fmt.Sprintf("%s: %s has %s", what, id, want), func() bool { return n.keyedRecords(t, 1) == want })
		}
	}
	everywhere("nothing is taken out while a view reads it", whole)
	reads.busy.Store(false)
	everywhere("compacted", "2:a=2 |||5!|6:c=1 7:b 8:d=1 |9:d=2 |10:d=3 |11:e=1 |")
	configure("1")
	everywhere("the deletion is gone", "2:a=2 |||5!|6:c=1 8:d=1 |9:d=2 |10:d=3 |11:e=1 |")
	c.mustRecords(0, 1, recordbatch.Marker(6, 0, true, 0, 1)) // 12
	c.mustRecords(0, 1, keyed(-1, 0, "f=1"))                  // 13
	done := "2:a=2 |||5!|6:c=1 ||10:d=3 |11:e=1 |12!|13:f=1 |"
	everywhere("the transaction has ended", done)
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Replicas = append(cfg.Replicas, "n4") })
	poll.Until(t, "a copy is in sync", func() bool { return slices.Contains(c.config(0).InSync, "n4") })
	for _, id := range c.order {
		c.stop(id)
	}
	for _, id := range c.order {
		c.start(id)
	}
	c.mustRecords(0, 2, keyed(-1, 0, "x=1"))
	everywhere("after a restart", done)
	if got := c.primary(0).keyedRecords(t, 2); !strings.HasPrefix(got, whole) {
		t.Errorf("a topic that isn't compacted: %s", got)
	}
	if off, _, _, found, err := c.primary(0).host.Reader().OffsetAtTimestamp(0, 1, 101); err != nil || !found || off != 2 {
		t.Errorf("offset %d at timestamp 101, %v, %v", off, found, err)
	}
}

// idleOrNot is a view that reads everything, or nothing.
type idleOrNot struct{ busy atomic.Bool }

func (v *idleOrNot) low() ids.Offset {
	if v.busy.Load() {
		return 1 << 40
	}
	return ^ids.Offset(0)
}
