package console

import (
	"context"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/graph"
)

func rolePath(name string) string { return "/access/roles/" + graph.PathOf(name) }

func (h *accessHandler) createRole(ctx context.Context, _ url.Values) (*operation, error) {
	op := &operation{
		Section: "access", Title: "Create a role", Button: "Create role", Back: "/access", Done: "The role was created.",
		About: "A role with a password can log in. A role without one is a group that holds privileges for its members.",
		Fields: []formField{
			{Name: "name", Label: "Name"},
			{Name: "password", Label: "Password", Type: "password", Optional: true},
			{Name: "superuser", Label: "Superuser: bypasses all privilege checks", Type: "checkbox"},
			{Name: "createrole", Label: "Can create other roles", Type: "checkbox"},
		},
		statement: createRoleStatement,
	}
	if who, err := h.backend.Who(ctx); err == nil && who.How == access.Unasked {
		// The first role with LOGIN turns authentication on for all clients, which must not happen by accident.
		op.About = "Authentication is off, so this form creates only roles that cannot log in. The Roles page shows how to turn authentication on."
		op.Fields = op.Fields[:1]
	}
	return op, nil
}

func createRoleStatement(form url.Values) (string, error) {
	text := "CREATE ROLE " + sqlName(form.Get("name"))
	if form.Get("superuser") != "" {
		text += " SUPERUSER"
	}
	if form.Get("createrole") != "" {
		text += " CREATEROLE"
	}
	if password := form.Get("password"); password != "" {
		text += " LOGIN PASSWORD " + sqlText(password)
	}
	return text, nil
}

func dropRole(_ context.Context, params url.Values) (*operation, error) {
	name := params.Get("name")
	return &operation{
		Section: "access", Title: "Drop the role " + name + "?", Button: "Drop role", Destructive: true, Back: "/access", Done: "The role was dropped.",
		About:     "The role's sessions end, and its tokens stop working. This cannot be undone.",
		statement: fixed("DROP ROLE " + sqlName(name)),
	}, nil
}

func grantRole(_ context.Context, params url.Values) (*operation, error) {
	member := params.Get("name")
	return &operation{
		Section: "access", Title: "Add " + member + " to a role", Button: "Add membership", Back: rolePath(member), Done: "The membership was added.",
		About:  "A member has all privileges of the role.",
		Fields: []formField{{Name: "role", Label: "Role", Hint: "One of your roles, or pg_monitor, pg_read_all_data or pg_write_all_data."}},
		statement: func(form url.Values) (string, error) {
			return "GRANT " + sqlName(form.Get("role")) + " TO " + sqlName(member), nil
		},
	}, nil
}

func revokeRole(_ context.Context, params url.Values) (*operation, error) {
	member, role := params.Get("name"), params.Get("role")
	return &operation{
		Section: "access", Title: "Remove " + member + " from " + role + "?", Button: "Remove membership", Destructive: true,
		Back: rolePath(member), Done: "The membership was removed.", About: revocationEffects,
		statement: fixed("REVOKE " + sqlName(role) + " FROM " + sqlName(member)),
	}, nil
}

const revocationEffects = "The role loses these privileges immediately. Its views and connectors that depend on them stop working."

// unrelatedKinds are the kinds in SHOW GRANTS whose names are not in the namespace of relations.
var unrelatedKinds = []string{"schema", "connection", "dashboard"}

// grantTarget writes an object for GRANT and REVOKE. kind is as in SHOW GRANTS; any other kind is a relation.
func grantTarget(kind, name string) string {
	if kind == "sequence" || slices.Contains(unrelatedKinds, kind) {
		return strings.ToUpper(kind) + " " + sqlName(name)
	}
	return "TABLE " + sqlName(name)
}

// grantee writes a role for GRANT and REVOKE.
func grantee(name string) string {
	if name == access.PublicRole {
		return "PUBLIC"
	}
	return sqlName(name)
}

