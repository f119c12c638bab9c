package erasure

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// Cascade receives the rows that a foreign key deletes. See txn.Writer.OnCascade.
type Cascade = func(table *sql.Object, read ids.Tick, rows *record.Delta) error

// cascade collects the keys that the foreign keys of one DELETE remove. Each table gets an erasure of its own.
type cascade struct {
	origin *finder
	read   ids.Tick
	tables []*finder
}

// note is a Cascade.
func (c *cascade) note(table *sql.Object, read ids.Tick, rows *record.Delta) error {
	if read != c.read { // the earlier attempt has deleted nothing
		c.read, c.tables = read, nil
	}
	at := slices.IndexFunc(c.tables, func(f *finder) bool { return f.st.Relation.ID == table.ID })
	if at < 0 {
		f := c.origin.newFinder(Statement{Relation: table})
		if table.ID == c.origin.st.Relation.ID { // its keys join those of the statement, so they need the same salt
			f.erasure.Id = c.origin.erasure.Id
		}
		at, c.tables = len(c.tables), append(c.tables, f)
	}
	f, keys := c.tables[at], &record.Delta{N: rows.N}
	for _, name := range table.Stream.PrimaryKey {
		keys.Cols = append(keys.Cols, rows.Cols[table.Columns.Index(name)])
	}
	if f.noteDeleted(keys); len(f.deleted) > maxKeys {
		return errTooMany
	}
	return nil
}

// findDeleted finds all versions of the rows that a cascade has deleted from the finder's table.
func (f *finder) findDeleted(ctx context.Context) error {
	table := f.st.Relation.Stream
	all := []*history{newHistory(&internalv1.StreamDef{Stream: table}, table.PrimaryKey, f.erasure.Id)}
	for _, def := range f.changelogs() {
		h, place := newHistory(def, table.PrimaryKey, f.erasure.Id), erased(placeChangelog, def.Stream.Name, "the changes of the rows are erased")
		if h.byValues {
			place = remains(placeChangelog, def.Stream.Name, "it lacks the table's key, so it may keep the rows; erase from it directly")
		}
		all, f.erasure.Places = append(all, h), append(f.erasure.Places, place)
	}
	return f.collectAll(ctx, all)
}
