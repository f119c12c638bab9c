package partition

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestCommittedReads: the records of transactions as SQL has them, and in the order of their offsets.
func TestCommittedReads(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, patient).startAll()
	send := func(producer int64, sequence int32, values ...string) {
		attributes := int16(batchtest.Transactional)
		if producer < 0 {
			attributes = 0
		}
		c.mustRecords(0, 1, batchtest.Kafka(producer, 0, sequence, attributes, values...))
	}
	send(-1, -1, "a", "b") // 0, 1
	send(7, 0, "c")        // 2
	send(8, 0, "no")       // 3
	c.must(0, 1, batchtest.Native(1, 1, "d"))
	send(7, 1, "e", "f")                                       // 5, 6
	c.mustRecords(0, 1, recordbatch.Marker(8, 0, false, 1, 5)) // 7
	marker := c.mustRecords(0, 1, recordbatch.Marker(7, 0, true, 1, 5))
	send(8, 1, "g") // 9, open
	send(-1, -1, "h")

	h := c.nodes["n1"].host
	values := func(b *logformat.Batch) string {
		out, err := valuesOf(b)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(out, "")
	}
	var got []string
	read := func(maxTick ids.Tick) string {
		got = nil
		if err := h.Read(logformat.NewFollowCursor(0, 1, 0, maxTick), func(b *logformat.Batch) (bool, error) {
			got = append(got, fmt.Sprintf("%d%s", b.BaseOffset, values(b)))
			if b.Transactional && b.Tick != marker.Tick {
				t.Errorf("the transaction's batch at %d has tick %d, its marker %d", b.BaseOffset, b.Tick, marker.Tick)
			}
			return len(got) < 5 || maxTick > 0, nil
		}); err != nil {
			t.Fatal(err)
		}
		return strings.Join(got, " ")
	}
	if got, want := read(^ids.Tick(0)), "0ab 4d 2c 5ef 10h"; got != want {
		t.Errorf("as SQL has them: %s, wanted %s", got, want)
	}
	for _, r := range []struct {
		from  ids.Offset
		want  string
		next  ids.Offset
		waits bool
	}{{0, "0ab 2c 4d 5ef", 9, true}, {3, "4d 5ef", 9, true}, {7, "", 9, true}, {9, "", 9, true}, {10, "10h", 11, false}} {
		got = nil
		cursor := cursorWith(logformat.InOffsetOrder, 1, r.from)
		err := h.Read(cursor, func(b *logformat.Batch) (bool, error) {
			got = append(got, fmt.Sprintf("%d%s", b.BaseOffset, values(b)))
			return true, nil
		})
		if text := strings.Join(got, " "); err != nil || text != r.want || cursor.Next != r.next || cursor.Blocked != r.waits {
			t.Errorf("got %q, next %d, blocked %t, %v; want %+v", text, cursor.Next, cursor.Blocked, err, r)
		}
	}

	// Two adjacent ranges deliver each record once, wherever they meet. So does a reader that stops or fails at each batch, and continues.
	collect := func(more bool) func(*logformat.Batch) (bool, error) {
		return func(b *logformat.Batch) (bool, error) {
			got = append(got, values(b))
			return more, nil
		}
	}
	for middle := range ids.Offset(12) {
		got = nil
		err := cmp.Or(h.Read(logformat.NewRangeCursor(t.Context(), 0, 1, 0, middle), collect(true)),
			h.Read(logformat.NewRangeCursor(t.Context(), 0, 1, middle, 11), collect(true)))
		if text := strings.Join(got, " "); err != nil || text != "ab d c ef h" {
			t.Errorf("ranges that meet at %d: %q, %v", middle, text, err)
		}
	}
	got = nil
	cursor := logformat.NewFollowCursor(0, 1, 0, logformat.NoTickBound)
	for range 4 {
		failed := h.Read(cursor, func(*logformat.Batch) (bool, error) { return true, io.ErrShortWrite })
		if err := h.Read(cursor, collect(false)); err != nil || failed != io.ErrShortWrite {
			t.Fatal(failed, err)
		}
		got = append(got, "|")
	}
	if text := strings.Join(got, " "); text != "ab | d | c ef | h |" {
		t.Errorf("one batch at a time: %q", text)
	}
}

