package authz

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
)

func (pr *Principal) Sees(relation string) bool {
	return pr.catalog.Policy().Sees(pr.Current(), access.Object{Class: access.Relation, Name: relation})
}

// VisibleNames removes the relations that the session's role may not see from a list of names.
func (pr *Principal) VisibleNames(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return !pr.Sees(name) })
}

// SeesRole reports whether SHOW ROLES lists a role: the session's own, those it is a member of, and those it administers.
func (pr *Principal) SeesRole(id uint64) bool {
	p, who := pr.catalog.Policy(), pr.Current()
	return p.Monitor(who, "") == nil || p.Member(who.Role, id) || p.Administers(who.Role, id)
}

// unreadable replaces an error text that may quote values which the current role may not read.
const unreadable = "(hidden: requires SELECT on the relation)"

// Redact returns the text of an error about a relation's rows only if the current role may read them.
func (pr *Principal) Redact(relation, text string) string {
	if text == "" || pr.Check(access.Select, access.Object{Class: access.Relation, Name: relation}) == nil {
		return text
	}
	return unreadable
}

// RedactViewError returns the text of a view's or table's error if the session's role may read the relation and its inputs, whose values the text may quote.
func (pr *Principal) RedactViewError(c *catalogcache.Snapshot, d *internalv1.ViewDef, text string) string {
	for _, id := range append([]uint64{d.Id}, depgraph.InputsOf(d)...) {
		if name := c.NameOf(id); name != "" {
			text = pr.Redact(name, text)
		}
	}
	return text
}
