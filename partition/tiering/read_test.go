package tiering

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// oneObject is an archive with a single segment. Each read takes a millisecond.
type oneObject struct {
	SegmentStore
	content []byte
	err     error
}

func (o *oneObject) ReadAt(_ context.Context, _ string, dst []byte, position int64) error {
	time.Sleep(time.Millisecond)
	copy(dst, o.content[position:])
	return o.err
}

func (o *oneObject) URL(name string) string { return name }

// withSegment runs fn on a fake clock, with a segment of six one-record blocks and a cache that holds four.
func withSegment(t *testing.T, fn func(*testing.T, *Tier, *logformat.Segment, *oneObject)) {
	const blocks, size = 6, 1000
	archive, g := &oneObject{}, &logformat.Segment{Segment: &internalv1.Segment{Name: "segment"}, End: blocks}
	for i := range uint64(blocks) {
		stored := make([]byte, size)
		payload := stored[logformat.HeaderLen:]
		h := logformat.Header{Stream: 1, Base: ids.Offset(i), Count: 1, LSN: 1, PayloadLen: uint32(len(payload)), PayloadCRC: formats.Checksum(payload)}
		h.Encode(stored)
		g.Blocks = append(g.Blocks, &internalv1.SegmentBlock{
			Base: i, Position: i * size, Size: size, RawSize: size, Crc32C: formats.Checksum(stored), LastHeader: stored[:logformat.HeaderLen],
		})
		g.Last, archive.content = append(g.Last, h), append(archive.content, stored...)
	}
	synctest.Test(t, func(t *testing.T) {
		tier := New(t.Context(), Config{Store: archive, CacheBytes: 4 * size}, nil, nil, nil, nil)
		defer tier.Close()
		fn(t, tier, g, archive)
	})
}

// expectBlock reads block i, and checks the error's reason and the number of requests so far.
func expectBlock(t *testing.T, tier *Tier, g *logformat.Segment, i int, reason string, requests uint64) {
	t.Helper()
	_, _, err := tier.Block(t.Context(), g, i, nil)
	if (err == nil) != (reason == "") || err != nil && fault.ReasonOf(err) != reason {
		t.Fatalf("block %d: got %v, want reason %q", i, err, reason)
	}
	if got := tier.Counters().BlocksFetched; got != requests {
		t.Fatalf("block %d: %d requests, want %d", i, got, requests)
	}
}

func TestReadersShareARequest(t *testing.T) {
	withSegment(t, func(t *testing.T, tier *Tier, g *logformat.Segment, _ *oneObject) {
		woken := make(chan struct{})
		if _, _, err := tier.Block(t.Context(), g, 0, func() { close(woken) }); fault.ReasonOf(err) != ReasonArchivePending {
			t.Fatal(err)
		}
		expectBlock(t, tier, g, 0, "", 1)
		<-woken
		time.Sleep(2 * blockIdle)
		tier.blocks.expire()
		expectBlock(t, tier, g, 0, "", 2)
	})
}

func TestFastReaderKeepsUnreadBlocks(t *testing.T) {
	withSegment(t, func(t *testing.T, tier *Tier, g *logformat.Segment, _ *oneObject) {
		if !tier.Prefetch(g, 0, 1) || !tier.Prefetch(g, 1, 1) || tier.Prefetch(g, 2, 1) {
			t.Fatal("read-ahead must stop at half of the cache")
		}
		for i := 1; i < len(g.Blocks); i++ {
			expectBlock(t, tier, g, i, "", uint64(i+1))
			tier.Consumed(g, i)
		}
		expectBlock(t, tier, g, 0, "", 6)
		expectBlock(t, tier, g, 1, "", 7)
	})
}

func TestOutageIsNotDamage(t *testing.T) {
	withSegment(t, func(t *testing.T, tier *Tier, g *logformat.Segment, archive *oneObject) {
		archive.err = errors.New("connection refused")
		expectBlock(t, tier, g, 0, ReasonArchiveUnavailable, 1)
		expectBlock(t, tier, g, 0, ReasonArchiveUnavailable, 1)
		if s := tier.Status(); s.Error == "" || len(s.Damage) > 0 {
			t.Fatal(s)
		}
		archive.err = nil
		time.Sleep(2 * failurePause)
		expectBlock(t, tier, g, 0, "", 2)
	})
}

func TestDamageIsReportedUntilRepaired(t *testing.T) {
	withSegment(t, func(t *testing.T, tier *Tier, g *logformat.Segment, archive *oneObject) {
		archive.content[g.Blocks[2].Position] ^= 1
		expectBlock(t, tier, g, 2, ReasonArchiveDamaged, 1)
		if d := tier.Status().Damage; len(d) != 1 || d[0].First != 2 || d[0].End != 3 {
			t.Fatal(d)
		}
		archive.content[g.Blocks[2].Position] ^= 1
		time.Sleep(2 * failurePause)
		expectBlock(t, tier, g, 2, "", 2)
		if d := tier.Status().Damage; len(d) != 0 {
			t.Fatal(d)
		}
	})
}