// TestCompactionOfTransactions: the rows of a table whose log has transactions are the same after its front was removed; one that is open stays.
func TestCompactionOfTransactions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, func(cfg *Config) {
		cfg.RetentionInterval, cfg.CompactBytes, cfg.CompactDelay = 5*time.Millisecond, 4<<10, 1
	}).startAll()
	c.setStreams(tableLog)
	filler := strings.Repeat("x", 100)
	row := func(k string, v int) string { return fmt.Sprintf(`{"k":%q,"v":"%d%s"}`, k, v, filler) }
	want := map[string]string{}
	sequence := map[int64]int32{}
	send := func(producer int64, k string, v int) {
		c.mustRecords(0, 1, batchtest.Kafka(producer, 0, sequence[producer], batchtest.Transactional, row(k, v)))
		sequence[producer]++
	}
	c.must(0, 1, batchtest.Native(0, 0, row("plain", 1)))
	send(7, "first", 0)
	for i := range 20 { // the record of the transaction wins, though the other one is behind it
		send(8, fmt.Sprint("both", i), 1)
		c.must(0, 1, batchtest.Native(0, 0, row(fmt.Sprint("both", i), 2)))
		c.mustRecords(0, 1, recordbatch.Marker(8, 0, true, 1, 5))
		want[fmt.Sprint("both", i)] = "1" + filler
	}
	c.mustRecords(0, 1, recordbatch.Marker(7, 0, true, 1, 5))
	send(9, "open", 1)
	opened, _ := c.nodes["n1"].host.End(0, 1)
	want["plain"], want["first"] = "1"+filler, "0"+filler
	n := c.nodes["n1"]
	poll.Until(t, "the front is removed", func() bool {
		c.must(0, 1, batchtest.Native(0, 0, row("hot", 3)))
		end, err := n.host.End(0, 1)
		return err == nil && end.Start > 0
	})
	if end, _ := n.host.End(0, 1); end.Start > opened.Stable {
		t.Errorf("the log begins at %d, the open transaction at %d", end.Start, opened.Stable)
	}
	c.mustRecords(0, 1, recordbatch.Marker(9, 0, true, 1, 5))
	want["hot"], want["open"] = "3"+filler, "1"+filler
	var rs []readRecord
	if err := n.host.Read(cursorWith(logformat.InCommitOrder, 1, 0), func(b *logformat.Batch) (bool, error) {
		values, err := valuesOf(b)
		for _, v := range values {
			rs = append(rs, readRecord{value: v})
		}
		return true, err
	}); err != nil {
		t.Fatal(err)
	}
	if got := tableOf(t, rs); !maps.Equal(got, want) {
		t.Errorf("%d rows, wanted %d", len(got), len(want))
		for k, v := range want {
			if got[k] != v {
				t.Errorf("%s is %.5q, not %.5q", k, got[k], v)
			}
		}
	}
}

// No copy follows a transaction's record of the same row, and the row of an aborted transaction survives the removal of the front.
func TestCompactionSkipsUncommittedRows(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, func(cfg *Config) {
		cfg.RetentionInterval, cfg.CompactBytes, cfg.CompactDelay = time.Millisecond, 4<<10, 1
	}).startAll()
	c.setStreams(tableLog)
	n := c.nodes["n1"]
	c.must(0, 1, batchtest.Native(0, 0, `{"k":"cold","v":"old"}`, `{"k":"committed","v":"old"}`, `{"k":"aborted","v":"old"}`))
	c.mustRecords(0, 1, batchtest.Kafka(7, 0, 0, batchtest.Transactional, `{"k":"committed","v":"new"}`))
	c.mustRecords(0, 1, batchtest.Kafka(8, 0, 0, batchtest.Transactional, `{"k":"aborted","v":"new"}`))
	writeUntil := func(what string, cond func() bool) {
		poll.Until(t, what, func() bool {
			c.must(0, 1, batchtest.Native(0, 0, `{"k":"hot","v":"`+strings.Repeat("x", 200)+`"}`))
			return cond()
		})
	}
	writeUntil("a row is copied", func() bool { return n.host.Load().CopiedRecords > 0 })
	c.mustRecords(0, 1, recordbatch.Marker(7, 0, true, 1, 5))
	c.mustRecords(0, 1, recordbatch.Marker(8, 0, false, 1, 5))
	check := func() {
		var consumed []readRecord
		poll.Until(t, "the log is read before its start moves", func() bool {
			end, _ := n.host.End(0, 1)
			consumed = nil
			cursor := cursorWith(logformat.InOffsetOrder, 1, end.Start)
			err := n.host.Read(cursor, func(b *logformat.Batch) (bool, error) {
				values, err := valuesOf(b)
				for _, v := range values {
					consumed = append(consumed, readRecord{value: v})
				}
				return true, err
			})
			return err == nil && !cursor.Blocked
		})
		if got := tableOf(t, consumed); got["cold"] != "old" || got["committed"] != "new" || got["aborted"] != "old" {
			t.Errorf("a consumer has %v", got)
		}
	}
	check()
	writeUntil("the front is removed", func() bool {
		end, err := n.host.End(0, 1)
		return err == nil && end.Start > 0
	})
	check()
}

// valuesOf returns the values of a batch of either kind.
func valuesOf(b *logformat.Batch) (out []string, err error) {
	if b.Kafka {
		it, err := recordbatch.Open(b.Payload, nil)
		for err == nil && it.Next() {
			out = append(out, string(it.Value))
		}
		return out, err
	}
	raw, err := b.Raw(nil)
	it := formats.NewIter(raw)
	for err == nil && it.Next() {
		out = append(out, string(it.Value()))
	}
	return out, err
}
