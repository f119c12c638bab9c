package show

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
)

// allStats returns the statistics of all logs, by stream, and of all views. Like a query, it waits for partitions that are being created or handed over.
func (ex *Executor) allStats(ctx context.Context) (map[uint64]stats.LogTotals, map[uint64]*stats.ViewTotals, error) {
	waiting, cancel := retry.WithinDeadline(ctx, min(ex.tx.Timeout(), maxPrimaryWait))
	defer cancel()
	for {
		logs, views, err := ex.collectStats(ctx)
		if fault.KindOf(err) != fault.Unavailable || retry.Pause(waiting, statsRetry) != nil {
			return logs, views, err
		}
	}
}

const (
	// maxPrimaryWait covers a failover. It is short because these statements are used to diagnose outages.
	maxPrimaryWait = 5 * time.Second
	statsRetry     = 100 * time.Millisecond
)

func (ex *Executor) collectStats(ctx context.Context) (map[uint64]stats.LogTotals, map[uint64]*stats.ViewTotals, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, nil, err
	}
	c := ex.catalog.Snapshot()
	logs, views := map[uint64]stats.LogTotals{}, map[uint64]*stats.ViewTotals{}
	asked := 0
	reports, _ := ex.stats.All(ctx, &internalv1.StatsRequest{Dead: true, Disk: true}, ex.tx.Timeout())
	for _, st := range reports {
		asked += len(st.Partitions)
		for _, f := range st.Streams {
			id := c.Whole(f.Stream)
			x := logs[id]
			logs[id] = stats.LogTotals{
				Records: x.Records + f.Records, Bytes: x.Bytes + f.Bytes, Dead: x.Dead + f.Dead, Unread: x.Unread + f.DeadUnread,
				Evicted: x.Evicted + f.EvictedBytes, Archived: x.Archived + f.ArchivedBytes, Disk: x.Disk + f.DiskBytes,
			}
		}
		stats.AddViews(views, st)
	}
	if asked < c.Partitions() {
		return nil, nil, fault.New(fault.Unavailable, "%d of %d partitions are unavailable; retry, or check millrace cluster status", c.Partitions()-asked, c.Partitions())
	}
	return logs, views, nil
}

// warnIncomplete sends a notice if the count of dead letters is incomplete.
func warnIncomplete(x stats.LogTotals, name string, out result.Output) error {
	if x.Unread == 0 {
		return nil
	}
	if x.Evicted > 0 {
		return out.Notice("00000", fmt.Sprintf("the dead letters among up to %d records of %q are not counted, because these are new or archived", x.Unread, name))
	}
	return out.Notice("00000", fmt.Sprintf("the dead letters among the newest %d records of %q are still being counted", x.Unread, name))
}

func (ex *Executor) showStreams(ctx context.Context, out result.Output) (*result.Table, error) {
	sums, _, err := ex.allStats(ctx)
	if err != nil {
		return nil, err
	}
	c, t := ex.catalog.Snapshot(), result.NewTable(showFields("streams")...)
	for _, d := range c.State.Streams {
		if len(d.Stream.PrimaryKey) > 0 || catalogcache.IsLane(d) || d.Internal || !ex.auth.Sees(d.Stream.Name) {
			continue
		}
		x := sums[d.Stream.Id]
		if err := warnIncomplete(x, d.Stream.Name, out); err != nil {
			return nil, err
		}
		var key any
		if d.Stream.Key != "" {
			key = d.Stream.Key
		}
		t.Add(d.Stream.Name, d.Stream.Format, key, int64(x.Records), int64(x.Bytes), int64(x.Dead), int64(x.Bytes-x.Evicted), int64(x.Archived), int64(c.PartitionsOf(d.Stream)), int64(x.Disk))
	}
	return t, nil
}

func (ex *Executor) showTables(ctx context.Context, out result.Output) (*result.Table, error) {
	logs, views, err := ex.allStats(ctx)
	if err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	t := result.NewTable(showFields("tables")...)
	for _, d := range c.State.Views {
		if d.Table == 0 || catalogcache.Hidden(d) || c.Streams[ids.StreamID(d.Table)].Internal || !ex.auth.Sees(d.Name) {
			continue
		}
		log, x := c.Streams[ids.StreamID(d.Table)].Stream, logs[d.Table]
		if err := warnIncomplete(x, d.Name, out); err != nil {
			return nil, err
		}
		v := views[d.Id]
		if v == nil {
			v = &stats.ViewTotals{}
		}
		t.Add(d.Name, log.Format, strings.Join(log.PrimaryKey, ", "), int64(v.Rows), int64(x.Records), int64(x.Bytes), int64(x.Dead), int64(v.StateSize), int64(c.ViewWidth(d.Id)))
	}
	return t, nil
}
