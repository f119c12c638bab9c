package console

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
)

// accessHandler serves the roles, grants and tokens, and the audit log. It has no state.
type accessHandler struct {
	sql     *sqlRunner
	backend interface {
		identifier
		privileges
		FunctionNamer
	}
}

// FunctionNamer writes functions for statements.
type FunctionNamer interface {
	// FunctionSQL returns the name and the argument types of the function with a signature. NotFound when there is none.
	FunctionSQL(signature string) (string, error)
}

// accessPage is one of the lists of the Access section.
type accessPage struct {
	*listing
	Tabs        []tab
	Open        bool // authentication is off
	ManageRoles bool
}

func (h *accessHandler) accessPage(ctx context.Context, current string, l *listing) *accessPage {
	tabs := []tab{{Title: "Roles", Path: "/access"}, {Title: "Grants", Path: "/access/grants"}, {Title: "Tokens", Path: "/access/tokens"}}
	if h.backend.Sees(ctx, "") || h.backend.Can(ctx, Select, internaltable.Audit) {
		tabs = append(tabs, tab{Title: "Audit log", Path: "/access/audit"})
	}
	who, err := h.backend.Who(ctx)
	return &accessPage{listing: l, Tabs: selectTab(current, tabs), Open: err == nil && who.How == access.Unasked, ManageRoles: h.backend.Can(ctx, ManageRoles, "")}
}

func (h *accessHandler) loadRoles(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW ROLES")
	return h.accessPage(r.Context(), "Roles", l.browse(r.URL.Query(), "page", "name", "member_of")), err
}

func (h *accessHandler) loadGrants(r *http.Request) (any, error) {
	l, err := h.listGrants(r, "SHOW GRANTS")
	return h.accessPage(r.Context(), "Grants", l), err
}

// listGrants runs a form of SHOW GRANTS, and marks the grants that the role can expect to revoke.
func (h *accessHandler) listGrants(r *http.Request, statement string) (*listing, error) {
	ctx := r.Context()
	l, err := h.sql.list(ctx, statement)
	l = l.browse(r.URL.Query(), "page", "object", "role", "kind", "privileges")
	superuser, user := h.backend.Can(ctx, ActAsSuperuser, ""), userLabel(ctx, h.backend)
	for _, row := range l.Rows {
		owner := !slices.Contains(unrelatedKinds, row["kind"]) && h.backend.Can(ctx, Own, row["object"])
		if row["privileges"] != "OWNER" && (superuser || owner || row["granted_by"] == user) {
			row["may_revoke"] = "t"
		}
	}
	return l, err
}

func (h *accessHandler) loadTokens(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW TOKENS")
	return h.accessPage(r.Context(), "Tokens", l.browse(r.URL.Query(), "page", "name", "role")), err
}

// rolePage is a role with its memberships and privileges.
type rolePage struct {
	*accessPage // the role's grants
	Role        entry
	MemberOf    []string
}

func (h *accessHandler) loadRole(r *http.Request) (any, error) {
	name := r.PathValue("name")
	roles, err := h.sql.collect(r.Context(), "SHOW ROLES")
	if err != nil {
		return nil, err
	}
	p := &rolePage{Role: roles.find("name", name)}
	if p.Role == nil {
		return nil, fault.New(fault.NotFound, "role %q does not exist, or your role cannot see it", name)
	}
	p.MemberOf = splitRoles(p.Role["member_of"], roles)
	grants, err := h.listGrants(r, "SHOW GRANTS FOR "+sqlName(name))
	p.accessPage = h.accessPage(r.Context(), "Roles", grants)
	return p, err
}

// splitRoles splits the column member_of. A name may contain the separator, so it prefers the longest name that a role has.
func splitRoles(list string, roles *listing) (names []string) {
	parts := slices.DeleteFunc(strings.Split(list, ", "), func(string) bool { return list == "" })
	withComma := map[string]bool{}
	for _, row := range roles.Rows {
		if strings.Contains(row["name"], ", ") {
			withComma[row["name"]] = true
		}
	}
	for len(parts) > 0 {
		n := min(len(parts), maxNameParts)
		for n > 1 && !withComma[strings.Join(parts[:n], ", ")] {
			n--
		}
		names, parts = append(names, strings.Join(parts[:n], ", ")), parts[n:]
	}
	return names
}

// maxNameParts is the most parts into which the separator of member_of can divide a name of 63 bytes.
const maxNameParts = 32
