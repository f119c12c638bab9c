package resolve

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// standardPath is the default search_path.
var standardPath = []string{"$user", syntax.PublicSchema}

// SearchPath returns the schemas of search_path that exist and that the current role may use, in order.
func (nr *Resolver) SearchPath(c *catalogcache.Snapshot) []string {
	path := nr.Path
	if path == nil {
		path = standardPath
	}
	out := make([]string, 0, len(path))
	for _, name := range path {
		if name == "$user" {
			name = nr.auth.CurrentUser()
		}
		if name == syntax.TemporarySchema || !c.HasSchema(name) || slices.Contains(out, name) {
			continue
		}
		if c.Schemas[name] != nil && c.Policy.Check(nr.auth.Current(), access.Usage, access.Object{Class: access.Schema, Name: name}) != nil {
			continue
		}
		out = append(out, name)
	}
	return out
}

// ForFunction returns the names of the body of a function with SET search_path. They never denote temporary objects.
func (nr *Resolver) ForFunction(path []string) syntax.Names {
	own, role := *nr, *nr.auth
	own.Path, own.auth, role.TempSchema = path, &role, ""
	return &own
}

// HasSchema implements syntax.Names.
func (nr *Resolver) HasSchema(name string) bool {
	c := nr.catalog.Snapshot()
	return c.HasSchema(name) || name == nr.auth.TempSchema && name != "" || strings.HasPrefix(name, catalogcache.TemporaryPrefix) && nr.superuser()
}

// superuser reports whether the session may name the temporary objects of other sessions, in order to drop them.
func (nr *Resolver) superuser() bool { return nr.catalog.Policy().IsSuperuser(nr.auth.Current()) }

// Existing implements syntax.Names.
func (nr *Resolver) Existing(name string) string {
	c := nr.catalog.Snapshot()
	if t := nr.auth.TempSchema; t != "" && c.Taken(syntax.StoredName(t, name)) {
		return syntax.StoredName(t, name)
	}
	if strings.HasPrefix(name, catalogcache.TemporaryPrefix) && !nr.auth.IsTemporary(name) { // an object of another session
		if nr.superuser() {
			return name
		}
		return syntax.StoredName("pg_catalog", name)
	}
	if nr.Path == nil && len(c.Schemas) == 0 { // the default path then has only public
		return name
	}
	path := nr.SearchPath(c)
	if len(path) == 1 && path[0] == syntax.PublicSchema || pgcatalog.Has(name) {
		return name
	}
	for _, schema := range path {
		if stored := syntax.StoredName(schema, name); c.Taken(stored) {
			return stored
		}
	}
	if !c.Taken(name) {
		return name // errors then show the name as it was written
	}
	return syntax.StoredName("pg_catalog", name) // a name that cannot be found, because public is not on the path
}

// Creating implements syntax.Names.
func (nr *Resolver) Creating() string {
	for _, schema := range nr.SearchPath(nr.catalog.Snapshot()) {
		if schema != "pg_catalog" && schema != "information_schema" {
			return schema
		}
	}
	return ""
}

// Temporary implements syntax.Names.
func (nr *Resolver) Temporary() string { return nr.auth.TempSchema }

// Rebind resolves a statement's names again, with the current search_path and catalog.
func (nr *Resolver) Rebind(ctx context.Context, st syntax.Statement) (syntax.Statement, error) {
	now, err := parser.Current(st, nr)
	if fault.KindOf(err) == fault.NotFound { // this node may not know the schema yet
		if err := nr.catalog.Sync(ctx); err != nil {
			return st, err
		}
		now, err = parser.Current(st, nr)
	}
	if err != nil || now == st {
		return st, err
	}
	return compile.WithValues(now, syntax.ValuesOf(st)), nil
}

// Function implements syntax.Names: the first schema of search_path with a function of the name decides.
func (nr *Resolver) Function(name string) string {
	c := nr.catalog.Snapshot()
	if !c.HasFunctions() {
		return name
	}
	for _, schema := range nr.SearchPath(c) {
		if stored := syntax.StoredName(schema, name); len(c.MadeFunctions(stored)) > 0 {
			return stored
		}
	}
	if len(c.MadeFunctions(name)) > 0 { // public is not on the path, so return a name that cannot be found
		return syntax.StoredName("pg_catalog", name)
	}
	return name
}

// Functions implements syntax.Names.
func (nr *Resolver) Functions() *syntax.Functions { return nr.catalog.Snapshot().Functions() }
