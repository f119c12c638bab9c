package authz

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql/syntax"
)

// KindOf returns the kind of a relation or sink.
func KindOf(c *catalogcache.Snapshot, name string) (syntax.ObjectKind, bool) {
	if o := c.ByName[name]; o != nil {
		return o.Kind, true
	}
	if def, _ := c.Function(name); def != nil {
		return syntax.ObjectFunction, true
	}
	if c.Queue(name) != nil {
		return syntax.ObjectQueue, true
	}
	if c.Types[name] != nil {
		return syntax.ObjectType, true
	}
	if c.Sequences[name] != nil {
		return syntax.ObjectSequence, true
	}
	return syntax.ObjectSink, c.Sink(name) != nil
}

// errUnknownObject means that this node's catalog has no object with the name.
type errUnknownObject struct{}

func (errUnknownObject) Error() string { return "unknown object" }

// checkEach applies a check to all names. It reports an unknown name last, because Authorize then lets the statement run.
func checkEach(names []string, check func(name string) error) (unknown error) {
	for _, name := range names {
		if err := check(name); err == (errUnknownObject{}) {
			unknown = err
		} else if err != nil {
			return err
		}
	}
	return unknown
}

// relation finds a relation or sink by its name.
func (pr *Principal) relation(name string) (access.Object, error) {
	kind, there := KindOf(pr.catalog.Snapshot(), name)
	if !there {
		return access.Object{}, errUnknownObject{}
	}
	return access.Object{Class: access.Relation, Name: name, Kind: string(kind)}, nil
}

// Owns requires ownership of a relation.
func (pr *Principal) Owns(name string) error {
	on, err := pr.relation(name)
	if err != nil {
		return err
	}
	return pr.catalog.Policy().Owns(pr.Current(), on)
}

// MayRead requires SELECT on a relation.
func (pr *Principal) MayRead(name string) error {
	on, err := pr.relation(name)
	if err != nil {
		return err
	}
	return pr.Check(access.Select, on)
}

// Check requires privileges on an object. Members of pg_monitor may read internal tables and the built-in alert.
func (pr *Principal) Check(want access.Privilege, on access.Object) error {
	p, who := pr.catalog.Policy(), pr.Current()
	err := p.Check(who, want, on)
	if c := pr.catalog.Snapshot(); err != nil && want == access.Select && on.Class == access.Relation && c.ForMonitors(on.Name) && p.Monitor(who, on.Name) == nil {
		return nil
	}
	return err
}

// mayCreate rejects a role that lacks CREATE on the schema of a permanent object, or may not replace the object of that name.
func (pr *Principal) mayCreate(name string, replace bool) error {
	schema, _ := pr.catalog.Snapshot().Split(name)
	if strings.HasPrefix(schema, catalogcache.TemporaryPrefix) {
		return catalogcache.ErrNotTemporary
	}
	if err := pr.catalog.Policy().Check(pr.Current(), access.Create, SchemaObject(schema)); err != nil || !replace {
		return err
	}
	return pr.Owns(name)
}

// mayCreateTemporary is mayCreate for a table or plain view, which every role may create in its session's temporary schema.
func (pr *Principal) mayCreateTemporary(name string, replace bool) error {
	if pr.IsTemporary(name) {
		return nil
	}
	return pr.mayCreate(name, replace)
}

func SchemaObject(name string) access.Object { return access.Object{Class: access.Schema, Name: name} }

// RoleName returns the name of a role. ID 0 is PUBLIC.
func RoleName(p *access.Policy, id uint64) string {
	if id == 0 {
		return access.PublicRole
	}
	return cmp.Or(p.RoleByID(id).GetName(), access.Builtin[id])
}
