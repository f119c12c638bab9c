package roles

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// ownRelation returns a relation of the current role that can have row-level security.
func (c *request) ownRelation(name string) (*sql.Object, error) {
	known := c.ex.catalog.Snapshot()
	switch o := known.ByName[name]; {
	case o == nil:
		return nil, errNoRelation(name)
	case o.Kind == syntax.ObjectPlainView || o.Kind == syntax.ObjectAlert || known.Internal(o) || known.IsTemporary(o):
		return nil, fault.SQL(fault.Invalid, "42809", "row-level security requires a user's permanent table, stream or materialized view, which %q is not", name)
	default:
		return o, c.policy.Owns(c.who, access.Object{Class: access.Relation, Name: name, Kind: string(o.Kind)})
	}
}

func errNoRelation(name string) error {
	return fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", name)
}

// skipMissing turns a NotFound error into the notice of IF EXISTS.
func (c *request) skipMissing(ifExists bool, err error) error {
	if !ifExists || fault.KindOf(err) != fault.NotFound {
		return err
	}
	c.notice = append(c.notice, syntax.Notice{State: "00000", Message: err.Error() + ", skipping"})
	return nil
}

// changeCurrent is changeAccess for a statement whose outcome on an outdated catalog could be a wrong success.
func (ex *Executor) changeCurrent(ctx context.Context, tag string, out result.Output, ask func(*request) error) (string, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return "", err
	}
	return ex.changeAccess(ctx, tag, out, ask)
}

// SetProtection switches row-level security or the audit of reads.
func (ex *Executor) SetProtection(ctx context.Context, st *syntax.SetProtection, out result.Output) (string, error) {
	return ex.changeCurrent(ctx, "ALTER "+strings.ToUpper(string(cmp.Or(st.Kind, syntax.ObjectTable))), out, func(c *request) (err error) {
		isOff := func(now bool, next *bool) bool { return next == nil || !now && !*next }
		now := c.policy.Protection(st.Name)
		switch o := ex.catalog.Snapshot().ByName[st.Name]; {
		case o == nil:
			return c.skipMissing(st.IfExists, errNoRelation(st.Name))
		case st.AuditReads != nil: // an owner must not be able to hide its own reads
			err = c.policy.Superuser(c.who, "READ AUDIT")
		case now.GetWithheld() == nil && isOff(now.GetRowSecurity(), st.RowSecurity) && isOff(now.GetForceRowSecurity(), st.Force): // dumps have it
			return nil
		}
		if err == nil && (st.RowSecurity != nil || st.Force != nil) {
			_, err = c.ownRelation(st.Name)
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_SetProtection{SetProtection: &internalv1.SetProtection{
			Relation: st.Name, RowSecurity: st.RowSecurity, ForceRowSecurity: st.Force, AuditReads: st.AuditReads,
		}}})
		return err
	})
}

// ChangePolicy creates, alters or drops a policy.
func (ex *Executor) ChangePolicy(ctx context.Context, st *syntax.ChangePolicy, names *resolve.Resolver, out result.Output) (string, error) {
	return ex.changeCurrent(ctx, st.Verb+" POLICY", out, func(c *request) error {
		change := &internalv1.ChangePolicy{Relation: st.On}
		old := &internalv1.PlainViewDef{Policy: &internalv1.RowPolicy{Restrictive: st.Restrictive, Commands: uint32(cmp.Or(access.ParsePrivilege(st.Command), access.RowPrivileges))}}
		if st.Verb != "CREATE" {
			var err error
			if old, err = catalog.FindPolicy(c.state, st.On, st.Name); err != nil {
				return c.skipMissing(st.IfExists, err)
			}
			change.OldName = st.Name
		}
		on, err := c.ownRelation(st.On)
		if err == nil && st.Verb != "DROP" {
			err = c.definePolicy(change, st, old)
		}
		if err == nil && (st.Verb == "CREATE" || st.Using+st.Check != "") {
			if err := c.fixLocale(change.Policy, st, names.Locale); err != nil {
				return err
			}
			change.Sql = compile.PolicyText(on, change.Policy.Using, change.Policy.Check)
			// The policy's readers need the privileges for its subqueries. Its author needs them too, or it could keep anything from being dropped.
			change.DependsOn, err = compile.CheckPolicy(change.Sql, names.WithoutPolicies())
		}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangePolicy{ChangePolicy: change}})
		return err
	})
}

// definePolicy sets the policy and the roles of a change.
func (c *request) definePolicy(change *internalv1.ChangePolicy, st *syntax.ChangePolicy, old *internalv1.PlainViewDef) (err error) {
	p := proto.CloneOf(old.Policy)
	p.Name, p.Using, p.Check = cmp.Or(st.Rename, st.Name), cmp.Or(st.Using, p.Using), cmp.Or(st.Check, p.Check)
	switch commands := access.Privilege(p.Commands); {
	case commands == access.Insert && p.Using != "":
		return fault.SQL(fault.Invalid, syntax.StateSyntax, "only WITH CHECK expression allowed for INSERT")
	case commands&(access.Insert|access.Update) == 0 && p.Check != "":
		return fault.SQL(fault.Invalid, syntax.StateSyntax, "WITH CHECK cannot be applied to SELECT or DELETE")
	case st.Using+st.Check != "" && (p.Using != st.Using || p.Check != st.Check): // the other condition is bound again, by today's names
		if slices.ContainsFunc(old.Reads, func(f *internalv1.Former) bool { return depgraph.Of(c.state).Node(f.Object).Name != f.Name }) {
			return fault.SQL(fault.Unsupported, "0A000", "policy %q uses an object that has been renamed; specify both USING and WITH CHECK", st.Name)
		}
	}
	change.Policy = p
	if change.Roles, err = c.refs(st.To); st.Verb == "CREATE" && len(st.To) == 0 {
		change.Roles = []string{access.PublicRole}
	}
	return err
}

// fixLocale records the time zone and date styles in which the literals of the statement's conditions are read from now on.
func (c *request) fixLocale(p *internalv1.RowPolicy, st *syntax.ChangePolicy, l *record.Locale) (err error) {
	var encoded []byte
	if l != nil {
		encoded, err = json.Marshal(l)
	}
	if st.Using != "" {
		p.UsingLocale = string(encoded)
	}
	if st.Check != "" || p.Check == "" {
		p.CheckLocale = string(encoded)
	}
	return err
}
