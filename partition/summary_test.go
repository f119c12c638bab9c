package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestSummariesFollowTheirBatches checks that summaries are deleted with their batches, and not stored for a log that has changed.
func TestSummariesFollowTheirBatches(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, func(cfg *Config) { patient(cfg); cfg.RetentionInterval = 10 * time.Millisecond }).startAll()
	n := c.primary(0)
	for i := range 10 {
		c.must(0, 1, batchtest.Native(0, 0, fmt.Sprint(i)))
		c.must(0, 2, batchtest.Native(0, 0, fmt.Sprint(i)))
	}
	put := func(s *Summaries, end ids.Offset) {
		s.Put([]StoredSummary{{End: end, Value: []byte("x")}})
		s.Sync(t.Context())
	}
	has := func(s *Summaries, end ids.Offset) bool {
		defer s.Release()
		value, err := s.Get(end, 0)
		if err != nil {
			t.Fatal(err)
		}
		return value != nil
	}
	first, second := n.host.Files().Summaries(0, 1), n.host.Files().Summaries(0, 2)
	put(first, 4)
	put(first, 8)
	put(second, 4)
	if _, err := n.host.TrimTo(t.Context(), 0, 1, 6); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the summary of removed batches is deleted", func() bool { return !has(first, 4) })
	if !has(first, 8) || !has(second, 4) {
		t.Fatal("a summary of live batches was deleted")
	}

	n.host.replicas.slot(0).Update(func(r *replica.Replica) { r.Rewriter().Rewrite(1, r.Log(1).Version, r.Log(1).Local, 0, nil) }) // as a compaction does
	if put(first, 10); has(first, 8) || has(first, 10) {
		t.Error("a summary has outlived the compaction of its batches")
	}
	n.mu(func() { c.update(func(st *internalv1.ClusterState) { st.Streams = st.Streams[:1] }) })
	poll.Until(t, "the summary of a dropped stream is deleted", func() bool { return !has(second, 4) })
}
