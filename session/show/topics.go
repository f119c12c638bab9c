package show

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
)

// showTopics lists the topics that Kafka clients see: streams, tables, and the views that a client has requested.
func (ex *Executor) showTopics(ctx context.Context) (*result.Table, error) {
	sums, _, err := ex.allStats(ctx)
	if err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	type topic struct {
		name, kind string
		values     []any
	}
	var topics []topic
	for _, d := range c.State.Streams {
		def, name, kind := d.Stream, d.Stream.Name, "stream"
		view := c.Views[ids.StreamID(def.Topic.GetLaneOf())]
		switch {
		case d.Internal, def.Log != 0, catalogcache.IsLane(d) && view == nil:
			continue
		case view != nil:
			name, kind = view.Name, "view"
		case len(def.PrimaryKey) > 0:
			kind = "table"
		}
		partitions := c.PartitionsOf(def)
		policy := cmp.Or(d.Configs["cleanup.policy"], "delete")
		if kind != "stream" {
			policy = "compact"
		}
		var retention, bytes any // NULL means unlimited
		if us := def.RetentionUs; us != 0 {
			const day = 24 * 3600 * 1_000_000
			retention = record.Interval{Days: int32(us / day), Micros: us % day}
		}
		if def.RetentionBytes != 0 {
			bytes = def.RetentionBytes
		}
		if catalog.CompactsOnly(d) {
			retention, bytes = nil, nil
		}
		x := sums[c.Whole(def.Id)]
		topics = append(topics, topic{name, kind, []any{int64(partitions), int64(x.Records), int64(x.Bytes), retention, bytes, policy}})
	}
	slices.SortFunc(topics, func(a, b topic) int { return cmp.Compare(a.name, b.name) })
	t := result.NewTable(showFields("topics")...)
	for _, x := range topics {
		t.Add(append([]any{x.name, x.kind}, x.values...)...)
	}
	return t, nil
}
