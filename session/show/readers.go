package show

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
)

var readersFields = record.Schema{result.Text("name"), result.Text("kind"), result.BigInt("lag")}

// showReaders lists the objects that read a relation directly and that the role may see. For members of pg_monitor it adds the consumer groups.
func (ex *Executor) showReaders(ctx context.Context, name string, out result.Output) (*result.Table, error) {
	c, o, err := ex.relation(ctx, name)
	if err != nil {
		return nil, err
	}
	t := result.NewTable(readersFields...)
	catalogReaders(c, o, func(name, kind string) {
		if ex.auth.Sees(name) {
			t.Add(name, kind, nil)
		}
	})
	if ex.catalog.Policy().Monitor(ex.auth.Current(), "") != nil {
		return t, nil
	}
	asking, cancel := context.WithTimeout(ctx, 2*peers.AskTimeout) // one round for the groups and one for their lag
	defer cancel()
	rows, err := ex.monitor.Groups(asking)
	if err != nil {
		return t, out.Notice("01000", "the list lacks the consumer groups: "+err.Error())
	}
	for _, g := range summarizeGroups(slices.DeleteFunc(rows, func(r GroupRow) bool { return r.Topic != name })) {
		t.Add(g.Group, "consumer group", known(g.Lag))
	}
	return t, nil
}

// catalogReaders calls add for each view, alert, sink, queue and stream that reads o directly.
func catalogReaders(c *catalogcache.Snapshot, o *sql.Object, add func(name, kind string)) {
	readers := c.Graph.Readers(o.ID)
	for _, classes := range [][]depgraph.Class{{depgraph.View, depgraph.Alert}, {depgraph.PlainView}, {depgraph.Sink}, {depgraph.Queue}, {depgraph.Stream}} {
		for _, n := range readers {
			if slices.Contains(classes, n.Class) && !n.Hidden() && !strings.HasPrefix(n.Name, catalogcache.TemporaryPrefix) {
				add(n.Name, n.Class.String())
			}
		}
	}
}
