package partition

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// A follower stores the records of a stream only after it has applied the stream's creation. Its Raft history then shows what the stream's ID
// means, so it cannot continue in a cluster that has assigned the ID to another object.

// knownStreams is the first object ID that this node has not applied.
type knownStreams struct {
	next    ids.StreamID
	changed chan struct{} // closed when next is outdated
}

// noteKnown is called with c.mu held.
func (c *clusterView) noteKnown(next ids.StreamID) {
	if old := c.known.Swap(&knownStreams{next, make(chan struct{})}); old != nil {
		close(old.changed)
	}
}

// awaitStreams waits until this node has applied the creation of a message's streams.
func (s *replicationService) awaitStreams(ctx context.Context, in *inbound, m replica.Message) error {
	var highest ids.StreamID
	m.EachBatch(func(s ids.StreamID, _ int64) { highest = max(highest, logformat.OwnerOf(s)) })
	if highest == 0 || highest < in.agreedBelow || s.links.Callers == nil {
		return nil
	}
	known := s.cluster.known.Load()
	for ; highest >= known.next; known = s.cluster.known.Load() {
		select {
		case <-known.changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	// The sender was last checked when the message arrived, and a leader with another history may have assigned the ID since.
	in.agreedBelow = highest + 1
	return s.links.Callers.CheckCaller(ctx)
}
