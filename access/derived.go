package access

import (
	"cmp"

	"github.com/millrace/millrace/internal/fault"
)

// Derived is a relation that gives access to other relations with the privileges of its owner: a view, an alert, or a stream over a topic.
type Derived struct {
	Sources []Source
	Writes  bool // writes reach the source too, as with a stream over a topic
}

// Source is a relation that a derived relation reads.
type Source struct {
	Object
	Internal bool   // one of the cluster's own tables, which members of pg_monitor may read
	Through  string // the plain view whose owner reads it; empty: the owner of the derived relation
}

// gap is a privilege that the owner of a derived relation lacks on a source.
type gap struct {
	via   string // the derived relation
	owner uint64
	lacks Privilege
	on    Object
}

// Deriving tells the policy which relations are derived, by name. It must be called before the policy is shared, and returns p.
func (p *Policy) Deriving(all map[string]Derived) *Policy {
	p.gaps = make(map[string][]gap, len(all))
	for name := range all {
		p.findGaps(all, name)
	}
	return p
}

// findGaps returns the privileges that cannot be used through a relation, each with one reason.
func (p *Policy) findGaps(all map[string]Derived, name string) []gap {
	d, derived := all[name]
	if found, done := p.gaps[name]; done || !derived {
		return found
	}
	p.gaps[name] = nil // ends the recursion even if the catalog had a cycle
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
		if source.Internal && p.holds[owner][monitor] {
			has |= Select
		}
		candidates := []gap{{via, owner, open &^ has, source.Object}}
		if schema, ok := p.schemaOf(source.Object); ok && d.Writes { // a view, as in PostgreSQL, needs no USAGE once it is defined
			if usage, _ := p.Privileges(owner, schema); usage&Usage == 0 {
				candidates = append(candidates, gap{via, owner, open, schema})
			}
		}
		for _, g := range append(candidates, p.findGaps(all, source.Name)...) {
			if g.lacks &= open; g.lacks != 0 {
				found, open = append(found, g), open&^g.lacks
			}
		}
	}
	p.gaps[name] = found
	return found
}

// Sources refuses the use of a derived relation whose owner has lost the privileges on its sources. Without this check, a role could keep its access
// past a REVOKE by defining such a relation beforehand.
func (p *Policy) Sources(want Privilege, on Object) error {
	if on.Class != Relation {
		return nil
	}
	for _, g := range p.gaps[on.Name] {
		lacks := want & g.lacks
		if lacks == 0 {
			continue
		}
		if g.on.Class == Schema {
			lacks = Usage
		}
		e := fault.New(fault.Denied, "permission denied for %s: %s uses it with the privileges of its owner, which lacks them; GRANT %s ON %s TO %s",
			g.on, Quoted(g.via), lacks, g.on.target(), Quoted(p.byID[g.owner].GetName()))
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