// grantablePrivileges are the checkboxes of the form.
var grantablePrivileges = []string{"SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "CREATE", "USAGE"}

func grant(_ context.Context, params url.Values) (*operation, error) {
	op := &operation{
		Section: "access", Title: "Grant privileges", Button: "Grant", Back: "/access/grants", Done: "The statement was run.",
		About: "You can grant privileges on the objects that you own, and those that you hold with the grant option.",
		Fields: []formField{
			{Name: "role", Label: "Role", Value: params.Get("role"), Hint: "The name public stands for all roles."},
			{Name: "kind", Label: "Kind of object", Type: "select", Options: []formOption{
				{"relation", "Stream, table or view"}, {"schema", "Schema"}, {"connection", "Connection"}, {"sequence", "Sequence"}, {"dashboard", "Dashboard"},
			}},
			{Name: "object", Label: "Name of the object"},
		},
		statement: grantStatement,
	}
	for _, p := range grantablePrivileges {
		op.Fields = append(op.Fields, formField{Name: p, Label: p, Type: "checkbox"})
	}
	return op, nil
}

func grantStatement(form url.Values) (string, error) {
	var privileges []string
	for _, p := range grantablePrivileges {
		if form.Get(p) != "" {
			privileges = append(privileges, p)
		}
	}
	if len(privileges) == 0 {
		return "", fault.New(fault.Invalid, "no privilege is selected; select at least one")
	}
	return "GRANT " + strings.Join(privileges, ", ") + " ON " + grantTarget(form.Get("kind"), form.Get("object")) + " TO " + grantee(form.Get("role")), nil
}

// privilegeItem matches the start of the column privileges of SHOW GRANTS. Its groups are a privilege, and its column with or without quotes.
var privilegeItem = regexp.MustCompile(`^([A-Z]+)(?: \((?:"((?:[^"]|"")+)"|(\w+))\))?(?:, |$)`)

// privilegeList rewrites that column for a statement. It comes from a URL, so no part of it is copied unchecked.
func privilegeList(shown string) (string, error) {
	var items []string
	for rest := shown; rest != "" || items == nil; {
		m := privilegeItem.FindStringSubmatch(rest)
		if m == nil || access.ParsePrivilege(m[1]) == 0 {
			return "", fault.New(fault.Invalid, "%q is not a list of privileges; use a Revoke link on the Grants page", shown)
		}
		item := m[1]
		if column := strings.ReplaceAll(m[2], `""`, `"`) + m[3]; column != "" {
			item += " (" + sqlName(column) + ")"
		}
		items, rest = append(items, item), rest[len(m[0]):]
	}
	return strings.Join(items, ", "), nil
}

func (h *accessHandler) revoke(_ context.Context, params url.Values) (*operation, error) {
	privileges, err := privilegeList(params.Get("privileges"))
	if err != nil {
		return nil, err
	}
	object, role := params.Get("object"), params.Get("role")
	target := grantTarget(params.Get("kind"), object)
	if params.Get("kind") == "function" {
		function, err := h.backend.FunctionSQL(object)
		if err != nil {
			return nil, err
		}
		target = "FUNCTION " + function
	}
	return &operation{
		Section: "access", Title: "Revoke privileges on " + object + " from " + role + "?", Button: "Revoke", Destructive: true,
		Back: "/access/grants", Done: "The statement was run.", About: revocationEffects,
		statement: fixed("REVOKE " + privileges + " ON " + target + " FROM " + grantee(role)),
	}, nil
}

func dropToken(_ context.Context, params url.Values) (*operation, error) {
	name := params.Get("name")
	return &operation{
		Section: "access", Title: "Revoke the token " + name + "?", Button: "Revoke token", Destructive: true, Back: "/access/tokens", Done: "The token was revoked.",
		About:     "Every client that uses this token loses access immediately. This cannot be undone.",
		statement: fixed("DROP TOKEN " + sqlName(name)),
	}, nil
}
