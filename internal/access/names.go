package access

import (
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// Clients choose the names of consumer groups, transactional IDs, producers and subscribers. Such a name belongs to the role that uses it first, so
// applications cannot disturb each other, and no grant is needed. The members of that role may use it too.

// OwnerAfterUse returns the owner of a name after a role has used it. ok is false if the name belongs to another role. The role 0 is that of a
// client with all privileges, and use by such a client or a superuser does not change the owner.
func (p *Policy) OwnerAfterUse(role, owner uint64) (now uint64, ok bool) {
	switch {
	case role == 0 || p.byID[role].GetSuperuser():
		return owner, true
	case p.byID[owner] == nil: // it has no owner, or that role was dropped
		return role, true
	}
	return owner, p.Member(role, owner)
}

// UseName is OwnerAfterUse with an error for the client. kind says what has the name.
func (p *Policy) UseName(kind, name string, role, owner uint64) (now uint64, err error) {
	now, ok := p.OwnerAfterUse(role, owner)
	if !ok {
		err = fault.New(fault.Denied, "permission denied for %s %q, which belongs to another role; choose another name", kind, name)
	}
	return now, err
}

const maxClientName = 255

// CheckClientName validates a name that a gRPC client has chosen.
func CheckClientName(kind, name string) error {
	if name == "" || len(name) > maxClientName || strings.ContainsRune(name, 0) {
		return fault.New(fault.Invalid, "invalid %s %.40q: it must have 1 to %d bytes, and no zero byte", kind, name, maxClientName)
	}
	return nil
}
