package partition

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

func TestFollowerStoresOnlyKnownStreams(t *testing.T) {
	t.Parallel()
	var conflict atomic.Bool
	var refused atomic.Int32
	c := newCluster(t, 3, 1, func(cfg *Config) {
		patient(cfg)
		cfg.Links.Callers = linksOf(cfg)
		linksOf(cfg).checkCaller = func(context.Context) error {
			if cfg.Node != "n3" || !conflict.Load() {
				return nil
			}
			refused.Add(1)
			return errors.New("the histories conflict")
		}
	}).startAll()
	c.must(0, 1, batchtest.Native(0, 0, "known"))
	late, key := c.nodes["n3"], storage.LogKey(0, 5000, 0)
	late.mu(func() {
		late.up = false // it misses the creation
		c.update(func(st *internalv1.ClusterState) {
			st.Streams, st.NextObjectId = append(st.Streams, &internalv1.StreamDef{Stream: &streamv1.Stream{Id: 5000, Name: "new"}}), 5001
		})
		late.up = true
	})
	c.nodes["n1"].host.Append(AppendRequest{Stream: 5000, Batch: batchtest.Native(0, 0, "new")}, func(replica.AppendResult, error) {})
	poll.Until(t, "the other follower has the batch", func() bool { return stores(c.nodes["n2"].store, key) })
	conflict.Store(true)
	late.mu(func() { late.host.Configure(c.state) })
	poll.Until(t, "the follower refuses the primary", func() bool { return refused.Load() > 1 })
	if stores(late.store, key) {
		t.Fatal("the follower has stored records for an ID that it knows from another history")
	}
	conflict.Store(false)
	poll.Until(t, "the follower has the batch", func() bool { return stores(late.store, key) })
}
