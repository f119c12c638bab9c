package access

import (
	"slices"

	"github.com/millrace/millrace/proto/internalv1"
)

const functionKind = "function"

// Function returns the function with a signature as the object of a privilege.
func Function(signature string) Object {
	return Object{Class: Relation, Name: signature, Kind: functionKind}
}

func (o Object) isFunction() bool { return o.Kind == functionKind }

// PublicExecutes reports whether the grants on a function leave EXECUTE to PUBLIC.
func PublicExecutes(grants []*internalv1.Grant) bool {
	return !slices.ContainsFunc(grants, func(g *internalv1.Grant) bool { return Privilege(g.Privileges)&NoExecute != 0 })
}

// RestrictsCalls reports whether PUBLIC has lost EXECUTE on any function.
func (p *Policy) RestrictsCalls() bool { return p.restrictsCalls }

// onFunction is Privileges for a function.
func (p *Policy) onFunction(role uint64, on Object) (has, grantable Privilege) {
	if p.byID[role].GetSuperuser() || p.owns(role, on) {
		return Execute, Execute
	}
	grants := p.Grants(on)
	if has, grantable = p.among(role, grants); PublicExecutes(grants) {
		has = Execute
	}
	return has & Execute, grantable & Execute
}

// CheckCall refuses a client that lacks EXECUTE on a function. It needs no USAGE on the schema, because a policy or view may contain the call.
func (p *Policy) CheckCall(who Identity, on Object) error {
	if has, _ := p.onFunction(who.Role, on); has != 0 || p.IsSuperuser(who) {
		return nil
	}
	return errNotGranted(who, Execute.String(), on)
}
