package kafka

import (
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/connect"
)

// sinceSplit holds the time in milliseconds at which a table started to read a compacted topic.
const sinceSplit = connect.HiddenSplit + "since"

// compaction warns a table that may have missed tombstones. Offsets that compaction removed look the same whether they held superseded rows or expired
// tombstones, so the source cannot know, and does not stop.
type compaction struct {
	retention time.Duration // of tombstones
	since     time.Time     // older tombstones only concern rows that the table never had
	warned    bool
}

// newCompaction returns nil if the topic is not known to be compacted.
func newCompaction(configs map[string]string, from connect.Positions, to connect.Intake) *compaction {
	retention, err := time.ParseDuration(configs["delete.retention.ms"] + "ms")
	if err != nil || !strings.Contains(configs["cleanup.policy"], "compact") {
		return nil
	}
	since, err := strconv.ParseInt(from[sinceSplit], 10, 64)
	if err != nil {
		since = time.Now().UnixMilli()
		to.Reached(sinceSplit, strconv.FormatInt(since, 10))
	}
	return &compaction{retention: retention, since: time.UnixMilli(since)}
}

// check examines a record that was fetched where the offset expected was next.
func (c *compaction) check(r *kgo.Record, expected int64, to connect.Intake) {
	// The offsets before a transaction marker may be those of aborted records.
	if c == nil || c.warned || r.Offset <= expected || r.Attrs.IsControl() || r.Timestamp.Before(c.since) || time.Since(r.Timestamp) <= c.retention {
		return
	}
	c.warned = true
	connect.Warn(to, "offsets %d to %d of partition %d of topic %q were compacted before they were read, and the source lags by more than delete.retention.ms; "+
		"the table may keep rows that were deleted, until you drop it and create it again", expected, r.Offset-1, r.Partition, r.Topic)
}
