package roles

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql/syntax"
)

// functionGrants adds the changes of GRANT or REVOKE on functions.
func (c *request) functionGrants(st *syntax.Grant) error {
	for _, name := range st.Privileges {
		if access.ParsePrivilege(name) != access.Execute {
			return fault.SQL(fault.Invalid, "0LP01", "invalid privilege type %s for a function; the only privilege is EXECUTE", strings.ToUpper(name))
		}
	}
	if st.OnColumns != nil {
		return fault.SQL(fault.Invalid, "0LP01", "column privileges are only valid for relations")
	}
	names, err := c.functionsOf(st)
	// As in PostgreSQL, a role that may call a function but not grant that gets a warning instead of an error.
	names = slices.DeleteFunc(names, func(name string) bool {
		on := access.Function(name)
		has, grantable := c.policy.Privileges(c.who.Role, on)
		if has == 0 || grantable != 0 || c.policy.Owns(c.who, on) == nil {
			return false
		}
		c.noEffect(st, "the current role has no grant option on function "+name)
		return true
	})
	if err != nil || len(names) == 0 {
		return err
	}
	to, err := c.refs(st.To)
	if err != nil {
		return err
	}
	if st.GrantedBy != nil {
		if by, err := c.ref(*st.GrantedBy); err != nil || by != c.who.Name {
			return cmp.Or(err, error(fault.SQL(fault.Unsupported, "0A000", "grantor must be current user")))
		}
	}
	change := &internalv1.ChangeGrants{Privileges: uint32(access.Execute), To: to, Revoke: st.Revoke, Grantable: st.Option, Cascade: st.Cascade, Class: access.Relation}
	return c.grants(change, names, len(st.Functions) == 0)
}

// functionsOf returns the signatures of the user-defined functions that a statement names.
func (c *request) functionsOf(st *syntax.Grant) (names []string, err error) {
	known := c.ex.catalog.Snapshot()
	for _, name := range st.Schemas {
		if !known.HasSchema(name) {
			return nil, resolve.ErrNoSchema(name)
		}
	}
	for _, f := range known.State.Functions {
		if schema, _ := known.Split(f.Name); slices.Contains(st.Schemas, schema) {
			names = append(names, f.Name)
		}
	}
	for i := range st.Functions {
		f := &st.Functions[i]
		name, err := resolve.FindFunction(known, f)
		switch {
		case err == nil:
			names = append(names, name)
		case fault.KindOf(err) == fault.NotFound: // scripts for PostgreSQL also name its built-in functions, and those of extensions
			c.noEffect(st, f.Written+" is not a user-defined function")
		default:
			return nil, err
		}
	}
	return names, nil
}

func (c *request) noEffect(st *syntax.Grant, why string) {
	if st.Revoke {
		c.notice = append(c.notice, syntax.Notice{State: "01006", Message: "no privileges could be revoked: " + why})
	} else {
		c.notice = append(c.notice, syntax.Notice{State: syntax.StateNotice, Message: "GRANT has no effect: " + why})
	}
}
