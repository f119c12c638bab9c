package kafka

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// clusterView is the cluster state as this node has applied it, with its topics indexed. All parts of the server read the state through it.
type clusterView struct {
	Catalog
	self     ids.NodeID
	maxBatch int // Config.MaxBatchBytes

	cached atomic.Pointer[topics] // of the state that was last asked for
}

// topics returns the topics of the newest state.
func (cv *clusterView) topics() *topics {
	st := cv.State()
	if t := cv.cached.Load(); t != nil && t.state == st {
		return t
	}
	t := newTopics(st, cv.maxBatch)
	cv.cached.Store(t)
	return t
}

// member returns this node's entry in the cluster state, or nil if it has none yet.
func (cv *clusterView) member() *internalv1.Member {
	for _, m := range cv.State().GetMembers() {
		if m.Id == string(cv.self) {
			return m
		}
	}
	return nil
}

// confirmLeadership reports whether this node's configuration of the partitions is current. A primary that is cut off does not know that it
// was replaced. If it told a consumer that its position does not exist, the consumer would reset its offset and repeat or skip records.
func (cv *clusterView) confirmLeadership(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	return cv.Sync(ctx) == nil
}

// entities returns the stored entities of a kind, by the rest of their keys.
func (cv *clusterView) entities(kind string) map[string][]byte {
	out := map[string][]byte{}
	for _, e := range cv.State().KafkaEntities {
		if rest, ok := strings.CutPrefix(e.Key, kind); ok {
			out[rest] = e.Value
		}
	}
	return out
}
