package sinks

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// duplicatesAtOnce is the number of duplicate keys that one search returns.
const duplicatesAtOnce = 100

// duplicateSearch returns Work.Duplicates for a sink of a table or view, or nil if the sink has no key. The search finds nothing if the key is known
// to be unique, or in an append-only view, whose later rows replace earlier ones as a stream's do. Replacing the view can change both.
func (r *Runner) duplicateSearch(feed *viewFeed, w *Work) func(context.Context) ([][]record.Value, error) {
	var names []string
	for _, column := range w.Sink.Key {
		names = append(names, syntax.Quoted(w.Sink.Columns[column].Name))
	}
	if len(names) == 0 {
		return nil
	}
	return func(ctx context.Context) (keys [][]record.Value, err error) {
		reads := feed.current().WithoutComputed()
		if uniqueIn(reads, feed.key) || appendOnly(reads) {
			return nil, nil
		}
		c := r.Applied.Snapshot()
		schema, name := c.Split(c.NameOf(reads.ID))
		query := fmt.Sprintf("SELECT %[1]s FROM %[2]s.%[3]s GROUP BY %[1]s HAVING count(*) > 1 LIMIT %[4]d", strings.Join(names, ", "), syntax.Quoted(schema), syntax.Quoted(name), duplicatesAtOnce)
		_, err = r.SQL.OwnSQL(ctx, query, func(d *record.Delta, i int) {
			key := make([]record.Value, len(d.Cols))
			for j := range key {
				key[j] = d.Cols[j].Value(i)
				key[j].Bytes = bytes.Clone(key[j].Bytes)
			}
			keys = append(keys, key)
		})
		return keys, err
	}
}
