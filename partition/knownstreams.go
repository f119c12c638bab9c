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

// noteKnown is called with confMu held.
func (h *Host) noteKnown(next ids.StreamID) {
	if old := h.known.Swap(&knownStreams{next, make(chan struct{})}); old != nil {
		close(old.changed)
	}
}

// awaitStreams waits until this node has applied the creation of a message's streams.
func (h *Host) awaitStreams(ctx context.Context, in *inbound, m replica.Message) error {
	var highest ids.StreamID
	m.EachBatch(func(s ids.StreamID, _ int64) { highest = max(highest, logformat.OwnerOf(s)) })
	if highest == 0 || highest < in.agreedBelow || h.cfg.Links.Callers == nil {
		return nil
	}
	known := h.known.Load()
	for ; highest >= known.next; known = h.known.Load() {
		select {
		case <-known.changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	// The sender was last checked when the message arrived, and a leader with another history may have assigned the ID since.
	in.agreedBelow = highest + 1
	return h.cfg.Links.Callers.CheckCaller(ctx)
}
