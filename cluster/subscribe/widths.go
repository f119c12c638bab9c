package subscribe

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/sql"
)

// checkStreamWidth fails a subscription to a stream that does not have the width by which the subscriber chose its partitions. The subscriber
// continues from its last tick with a newer catalog.
func (fo *Follower) checkStreamWidth(stream ids.StreamID, width int) error {
	if now := streamWidth(fo.catalog(), stream); width != 0 && now != 0 && now != width {
		return fault.New(fault.Unavailable, "the stream has gained partitions; retry").WithRetryAfter(retry.Soon)
	}
	return nil
}

// streamWidth returns 0 if the object is not a stream.
func streamWidth(c *catalogcache.Snapshot, id ids.StreamID) int {
	if def := c.Streams[id]; def != nil {
		return c.PartitionsOf(def.Stream)
	}
	return 0
}

// widerCopy returns the view that has replaced a view with the same rows in more partitions, or nil. ready is true if a subscriber that has all
// changes up to a tick should continue with that copy.
func (fo *Follower) widerCopy(view *sql.Object, done ids.Tick) (next *sql.Object, ready bool) {
	c := fo.catalog()
	old := c.Views[ids.StreamID(view.ID)]
	def := c.Views[ids.StreamID(old.GetReplacedBy())]
	if named := c.ByName[view.Name]; old == nil && named != nil {
		def = c.Views[ids.StreamID(named.ID)]
	}
	if def.GetWidening().GetFrom() != view.ID {
		return nil, false
	}
	return c.Objects[ids.StreamID(def.Id)], old == nil || done >= ids.Tick(def.FirstTick)
}
