package catalogcache

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/sql/syntax"
)

// ShortName returns the name of something within its schema.
func (c *Snapshot) ShortName(stored string) string {
	_, name := c.Split(stored)
	return name
}

// HasSchema tells whether there is a schema, those of PostgreSQL's catalog included.
func (c *Snapshot) HasSchema(name string) bool {
	return c.Schemas[name] != nil || name == syntax.PublicSchema || name == "pg_catalog" || name == "information_schema"
}

// Split returns the schema that something is in, and its name there.
func (c *Snapshot) Split(stored string) (schema, name string) {
	return syntax.SplitName(stored, func(s string) bool { return c.Schemas[s] != nil || strings.HasPrefix(s, TemporaryPrefix) })
}

// schema is split's for an Object: empty for public.
func (c *Snapshot) schema(stored string) string {
	if schema, _ := c.Split(stored); schema != syntax.PublicSchema {
		return schema
	}
	return ""
}

// Taken tells whether something has a name that relations share.
func (c *Snapshot) Taken(name string) bool {
	return c.ByName[name] != nil || c.indexes[name] || c.Keys[name] != "" || c.Sequences[name] != nil || c.Types[name] != nil || c.Sink(name) != nil || c.Queue(name) != nil
}

// TemporaryPrefix is what the schemas of temporary tables begin with.
const TemporaryPrefix = syntax.TemporarySchema + "_"

// Public returns the names of all that people have made in the schema public.
func (c *Snapshot) Public() (names []string) {
	add := func(name string) {
		if c.schema(name) == "" {
			names = append(names, name)
		}
	}
	for name, o := range c.ByName {
		if c.Internal(o) || c.IsTemporary(o) || c.Views[ids.StreamID(o.ID)].GetAlert().GetBuiltIn() {
			continue
		}
		add(name)
	}
	for _, s := range c.State.Sinks {
		add(s.Name)
	}
	for _, name := range c.QueueNames() {
		add(name)
	}
	for name, s := range c.Sequences {
		if s.OwnedBy == 0 {
			add(name)
		}
	}
	for name := range c.Types {
		add(name)
	}
	for _, name := range c.signatures() {
		add(name)
	}
	slices.Sort(names)
	return names
}
