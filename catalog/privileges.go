package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// privileges gives a rule write access to the roles, owners and grants of a working state. They are one message, which the first change copies.
// It does not mark the state as changed: the rule that creates, renames or drops the object does.
type privileges struct {
	access **internalv1.Access // the field of the state
	copied bool
}

// current returns the message for reading. It may be nil.
func (p *privileges) current() *internalv1.Access { return *p.access }

// edit returns the message for modification.
func (p *privileges) edit() *internalv1.Access {
	if !p.copied {
		p.copied = true
		if *p.access == nil {
			*p.access = &internalv1.Access{NextRole: access.FirstRole}
		} else {
			*p.access = proto.CloneOf(*p.access)
		}
	}
	return *p.access
}

// findEntry returns the index of an object's entry, or the index at which to insert it.
func findEntry(acc *internalv1.Access, class internalv1.ObjectClass, name string) (int, bool) {
	return slices.BinarySearchFunc(acc.GetObjects(), name, func(o *internalv1.ObjectAccess, name string) int {
		return cmp.Or(cmp.Compare(o.Class, class), cmp.Compare(o.Name, name))
	})
}

// entry returns an object's entry for modification, and creates it if necessary.
func (p *privileges) entry(class internalv1.ObjectClass, name string) *internalv1.ObjectAccess {
	acc := p.edit()
	at, there := findEntry(acc, class, name)
	if !there {
		o := &internalv1.ObjectAccess{Class: class, Name: name}
		if class == access.Schema && name == access.Public.Name { // the implicit privilege of all roles, which REVOKE can remove
			o.Grants = []*internalv1.Grant{{Privileges: uint32(access.Usage)}}
		}
		acc.Objects = slices.Insert(acc.Objects, at, o)
	}
	return acc.Objects[at]
}

// own gives a new object to the role that creates it, and applies that role's default privileges.
func (p *privileges) own(by uint64, class internalv1.ObjectClass, name string) {
	if by == 0 && len(p.current().GetDefaults()) == 0 {
		return
	}
	o := p.entry(class, name)
	o.Owner, o.Grants, o.Withheld = by, nil, nil
	for _, d := range p.current().GetDefaults() {
		if d.Owner == by && d.Class == class {
			o.Grants = append(o.Grants, proto.CloneOf(d.Grant))
		}
	}
}

// disown removes the owners and privileges of dropped objects.
func (p *privileges) disown(class internalv1.ObjectClass, names ...string) {
	for _, name := range names {
		if at, there := findEntry(p.current(), class, name); there {
			acc := p.edit()
			acc.Objects = slices.Delete(acc.Objects, at, at+1)
		}
	}
}

// renameOwned moves the owner and the privileges to an object's new name.
func (p *privileges) renameOwned(class internalv1.ObjectClass, name, to string) {
	if _, there := findEntry(p.current(), class, name); !there {
		return
	}
	was := p.entry(class, name)
	p.disown(class, name)
	p.entry(class, to)
	at, _ := findEntry(p.current(), class, to)
	was.Name, p.edit().Objects[at] = to, was
}

// relationEntry returns the entry of a relation for reading, or nil.
func relationEntry(acc *internalv1.Access, relation string) *internalv1.ObjectAccess {
	if at, ok := findEntry(acc, access.Relation, relation); ok {
		return acc.Objects[at]
	}
	return nil
}
