package sources

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/cluster/changelog"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views/progress"
)

// streamLog implements changelog.Log for the stream of a changelog that has its initial snapshot.
type streamLog struct {
	w      *changelogWriter
	view   *sql.Object
	stream string
	first  ids.Tick // the first tick at which the view can be read
}

// Follow implements changelog.Log.
func (l *streamLog) Follow(ctx context.Context, after ids.Tick) error {
	return l.w.restartIfLost(l.w.source.runner.Follower.Follow(ctx, l.view, after, 0, 0, l.w))
}

// RepairAt implements changelog.Log.
func (l *streamLog) RepairAt(_ context.Context, tick ids.Tick) error {
	was := l.w.at
	err := l.w.sendDifference(l.stream, l.view.Name, tick)
	if l.w.at == was { // nothing was sent, so RepairNow may follow in this task
		return err
	}
	return l.w.restartIfLost(err)
}

// RepairNow implements changelog.Log. It also notifies the operator of the gap.
func (l *streamLog) RepairNow(context.Context) (ids.Tick, error) {
	w, relation, was := l.w, l.view.Name, l.w.at
	now := max(w.source.committed, l.first, was.tick+progress.TickStep)
	if err := w.sendDifference(l.stream, relation, now); err != nil {
		return 0, err
	}
	text := fmt.Sprintf("the changes of %q between ticks %d and %d were not available, so the changelog has only their net effect", relation, was.tick, now)
	if s := w.source.runner.Applied.Snapshot().Streams[w.source.stream].GetStream(); s.GetRetentionUs() > 0 || s.GetRetentionBytes() > 0 {
		text += "; rows whose earlier changes had expired were inserted again, so a queue repeats their jobs"
	}
	if teller, ok := w.to.(connect.Teller); ok {
		teller.Tell(text)
	}
	return now, nil
}

const (
	shareParts = 4    // a share that does not fit in memory is split into this many
	maxDivisor = 4096 // bounds the passes over the rows
)

// sendDifference sends the changes that make the changelog's sum equal to the relation's rows at a tick.
func (w *changelogWriter) sendDifference(stream, relation string, tick ids.Tick) error {
	c := w.source.runner.Applied.Snapshot()
	quoted := func(stored string) string {
		schema, name := c.Split(stored)
		return syntax.Quoted(schema) + "." + syntax.Quoted(name)
	}
	var columns strings.Builder
	for _, f := range w.columns {
		columns.WriteString(syntax.Quoted(f.Name) + ", ")
	}
	queries := []string{
		fmt.Sprintf("SELECT %s1 FROM %s AS OF TICK %d", &columns, quoted(relation), tick),
		fmt.Sprintf("SELECT %sCASE WHEN %s IN (%d, %d) THEN -1 ELSE 1 END FROM %s AS OF TICK %d", &columns, define.ChangelogOp, opInsert, opUpdateInsert, quoted(stream), w.source.committed),
	}
	key, deletes := w.key(), true
	// The changelog keeps expired rows, so only rows that cannot have expired are compared. Without a column that tells, no row is deleted.
	if def := c.Streams[w.source.stream]; c.RowsExpire(def.GetChangelogOf(), ids.Tick(def.GetCreatedTick())) {
		column, since, err := w.oldestRow(c.Objects[ids.StreamID(c.Newest(def.ChangelogOf))], quoted(relation), tick)
		if err != nil {
			return err
		}
		if deletes = column != ""; deletes {
			queries[1] += fmt.Sprintf(" WHERE %[1]s IS NULL OR %[1]s >= %s", syntax.Quoted(column), syntax.Literal(since))
		}
	}
	err := changelog.EachShare(shareParts, maxDivisor, func(s changelog.Share) (bool, error) {
		fits, err := w.sum(queries, key, s)
		if !fits {
			w.changes, w.byRow = nil, map[string]int{}
			return false, err
		}
		if !deletes {
			w.dropDeletions()
		}
		return true, w.flush(tick)
	})
	if errors.Is(err, changelog.ErrTooManyPasses) {
		return fault.New(fault.TooLarge, "the changelog of %q is too large to repair; raise the node's --memory, or drop the stream", relation)
	} else if err != nil {
		return err
	}
	w.reached(tick, tickComplete)
	return nil
}

// oldestRow returns the column in whose order the rows of a view expire, and its lowest value at a tick as text. column is empty if there is no such
// column in the changelog, or no row.
func (w *changelogWriter) oldestRow(view *sql.Object, quoted string, tick ids.Tick) (column, value string, err error) {
	at, _, ok := view.Plan.ExpiryColumn()
	if !ok || w.columns.Index(view.Columns[at].Name) < 0 {
		return "", "", nil
	}
	query := fmt.Sprintf("SELECT min(%s)::text FROM %s AS OF TICK %d", syntax.Quoted(view.Columns[at].Name), quoted, tick)
	_, err = w.source.runner.SQL.OwnSQL(w.ctx, query, func(d *record.Delta, i int) {
		if v := d.Cols[0].Value(i); !v.Null {
			column, value = view.Columns[at].Name, string(v.Bytes)
		}
	})
	return column, value, err
}

// dropDeletions discards the buffered removals that are not half of an update.
func (w *changelogWriter) dropDeletions() {
	updated := map[string]bool{}
	for _, c := range w.changes {
		updated[c.key] = updated[c.key] || c.weight > 0 && c.key != ""
	}
	w.changes = slices.DeleteFunc(w.changes, func(c rowChange) bool { return c.weight < 0 && !updated[c.key] })
}

// sum buffers one share of the rows of queries, whose last column is a weight. It reports whether they fit in memory.
func (w *changelogWriter) sum(queries []string, key []int, s changelog.Share) (fits bool, err error) {
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	positions, free := make([]int, len(w.columns)), w.source.runner.MaxTransaction
	for i := range positions {
		positions[i] = i
	}
	for _, query := range queries {
		_, err := w.source.runner.SQL.OwnSQL(ctx, query, func(d *record.Delta, i int) {
			if free < 0 {
				cancel()
			} else if c := w.encode(d, i, positions, key, d.Weight(i)*d.Cols[len(positions)].Ints[i]); s.Has(xxhash.Sum64String(cmp.Or(c.key, c.row))) {
				free -= w.add(c)
			}
		})
		if free < 0 {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}
