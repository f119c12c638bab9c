package backend

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/service/auth"
)

// Episodes implements console.Watcher. The history table holds the summaries of all alerts, so the node reads it and returns only the client's share.
func (b *Backend) Episodes(ctx context.Context, limit int) ([]console.Episode, error) {
	who, err := b.Who(ctx)
	if err != nil {
		return nil, err
	}
	c := b.Applied.Snapshot()
	if !c.Internal(c.ByName[internaltable.AlertHistory]) { // nothing has fired yet
		return nil, nil
	}
	where, values := readableEpisodes(c, who)
	var out []console.Episode
	query := fmt.Sprintf("SELECT alert, severity, summary, fired_at, resolved_at FROM %s WHERE %s ORDER BY fired_at DESC LIMIT %d", internaltable.AlertHistory, where, limit)
	_, err = b.SQL.OwnSQL(auth.Trusted(ctx), query, func(d *record.Delta, i int) {
		e := console.Episode{Alert: string(d.Cols[0].At(i)), Severity: string(d.Cols[1].At(i)), Summary: string(d.Cols[2].At(i)), Fired: time.UnixMicro(d.Cols[3].Ints[i]).UTC()}
		if !d.Cols[4].Null(i) {
			e.Resolved = time.UnixMicro(d.Cols[4].Ints[i]).UTC()
		}
		out = append(out, e)
	}, values...)
	return out, err
}

// readableEpisodes returns the condition for the rows of the history that a client may read, and its parameters.
func readableEpisodes(c *catalogcache.Snapshot, who access.Identity) (string, []record.Value) {
	mayRead := func(name string) bool {
		return c.Policy.Check(who, access.Select, access.Object{Class: access.Relation, Name: name}) == nil
	}
	if mayRead(internaltable.AlertHistory) || c.Policy.Monitor(who, "") == nil {
		return "true", nil
	}
	terms, values := []string{"false"}, []record.Value(nil)
	for _, v := range c.State.Views {
		if v.Alert != nil && !catalogcache.Hidden(v) && mayRead(v.Name) {
			// Older episodes may belong to another role's alert of the same name.
			values = append(values, systable.Text(v.Name), record.Value{Type: record.TimestampTZ, Int: int64(v.CreatedTick)})
			terms = append(terms, fmt.Sprintf("alert = $%d AND fired_at >= $%d", len(values)-1, len(values)))
		}
	}
	return strings.Join(terms, " OR "), values
}
