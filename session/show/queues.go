package show

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/queuesql"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Queues reports the state of queues and share groups.
type Queues interface {
	Status(ctx context.Context, only ...uint64) []queues.Status
}

var queuesFields = record.Schema{
	result.Text("name"), result.Text("kind"), result.Text("source"), result.BigInt("backlog"), result.BigInt("in_flight"), result.BigInt("delayed"),
	{Name: "oldest_seconds", Type: record.Double}, result.BigInt("acknowledged"), result.BigInt("failures"), result.BigInt("dead"), result.BigInt("discarded"),
	result.Text("dead_letters"), result.Text("error"), result.Boolean("paused"), result.BigInt("canceled"),
}

func (ex *Executor) showQueues(ctx context.Context) *result.Table {
	all, t := ex.lists.Queues.Status(ctx), result.NewTable(queuesFields...)
	slices.SortStableFunc(all, func(a, b queues.Status) int { return strings.Compare(a.Name, b.Name) })
	c, who := ex.catalog.Snapshot(), ex.auth.Current()
	sources := sync.OnceValue(func() map[string]string { return ex.stoppedSources(ctx) })
	for _, q := range all {
		kind, visible := "queue", ex.auth.Sees(q.Name) || ex.auth.OwnsSourceOf(c, q.Def)
		if q.Def.ShareGroup != "" {
			kind, visible = "share group", q.Def.ShareOwner != 0 && c.Policy.Member(who.Role, q.Def.ShareOwner)
		}
		if !visible && c.Policy.Monitor(who, "") != nil {
			continue
		}
		numbers := []any{q.Backlog, q.InFlight, q.Delayed, float64(q.Oldest.Milliseconds()) / 1000, q.Acknowledged, q.Failures, q.Dead, q.Discarded}
		var canceled any = q.Canceled
		if q.Unavailable > 0 { // a partial sum would look like progress
			clear(numbers)
			canceled = nil
			q.Error = fmt.Sprintf("%d of %d partitions are unavailable", q.Unavailable, q.Unavailable+len(q.Shards))
		}
		if changes := c.Streams[ids.StreamID(q.Def.Stream)]; changes.GetForQueue() {
			q.Error = cmp.Or(q.Error, sources()[changes.Stream.Name])
		}
		if err := authz.Unusable(c, q.Def.Name); err != nil {
			q.Error = err.Error()
		}
		letters := c.Streams[ids.StreamID(q.Def.DeadLetters)].GetStream().GetName()
		t.Add(slices.Concat([]any{q.Name, kind, q.Source}, numbers, []any{result.OrNull(letters), result.OrNull(q.Error), q.Def.Paused, canceled})...)
	}
	return t
}

// stoppedSources returns a message for each source that is paused or failing, by the name of its stream.
func (ex *Executor) stoppedSources(ctx context.Context) map[string]string {
	stopped := map[string]string{}
	sources, _, _ := connectors.ClusterStatus(ctx, ex.catalog, ex.stats) // the other columns are useful without it
	for _, s := range sources {
		if state := s.Status.State; state == connect.Paused || state == connect.Failed || state == connect.Away {
			stopped[s.Name] = fmt.Sprintf("the queue receives no changes, because source %q has the state %s; see SHOW SOURCES", s.Name, state)
		}
	}
	return stopped
}

func (ex *Executor) showCreateQueue(ctx context.Context, st *syntax.Describe, out result.Output) (string, error) {
	text, err := resolve.WithCatalog(ctx, ex.catalog, func(names sql.Catalog) (string, error) {
		c := names.(*catalogcache.Snapshot)
		if err := c.HasQueue(st.Name); err != nil {
			return "", err
		}
		return queuesql.Definition(c, c.Queue(st.Name)), nil
	})
	if err != nil {
		return "", err
	}
	t := result.NewTable(createFields...)
	t.Add(st.Name, text)
	return "SHOW", t.Write(out)
}
