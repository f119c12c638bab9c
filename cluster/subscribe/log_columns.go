package subscribe

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// maxFollowerCursors bounds the log followers on a node that hold the columns of a file, which take a few megabytes. Further ones decode batches.
const maxFollowerCursors = 8

// laneOver returns the lane of a stream whose column files have the rows of a log.
func laneOver(c *catalogcache.Snapshot, def *streamv1.Stream, log ids.StreamID) ids.StreamID {
	for _, id := range append([]uint64{def.Id}, def.GetTopic().GetLanes()...) {
		if lane := c.Streams[ids.StreamID(id)]; lane != nil && catalogcache.RecordsOf(lane.Stream) == log {
			return ids.StreamID(id)
		}
	}
	return 0
}

// appendRows appends the rows of a batch. It opens the column files at the first batch that they may have.
func (f *logFollower) appendRows(b *logformat.Batch, rows *record.Delta) (err error) {
	// A batch that is still in memory is decoded, because a follower of the log's end must not pay for a search in the store.
	if !b.Kept && logrows.MayUseFile(b) && (f.reader.HasFiles() || f.openColumns()) {
		_, err = f.reader.Append(b, rows)
	} else {
		_, err = f.reader.Decode(b, rows)
	}
	return err
}

func (f *logFollower) openColumns() bool {
	if f.fo.openCursors.Add(1) <= maxFollowerCursors {
		if files := f.fo.cfg.Logs.Files().ColumnFiles(f.p, f.lane); files != nil && f.reader.OpenFiles(files, f.lastRead+f.lastRead/4) {
			return true
		}
	}
	f.fo.openCursors.Add(-1)
	return false
}

// closeColumns frees the loaded columns, which a follower must not hold while it waits for its subscriber.
func (f *logFollower) closeColumns() {
	if f.reader.HasFiles() {
		f.reader.CloseFiles()
		f.fo.openCursors.Add(-1)
	}
}
