package console

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console/graph"
	"github.com/millrace/millrace/sql/syntax"
)

// Cataloger lists the objects of the catalog.
type Cataloger interface {
	// Objects returns the objects that the caller's role may see.
	Objects(context.Context) (*Objects, error)
}

// Objects is the part of the catalog that one role may see.
type Objects struct {
	Relations []Relation // sorted by name
	Functions []string   // the signatures of the user-defined functions
}

// Relation is a stream, table, view, alert or sink.
type Relation struct {
	Name    string // with the schema, unless that is public
	Schema  string // empty for public
	Kind    syntax.ObjectKind
	Columns record.Schema // none for a sink
	Inputs  []string      // the visible relations that it reads directly
}

// bare returns the relation's name without its schema.
func (r *Relation) bare() string {
	if r.Schema == "" {
		return r.Name
	}
	return r.Name[len(r.Schema)+1:]
}

// sql returns the relation's name as it is written in a statement.
func (r *Relation) sql() string {
	if r.Schema == "" {
		return syntax.NameText(r.Name)
	}
	return syntax.NameText(r.Schema) + "." + syntax.NameText(r.bare())
}

// query returns a query of the relation's first rows. It also names the schema public, because the worksheet follows the role's search_path.
func (r *Relation) query() string {
	return "SELECT * FROM " + syntax.NameText(cmp.Or(r.Schema, syntax.PublicSchema)) + "." + syntax.NameText(r.bare()) + " LIMIT 100"
}

// path returns the address of the console's page for the relation.
func (r *Relation) path() string {
	switch r.Kind {
	case syntax.ObjectStream, syntax.ObjectTable:
		return "/streams/" + graph.PathOf(r.Name)
	case syntax.ObjectSink:
		return "/connectors"
	}
	return "/views/" + graph.PathOf(r.Name)
}
