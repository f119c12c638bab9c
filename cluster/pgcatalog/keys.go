package pgcatalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/syntax"
)

// Unique is a UNIQUE constraint.
type Unique struct {
	ID         uint64 // from the same numbers as relations
	Name       string
	Columns    []int
	NullsEqual bool
	Index      uint64 // its own
	Primary    bool   // it is the table's primary key
	Unchecked  bool   // a job has yet to validate the existing rows
}

// kind is the constraint's as pg_constraint has it, and as statements do.
func (u *Unique) kind() (letter, words string) {
	if u.Primary {
		return "p", "PRIMARY KEY"
	}
	return "u", "UNIQUE"
}

// Reference is a foreign key.
type Reference struct {
	ID                              uint64 // from the same numbers as relations
	Name                            string
	Columns                         []int
	To                              uint64 // the relation that it refers to
	Keys                            []int  // that one's columns
	OnDelete, OnUpdate              string // cascade, set null, set default, restrict; empty: no action
	Deferrable, Deferred, Unchecked bool
}

// keyActions are the actions of foreign keys as pg_constraint has them.
var keyActions = map[string]string{"": "a", syntax.ActionRestrict: "r", syntax.ActionCascade: "c", syntax.ActionSetNull: "n", syntax.ActionToDefault: "d"}

// isReferred tells whether a foreign key refers to a relation.
func (x *execution) isReferred(r *Relation) bool {
	return slices.ContainsFunc(x.relations(), func(o Relation) bool {
		return slices.ContainsFunc(o.References, func(f Reference) bool { return f.To == r.ID })
	})
}

// referred returns the relation that a foreign key refers to, and the number and name of the index that its columns are unique by.
func (x *execution) referred(f *Reference) (to *Relation, index int64, name string) {
	to = x.relation(OID(f.To))
	if to == nil {
		return nil, 0, ""
	}
	same := func(columns []int) bool {
		return len(columns) == len(f.Keys) && !slices.ContainsFunc(columns, func(c int) bool { return !slices.Contains(f.Keys, c) })
	}
	for _, ix := range to.indexes() {
		if (ix.primary || ix.unique) && same(ix.columns) {
			return to, ix.oid, ix.name
		}
	}
	return to, 0, ""
}

func fillKeyConstraints(x *execution, r *Relation, add func(row)) {
	for _, u := range r.Uniques {
		kind, _ := u.kind()
		add(row{
			"oid": constraintOID + int64(u.ID%oidRange), "conname": u.Name, "connamespace": r.namespace(), "contype": kind, "convalidated": !u.Unchecked, "conrelid": r.OID(),
			"conindid": OID(u.Index), "conislocal": true, "connoinherit": true, "conkey": numbers(u.Columns), "confupdtype": " ", "confdeltype": " ", "confmatchtype": " ",
		})
	}
	for _, f := range r.References {
		to, index, _ := x.referred(&f)
		if to == nil {
			continue
		}
		add(row{
			"oid": constraintOID + int64(f.ID%oidRange), "conname": f.Name, "connamespace": r.namespace(), "contype": "f", "condeferrable": f.Deferrable,
			"condeferred": f.Deferred, "convalidated": !f.Unchecked, "conrelid": r.OID(), "conindid": index, "confrelid": to.OID(), "conislocal": true,
			"connoinherit": true, "conkey": numbers(f.Columns), "confkey": numbers(f.Keys), "confupdtype": keyActions[f.OnUpdate],
			"confdeltype": keyActions[f.OnDelete], "confmatchtype": "s",
		})
	}
}

// keyConstraintDefinition writes the UNIQUE constraint or foreign key with a number out.
func (x *execution) keyConstraintDefinition(r *Relation, oid Value) Value {
	for _, u := range r.Uniques {
		if oid == constraintOID+int64(u.ID%oidRange) {
			nulls := ""
			if u.NullsEqual {
				nulls = "NULLS NOT DISTINCT "
			}
			_, kind := u.kind()
			return kind + " " + nulls + "(" + strings.Join(r.names(u.Columns), ", ") + ")"
		}
	}
	for _, f := range r.References {
		if oid != constraintOID+int64(f.ID%oidRange) {
			continue
		}
		to, _, _ := x.referred(&f)
		name, _ := x.relationText(to.OID())
		text := "FOREIGN KEY (" + strings.Join(r.names(f.Columns), ", ") + ") REFERENCES " + name + "(" + strings.Join(to.names(f.Keys), ", ") + ")"
		if f.OnUpdate != "" {
			text += " ON UPDATE " + strings.ToUpper(f.OnUpdate)
		}
		if f.OnDelete != "" {
			text += " ON DELETE " + strings.ToUpper(f.OnDelete)
		}
		if f.Deferrable {
			text += " DEFERRABLE"
		}
		if f.Deferred {
			text += " INITIALLY DEFERRED"
		}
		if f.Unchecked {
			text += " NOT VALID"
		}
		return text
	}
	return nil
}

