package changelog

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Statistics gathers the statistics of all nodes.
type Statistics interface {
	All(ctx context.Context, req *internalv1.StatsRequest, limit time.Duration) (stats []*internalv1.StatsResponse, silent []string)
}

// Topics connects the catalog's views to the topics that Kafka clients read them as.
type Topics struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Writer  *Writer
	Stats   Statistics
}

// Configure selects the change logs that this node writes: those of views that Kafka clients read, in the partitions whose primary is here.
func (t *Topics) Configure(c *catalogcache.Snapshot) {
	wanted := map[Place]Source{}
	for _, s := range c.Lanes() {
		view := c.Objects[ids.StreamID(s.Stream.Topic.GetLaneOf())]
		if view == nil {
			continue
		}
		source := sourceOf(view)
		source.SwapTick = func(ctx context.Context) (ids.Tick, error) {
			return t.Applied.AgreedSwapTick(ctx, ids.StreamID(view.ID))
		}
		if view.Kind == syntax.ObjectView {
			source.Message = sync.OnceValues(func() (*protobuf.Message, error) { return messageOf(view) })
		}
		source.Warning = func() string { return t.Applied.Snapshot().IncompleteWarning(view.ID) }
		for _, p := range c.ViewPartitions(view.ID) {
			if primary, _ := c.Primary(p); primary == t.Self {
				wanted[Place{Log: ids.StreamID(s.Stream.Id), View: ids.StreamID(view.ID), Partition: p}] = source
			}
		}
	}
	t.Writer.Configure(wanted)
}

func sourceOf(view *sql.Object) Source {
	return Source{Name: view.Name, Columns: view.Columns, Plan: view.Plan}
}

func messageOf(view *sql.Object) (*protobuf.Message, error) {
	v, err := parser.StoredView(view.Text)
	if err != nil {
		return nil, nil // only definitions of earlier releases can fail to parse, and those have no message
	}
	return define.TopicMessage(v)
}

// View returns the ID of the view that a Kafka client names, or 0 if there is none. An error explains why the view cannot be a topic.
func (t *Topics) View(name string) (uint64, error) {
	view := t.Applied.Snapshot().ByName[name]
	switch {
	case view == nil || view.Kind != syntax.ObjectView && view.Kind != syntax.ObjectAlert:
		return 0, nil
	case !HasLog(sourceOf(view)):
		return 0, fault.New(fault.Unsupported, "view %q cannot be read as a topic, because it has no key for tombstones; add a GROUP BY on the columns that identify a row", name)
	}
	return view.ID, nil
}

// changesWithin bounds how long the first client of a view waits for its rows. The rows of a large view arrive while the client reads.
const changesWithin = 3 * time.Second

// AwaitRows waits until a view's new change log contains the view's rows. Otherwise a client that reads to the end and stops would miss some.
func (t *Topics) AwaitRows(ctx context.Context, view, log uint64) {
	ctx, cancel := context.WithTimeout(ctx, changesWithin)
	defer cancel()
	_ = retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		var rows, records uint64
		asked := 0
		stats, _ := t.Stats.All(ctx, &internalv1.StatsRequest{}, changesWithin)
		for _, st := range stats {
			asked += len(st.Partitions)
			for _, v := range st.Views {
				if v.View == view {
					rows += v.Rows
				}
			}
			for _, l := range st.Streams {
				if l.Stream == log {
					records += l.Records
				}
			}
		}
		return asked < t.Applied.Snapshot().Partitions() || records < rows, nil
	})
}
