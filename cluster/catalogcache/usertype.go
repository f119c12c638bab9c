package catalogcache

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// userTypeOf is a type as statements are checked with it.
func userTypeOf(t *internalv1.TypeDef) *syntax.UserType {
	out := &syntax.UserType{ID: t.Id, Name: t.Name, Base: record.Field{Name: "value", Type: record.Text}, Default: t.Default, NotNull: t.NotNull, Checks: t.Checks}
	if e := catalog.EnumOf(t); e != nil {
		out.Base.Declared = e.Declared()
		return out
	}
	out.Base.Type, _ = record.ParseType(t.Base)
	out.Base.Declared, _ = record.ParseDeclared(t.Declared)
	return out
}

// HasType returns an error unless there is a type of a name.
func (c *Snapshot) HasType(name string) error {
	if c.Types[name] != nil {
		return nil
	}
	return fault.SQL(fault.NotFound, "42704", "type %q does not exist", name)
}

// TypeByOID describes the values of an enum, a domain or an array of them.
func (c *Snapshot) TypeByOID(oid uint32) (record.Field, bool) {
	for name, t := range c.Types {
		switch uint32(pgcatalog.OID(c.typeIDs[name])) {
		case oid:
			return t.Base, true
		case pgcatalog.UserElement(oid):
			return record.Field{Type: record.ArrayOf(t.Base.Type.Elem()), Declared: t.Base.Declared}, true
		}
	}
	return record.Field{}, false
}

// domainsOf returns the ids of the domains that columns are of, by column; nil: none is.
func (c *Snapshot) domainsOf(columns []string) (out []uint64) {
	for i, name := range columns {
		if t := c.Types[name]; name != "" && t != nil && t.IsDomain() {
			if out == nil {
				out = make([]uint64, len(columns))
			}
			out[i] = c.typeIDs[name]
		}
	}
	return out
}
