// Package ticks is the news that a partition's log is final up to a tick: partition tells it, views and traces go by it.
package ticks

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// Closing says that a partition has closed every tick up to Tick: its logs up to there are committed and final.
type Closing struct {
	Partition ids.PartitionID
	Epoch     ids.Epoch
	Tick      ids.Tick
	End       uint64 // LSN: whoever has the partition's log up to there, committed, has all that is stamped up to Tick
	Data      []Data // streams that got records since the partition's Closing before this one
}

// Data is the highest closed tick in which a stream got records.
type Data struct {
	Stream ids.StreamID
	Tick   ids.Tick
}

// PerNode is the least time between the ticks that a view processes, for each node that it spans. A tick with rows can cost a message for each
// pair of these nodes, so this bounds a node's messages per second.
const PerNode = 400 * time.Microsecond
