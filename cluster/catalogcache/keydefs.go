package catalogcache

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
)

// Referrer is a foreign key, from the side of the table that it refers to.
type Referrer struct {
	Table uint64 // log of the table that has it
	Ref   *internalv1.ForeignKeyDef
}

// referrersOf returns the foreign keys by the log of the table that they refer to.
func referrersOf(streams []*internalv1.StreamDef) map[ids.StreamID][]Referrer {
	var out map[ids.StreamID][]Referrer
	for _, s := range streams {
		for _, r := range s.References {
			if out == nil {
				out = map[ids.StreamID][]Referrer{}
			}
			out[ids.StreamID(r.Table)] = append(out[ids.StreamID(r.Table)], Referrer{s.Stream.Id, r})
		}
	}
	return out
}

// setKeys gives a table's object its UNIQUE constraints and foreign keys.
func (c *Snapshot) setKeys(o *sql.Object, def *internalv1.StreamDef) {
	o.Uniques, o.References, o.KeyName = nil, nil, def.KeyName
	for _, u := range def.Uniques {
		if columns := PlacesOf(o, def, u.Columns); columns != nil && PlacesOf(o, def, u.Where.GetColumns()) != nil {
			o.Uniques = append(o.Uniques, sql.Unique{ID: u.Id, Name: u.Name, Columns: columns, NullsEqual: u.NullsEqual, Index: u.Index, Bare: u.Bare, Primary: u.Primary, Where: u.Where, Order: u.Order})
		}
	}
	for _, r := range def.References {
		columns, to := PlacesOf(o, def, r.Columns), c.Streams[ids.StreamID(r.Table)]
		if columns == nil || to == nil {
			continue
		}
		o.References = append(o.References, sql.Reference{ID: r.Id, Name: r.Name, Columns: columns, Table: r.Table, To: to.Stream.Name, Schema: c.schema(to.Stream.Name), Keys: r.Keys,
			OnDelete: r.OnDelete, OnUpdate: r.OnUpdate, Deferrable: r.Deferrable, Deferred: r.Deferred, Unchecked: r.Unchecked})
	}
}

// PlacesOf returns where columns are in the rows of a table. While ALTER builds rows with a column renamed, those that are there have its old name.
func PlacesOf(o *sql.Object, def *internalv1.StreamDef, names []string) []int {
	out := make([]int, len(names))
	for i, name := range names {
		if out[i] = o.Columns.Index(name); out[i] >= 0 {
			continue
		}
		newest := SchemaOf(def.Stream.Columns)
		if out[i] = newest.Index(name); out[i] < 0 || len(newest) != len(o.Columns) {
			return nil
		}
	}
	return out
}

// KeyDefs returns the constraints as the catalog takes them.
func KeyDefs(d *define.DeclaredKeys, columns []*millracev1.Column) (uniques []*internalv1.UniqueDef, references []*internalv1.ForeignKeyDef) {
	names := func(at []int) []string {
		out := make([]string, len(at))
		for i, c := range at {
			out[i] = columns[c].Name
		}
		return out
	}
	for _, u := range d.Uniques {
		uniques = append(uniques, &internalv1.UniqueDef{Name: u.Name, Columns: names(u.Columns), NullsEqual: u.NullsEqual, Bare: u.Bare, Primary: u.Primary, Where: u.Where, Order: u.Order})
	}
	for _, r := range d.References {
		references = append(references, &internalv1.ForeignKeyDef{Name: r.Name, Columns: names(r.Columns), Table: r.Table, Keys: slices.Clone(r.Keys),
			OnDelete: r.OnDelete, OnUpdate: r.OnUpdate, Deferrable: r.Deferrable, Deferred: r.Deferred, Unchecked: r.Unchecked})
	}
	return uniques, references
}

// CurrentTable returns a table as it is now, by its log.
func (c *Snapshot) CurrentTable(log uint64) (*sql.Object, error) {
	if def := c.Streams[ids.StreamID(log)]; def != nil {
		if o := c.ByName[def.Stream.Name]; o != nil && o.Stream != nil && o.Stream.Id == log {
			return o, nil
		}
	}
	return nil, fault.New(fault.Conflict, "a table involved in a foreign key was dropped concurrently; retry")
}
