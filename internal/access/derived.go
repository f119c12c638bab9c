package access

import (
	"cmp"

	"github.com/millrace/millrace/internal/fault"
)

// Derived is a relation that gives access to other relations with the privileges of its owner: a view, an alert, or a stream over a topic.
type Derived struct {
	Sources []Source
	Writes  bool // writes reach the source too, as with a stream over a topic
	Inlined bool // it is a plain view, so the planner can enforce the restrictions of its owner
	// Exposes is set if it passes on the rows of its only source as they are. The source's row-level security and read audit then extend to it.
	Exposes bool
}

// Source is a relation that a derived relation reads.
type Source struct {
	Object
	Internal bool   // one of the cluster's own tables, which members of pg_monitor may read
	Through  string // the plain view or SECURITY DEFINER function whose owner reads it; empty: the owner of the derived relation
}

// gap is a privilege that the owner of a derived relation lacks on a source.
type gap struct {
	via   string // the derived relation
	owner uint64
	lacks Privilege
	on    Object
	rows  bool // the owner has the privilege, but not for all rows
}

// Deriving tells the policy which relations are derived, by name. It must be called before the policy is shared, and returns p.
func (p *Policy) Deriving(all map[string]Derived) *Policy {
	p.gaps, p.filteredGaps, p.exposes = make(map[string][]gap, len(all)), make(map[string][]gap, len(all)), map[string]string{}
	for name, d := range all {
		if d.Exposes && len(d.Sources) == 1 {
			p.exposes[name] = d.Sources[0].Name
		}
	}
	for name := range all {
		p.findGaps(all, name, false)
		p.filteredGaps[name] = p.findGaps(all, name, true)
	}
	return p
}

// findGaps returns the privileges that cannot be used through a relation, each with one reason. With filtered, a restriction is no gap
// for a plain view.
func (p *Policy) findGaps(all map[string]Derived, name string, filtered bool) []gap {
	d, derived := all[name]
	known := p.gaps
	if filtered = filtered && d.Inlined; filtered {
		known = p.filteredGaps
	}
	if found, done := known[name]; done || !derived {
		return found
	}
	known[name] = nil // ends the recursion even if the catalog had a cycle
	owner := p.Owner(Object{Class: Relation, Name: name})
	if owner == 0 || p.byID[owner].GetSuperuser() {
		return nil
	}
	open := Select
	if d.Writes {
		open |= Insert | Truncate
	}
	var found []gap
	for _, source := range d.Sources {
		via := cmp.Or(source.Through, name)
		owner := p.Owner(Object{Class: Relation, Name: via})
		if owner == 0 || p.byID[owner].GetSuperuser() {
			continue
		}
		has, _ := p.Privileges(owner, source.Object)
		if source.Internal && p.holds[owner][monitor] || has&Execute != 0 {
			has |= Select
		}
		checkRows := p.CheckAllRows
		if filtered {
			has, checkRows = has|p.OnAnyColumn(owner, source.Object), p.CheckFilterable
		}
		candidates := []gap{{via, owner, open &^ has, source.Object, false}}
		if checkRows(p.Acting(owner), open, source.Object) != nil {
			candidates = append(candidates, gap{via, owner, open, source.Object, true})
		}
		if schema, ok := p.schemaOf(source.Object); ok && d.Writes { // a view, as in PostgreSQL, needs no USAGE once it is defined
			if usage, _ := p.Privileges(owner, schema); usage&Usage == 0 {
				candidates = append(candidates, gap{via, owner, open, schema, false})
			}
		}
		for _, g := range append(candidates, p.findGaps(all, source.Name, filtered)...) {
			if g.lacks &= open; g.lacks != 0 {
				found, open = append(found, g), open&^g.lacks
			}
		}
	}
	known[name] = found
	return found
}

// Sources refuses the use of a derived relation whose owner has lost the privileges on its sources. Without this check, a role could keep its access
// past a REVOKE by defining such a relation beforehand.
func (p *Policy) Sources(want Privilege, on Object) error { return p.refuseGaps(p.gaps, want, on) }

// Usable is Sources for queries, whose plans enforce restrictions.
func (p *Policy) Usable(on Object) error { return p.refuseGaps(p.filteredGaps, Select, on) }

func (p *Policy) refuseGaps(gaps map[string][]gap, want Privilege, on Object) error {
	if on.Class != Relation {
		return nil
	}
	for _, g := range gaps[on.Name] {
		lacks := want & g.lacks
		if lacks == 0 {
			continue
		}
		if g.on.Class == Schema {
			lacks = Usage
		} else if g.on.isFunction() {
			lacks = Execute
		}
		e := fault.New(fault.Denied, "permission denied for %s: %s uses it with the privileges of its owner, which lacks them; GRANT %s ON %s TO %s",
			g.on, Quoted(g.via), lacks, g.on.target(), Quoted(p.byID[g.owner].GetName()))
		if g.rows {
			e = fault.New(fault.Denied, "permission denied for %s: %s uses it with the privileges of its owner %s, whose row-level security cannot be applied here; "+
				"transfer %[2]s to a role with BYPASSRLS", g.on, Quoted(g.via), Quoted(p.byID[g.owner].GetName())).WithReason(ReasonRowSecurity)
		}
		e.On = on.Name
		return e
	}
	return nil
}

// OwnerOf returns the identity with whose privileges an object runs in the background. Objects without an owning role belong to the superusers.
func (p *Policy) OwnerOf(o Object) Identity {
	r := p.byID[p.Owner(o)]
	if r == nil {
		return Node
	}
	return p.Acting(r.Id)
}

// Acting returns the identity for work that a node does in the background for a role. It has no privileges if the role has been dropped.
func (p *Policy) Acting(role uint64) Identity {
	return Identity{Role: role, Name: p.byID[role].GetName(), How: ByNode, acts: true}
}
