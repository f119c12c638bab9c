package stats

import (
	"cmp"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// LogTotals are the statistics of a log, summed over all partitions.
type LogTotals struct {
	Records, Bytes, Dead, Unread uint64
	Evicted, Archived            uint64 // of Bytes, those that are only in the archive, and all that are there
	Disk                         uint64 // of the batches and column files on the primaries
}

// TrimmedStreams returns the IDs of the streams from which records have been removed, according to the statistics of all nodes.
func TrimmedStreams(c *catalogcache.Snapshot, nodes []*internalv1.StatsResponse) map[uint64]bool {
	out := map[uint64]bool{}
	for _, node := range nodes {
		for _, s := range node.Streams {
			if s.Removed > 0 {
				out[cmp.Or(c.Streams[ids.StreamID(s.Stream)].GetStream().GetTopic().GetLaneOf(), s.Stream)] = true
			}
		}
	}
	return out
}