// keyConstraint is a constraint of the standard's tables that is about keys.
type keyConstraint struct {
	of      *Relation
	name    string
	kind    string
	columns []int
	refers  *Reference // of a foreign key
}

// eachKey calls visit for primary keys, UNIQUE constraints and foreign keys.
func eachKey(x *execution, visit func(keyConstraint)) {
	all := x.relations()
	for i := range all {
		r := &all[i]
		if r.hasKey() {
			visit(keyConstraint{r, r.keyName(), "PRIMARY KEY", r.Key, nil})
		}
		for _, u := range r.Uniques {
			_, kind := u.kind()
			visit(keyConstraint{r, u.Name, kind, u.Columns, nil})
		}
		for j := range r.References {
			visit(keyConstraint{r, r.References[j].Name, "FOREIGN KEY", r.References[j].Columns, &r.References[j]})
		}
	}
}

func fillTableConstraints(x *execution, add func(row)) {
	constraint := func(r *Relation, name, kind string, f *Reference) {
		f = cmp.Or(f, &Reference{})
		add(row{
			"constraint_catalog": x.database, "constraint_schema": r.schema(), "constraint_name": name, "table_catalog": x.database,
			"table_schema": r.schema(), "table_name": r.Name, "constraint_type": kind, "is_deferrable": yesNo(f.Deferrable), "initially_deferred": yesNo(f.Deferred),
			"enforced": "YES",
		})
	}
	eachKey(x, func(k keyConstraint) { constraint(k.of, k.name, k.kind, k.refers) })
	eachCheck(x, func(r *Relation, name, _ string, _ []int) { constraint(r, name, "CHECK", nil) })
}

func fillKeyColumns(x *execution, add func(row)) {
	eachKey(x, func(k keyConstraint) {
		for i, c := range k.columns {
			out := row{
				"constraint_catalog": x.database, "constraint_schema": k.of.schema(), "constraint_name": k.name, "table_catalog": x.database,
				"table_schema": k.of.schema(), "table_name": k.of.Name, "column_name": k.of.Columns[c].Name, "ordinal_position": int64(i + 1),
			}
			if k.refers != nil {
				if to, index, _ := x.referred(k.refers); to != nil && x.indexed(index) != nil {
					out["position_in_unique_constraint"] = int64(slices.Index(x.indexed(index).columns, k.refers.Keys[i]) + 1)
				}
			}
			add(out)
		}
	})
}

func fillConstraintColumns(x *execution, add func(row)) {
	use := func(r *Relation, schema, name string, column int) {
		add(row{
			"table_catalog": x.database, "table_schema": r.schema(), "table_name": r.Name, "column_name": r.Columns[column].Name,
			"constraint_catalog": x.database, "constraint_schema": schema, "constraint_name": name,
		})
	}
	eachKey(x, func(k keyConstraint) {
		r, columns := k.of, k.columns
		if k.refers != nil { // it counts as a use of what it refers to
			if r, _, _ = x.referred(k.refers); r == nil {
				return
			}
			columns = k.refers.Keys
		}
		for _, c := range slices.Sorted(slices.Values(columns)) {
			use(r, k.of.schema(), k.name, c)
		}
	})
	eachCheck(x, func(r *Relation, name, _ string, columns []int) {
		for _, c := range columns {
			use(r, r.schema(), name, c)
		}
	})
}

func fillReferentialConstraints(x *execution, add func(row)) {
	rule := func(action string) string { return strings.ToUpper(cmp.Or(action, "no action")) }
	eachKey(x, func(k keyConstraint) {
		if k.refers == nil {
			return
		}
		to, _, name := x.referred(k.refers)
		if to == nil {
			return
		}
		add(row{
			"constraint_catalog": x.database, "constraint_schema": k.of.schema(), "constraint_name": k.name, "unique_constraint_catalog": x.database,
			"unique_constraint_schema": to.schema(), "unique_constraint_name": name, "match_option": "NONE", "update_rule": rule(k.refers.OnUpdate),
			"delete_rule": rule(k.refers.OnDelete),
		})
	})
}
