package reading

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// maxFollowerCursors bounds the log followers on a node that hold the columns of a file, which take a few megabytes. Further ones decode batches.
const maxFollowerCursors = 8

// laneOver returns the lane of a stream whose column files have the rows of a log.
func laneOver(c *catalogcache.Snapshot, def *millracev1.Stream, log ids.StreamID) ids.StreamID {
	for _, id := range append([]uint64{def.Id}, def.GetTopic().GetLanes()...) {
		if lane := c.Streams[ids.StreamID(id)]; lane != nil && catalogcache.RecordsOf(lane.Stream) == log {
			return ids.StreamID(id)
		}
	}
	return 0
}

// readColumns appends the rows of a batch from its column file. It returns false if the batch must be decoded instead.
func (f *logFollower) readColumns(b *logformat.Batch, rows *record.Delta) (bool, error) {
	if b.Transactional || b.Trimmed > 0 || b.Kept { // a follower of the log's end must not pay for a search in the store
		return false, nil
	}
	if f.columns == nil && !f.openColumns() {
		return false, nil
	}
	return f.columns.Append(b.BaseOffset, rows)
}

func (f *logFollower) openColumns() bool {
	if f.n.followerCursors.Add(1) <= maxFollowerCursors {
		if files := f.n.host.ColumnFiles(f.p, f.lane); files != nil {
			f.columns = columnscan.NewCursor(files, f.p, f.decoder)
		}
	}
	if f.columns == nil {
		f.n.followerCursors.Add(-1)
		return false
	}
	f.columns.Ahead = f.lastRead + f.lastRead/4
	return true
}

// closeColumns frees the cursor, which a follower must not hold while it waits for its subscriber.
func (f *logFollower) closeColumns() {
	if f.columns != nil {
		f.columns.Close()
		f.columns = nil
		f.n.followerCursors.Add(-1)
	}
}
