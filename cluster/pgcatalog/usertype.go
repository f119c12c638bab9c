package pgcatalog

import (
	"slices"

	"github.com/millrace/millrace/record"
)

// Types is what a Source may be besides: it has enums and domains.
type Types interface {
	Types() []UserType
}

// UserType is an enum or a domain.
type UserType struct {
	ID      uint64  // from the same numbers as relations
	Schema  *Schema // nil: public
	Name    string
	Enum    bool
	Labels  []string     // of an enum
	Base    record.Field // of a domain, and what follows
	NotNull bool
	Default string
	Checks  []Check
	Comment string
}

// userTypes returns all of them.
func (x *execution) userTypes() []UserType {
	if x.made == nil {
		x.made = []UserType{}
		if s, ok := x.src.(Types); ok {
			x.made = append(x.made, s.Types()...)
		}
	}
	return x.made
}

// arrayOfUserType is the number of the type of arrays of a type that somebody has made.
func arrayOfUserType(id uint64) int64 { return rowArrayOIDs + int64(id%oidRange) }

// UserElement returns the element type of an array of a user-defined type, or 0 for any other type.
func UserElement(array uint32) uint32 {
	if array < rowArrayOIDs || array >= rowArrayOIDs+oidRange {
		return 0
	}
	return uint32(OID(uint64(array - rowArrayOIDs)))
}

// relation is the type as something that is in a schema and has an owner.
func (t *UserType) relation() *Relation { return &Relation{ID: t.ID, Name: t.Name, Schema: t.Schema} }

// userTypeOf returns the type with a number, or whose arrays have that; nil: there is none.
func (x *execution) userTypeOf(oid int64) (t *UserType, array bool) {
	for i := range x.userTypes() {
		switch t := &x.made[i]; oid {
		case OID(t.ID):
			return t, false
		case arrayOfUserType(t.ID):
			return t, true
		}
	}
	return nil, false
}

// typeText is format_type: a type as SQL spells it, with its schema where that isn't looked into.
func (x *execution) typeText(oid, mod int64) string {
	t, array := x.userTypeOf(oid)
	if t == nil {
		return formatType(oid, mod)
	}
	name := quoteIdent(t.Name)
	if schema := t.relation().schema(); !slices.Contains(x.src.SearchPath(), schema) {
		name = quoteIdent(schema) + "." + name
	}
	if array {
		name += "[]"
	}
	return name
}

// fillOwnTypes has the types of relations' rows, and those that somebody has made.
func fillOwnTypes(x *execution, add func(row)) {
	fillRowTypes(x, add)
	fillUserTypes(x, add)
}

func fillUserTypes(x *execution, add func(row)) {
	for _, t := range x.userTypes() {
		r := enumFunctions.set(row{
			"oid": OID(t.ID), "typname": t.Name, "typnamespace": t.relation().namespace(), "typowner": x.rights.ownerOf(t.relation()), "typlen": int64(4), "typtype": "e",
			"typcategory": "E", "typisdefined": true, "typdelim": ",", "typarray": arrayOfUserType(t.ID), "typalign": "i", "typstorage": "p", "typtypmod": int64(-1),
		})
		if !t.Enum {
			base, mod := TypeOf(t.Base)
			if t.Base.Type.IsArray() {
				arrayFunctions.set(r)
			} else if t.Base.Declared.Enum == nil {
				functionsOfTypes[base].set(r)
			}
			r["typinput"], r["typreceive"] = domainFunctions.oids[0], domainFunctions.oids[2]
			r["typtype"], r["typcategory"], r["typbasetype"], r["typtypmod"], r["typnotnull"], r["typlen"] = "d", categoryOf(base), int64(base), int64(mod), t.NotNull, int64(-1)
			if categoryOf(base) == "S" {
				r["typcollation"] = int64(defaultCollation)
			}
			if t.Default != "" {
				r["typdefault"] = t.Default
			}
		}
		add(r)
		add(arrayFunctions.set(row{
			"oid": arrayOfUserType(t.ID), "typname": arrayTypeName(t.Name), "typnamespace": t.relation().namespace(), "typowner": x.rights.ownerOf(t.relation()), "typlen": int64(-1),
			"typtype": "b", "typcategory": "A", "typisdefined": true, "typdelim": ",", "typelem": OID(t.ID), "typalign": "i", "typstorage": "x", "typtypmod": int64(-1),
		}))
	}
}

func fillEnums(x *execution, add func(row)) {
	for _, t := range x.userTypes() {
		for i, label := range t.Labels {
			add(row{"oid": checkOIDs + int64(t.ID%(oidRange/1024))*1024 + int64(i), "enumtypid": OID(t.ID), "enumsortorder": float64(i + 1), "enumlabel": label})
		}
	}
}

// fillDomainChecks adds the constraints of domains to pg_constraint.
func fillDomainChecks(x *execution, add func(row)) {
	for _, t := range x.userTypes() {
		for i, check := range t.Checks {
			add(row{
				"oid": checkOID(t.relation(), i), "conname": check.Name, "connamespace": t.relation().namespace(), "contype": "c", "convalidated": true,
				"contypid": OID(t.ID), "conislocal": true, "confupdtype": " ", "confdeltype": " ", "confmatchtype": " ", "conbin": check.Condition,
			})
		}
	}
}

func fillDomains(x *execution, add func(row)) {
	for _, t := range x.userTypes() {
		if t.Enum {
			continue
		}
		oid, mod := TypeOf(t.Base)
		r := row{
			"domain_catalog": x.database, "domain_schema": t.relation().schema(), "domain_name": t.Name, "data_type": formatType(int64(oid), -1), "udt_catalog": x.database,
			"udt_schema": "pg_catalog", "udt_name": udtName(oid), "dtd_identifier": "1",
		}
		if t.Default != "" {
			r["domain_default"] = t.Default
		}
		sizesOf(r, oid, int64(mod))
		add(r)
	}
}

// columnType sets what information_schema.columns tells of a column whose type somebody has made.
func (x *execution) columnType(r *Relation, i int, out row) {
	var t *UserType
	array := false
	switch {
	case r.Domains != nil && r.Domains[i] != 0:
		if t, _ = x.userTypeOf(OID(r.Domains[i])); t != nil {
			out["domain_catalog"], out["domain_schema"], out["domain_name"] = x.database, t.relation().schema(), t.Name
		}
		return
	case r.Columns[i].Declared.Enum != nil:
		oid, _ := TypeOf(r.Columns[i])
		t, array = x.userTypeOf(int64(oid))
	}
	if t == nil {
		return
	}
	out["udt_schema"], out["udt_name"], out["data_type"] = t.relation().schema(), t.Name, "USER-DEFINED"
	if array {
		out["udt_name"], out["data_type"] = arrayTypeName(t.Name), "ARRAY"
	}
}
