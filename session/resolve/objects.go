package resolve

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

func Table(c sql.Catalog, name string) (*sql.Object, error) {
	o, ok := c.Lookup(name)
	if !ok || o.Kind != syntax.ObjectTable {
		return nil, fault.SQL(fault.NotFound, "42P01", "unknown table %q", name)
	}
	return o, nil
}

// FindFunction returns the signature of an existing function. c is a catalogcache.Snapshot.
func FindFunction(c sql.Catalog, f *syntax.FunctionName) (string, error) {
	known := c.(*catalogcache.Snapshot)
	if !f.All {
		signature := f.Signature()
		if def, _ := known.Function(signature); def == nil {
			return signature, fault.SQL(fault.NotFound, "42883", "function %s does not exist", f.Written)
		}
		return signature, nil
	}
	switch list := known.MadeFunctions(f.Name); len(list) {
	case 0:
		return "", fault.SQL(fault.NotFound, "42883", "could not find a function named %q", f.Name)
	case 1:
		return known.SignatureOf(list[0].ID), nil
	}
	return "", fault.SQL(fault.Invalid, "42725", "function name %q is not unique; give the types of its arguments", f.Name)
}

func (nr *Resolver) FunctionSignature(ctx context.Context, f *syntax.FunctionName) (string, error) {
	return WithCatalog(ctx, nr.catalog, func(c sql.Catalog) (string, error) { return FindFunction(c, f) })
}

// AllExist checks that all objects of a DROP exist, so that the statement drops all of them or none.
func (nr *Resolver) AllExist(ctx context.Context, st *syntax.Drop) error {
	for _, name := range st.Names {
		_, err := WithCatalog(ctx, nr.catalog, func(c sql.Catalog) (struct{}, error) { return struct{}{}, Exists(c, st.Kind, name) })
		if err != nil && (!st.IfExists || fault.KindOf(err) != fault.NotFound) {
			return err
		}
	}
	return nil
}

func ErrNoSchema(name string) error {
	return fault.SQL(fault.NotFound, "3F000", "schema %q does not exist", name)
}

// Exists returns an error unless an object has the name and kind.
func Exists(c sql.Catalog, kind syntax.ObjectKind, name string) error {
	if kind == syntax.ObjectIndex {
		if table := c.(*catalogcache.Snapshot).Keys[name]; table != "" {
			return fault.SQL(fault.Conflict, "2BP01", "cannot drop index %q because the primary key of table %q requires it", name, table)
		}
		for _, of := range c.(*catalogcache.Snapshot).State.Views { // includes temporary tables, unlike Names
			if slices.ContainsFunc(of.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == name }) {
				return nil
			}
		}
		return fault.SQL(fault.NotFound, "42704", "index %q does not exist", name)
	}
	if kind == syntax.ObjectReceiver || kind == syntax.ObjectSilence {
		return c.(*catalogcache.Snapshot).HasNotified(kind, name)
	}
	if kind == syntax.ObjectSink || kind == syntax.ObjectConnection || kind == syntax.ObjectSecret {
		return c.(*catalogcache.Snapshot).HasConnected(kind, name)
	}
	if kind == syntax.ObjectQueue {
		return c.(*catalogcache.Snapshot).HasQueue(name)
	}
	if kind == syntax.ObjectDashboard {
		_, err := c.(*catalogcache.Snapshot).Dashboard(name)
		return err
	}
	if kind == syntax.ObjectSequence {
		return c.(*catalogcache.Snapshot).HasSequence(name)
	}
	if kind == syntax.ObjectType || kind == syntax.ObjectDomain {
		return c.(*catalogcache.Snapshot).HasType(name)
	}
	o, ok := c.Lookup(name)
	switch {
	case !ok:
		return fault.SQL(fault.NotFound, "42P01", "%s %q does not exist", kind, name)
	case o.Kind != kind && (kind != syntax.ObjectTable || o.Kind != syntax.ObjectStream):
		return fault.SQL(fault.Invalid, "42809", "%q is %s, not %s", name, o.Kind.One(), kind.One())
	}
	return nil
}
