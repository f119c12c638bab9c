package session

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/fanout"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

func filtersRows(use resolve.Use) bool { return use.Limits.FiltersRows() }

// checkAssumptions returns an error if a new plan would admit other rows, although the policies themselves are the same.
func (sub *Subscription) checkAssumptions(c *catalogcache.Snapshot) error {
	same := sub.assumed.SamePrivileges(func() pgcatalog.Source {
		s := New(sub.srv, sub.auth.Login)
		*s.auth, s.names.Path = sub.auth, sub.path
		return s.names.System
	})
	if same && (!slices.ContainsFunc(sub.uses, filtersRows) || sub.assumed.SameFunctions(c)) {
		return nil
	}
	return fault.New(fault.Denied, "a membership, privilege or function that selects the subscription's rows has changed; subscribe again").WithReason(access.ReasonRowSecurity)
}

// blamePolicies returns the error for a subscription that is unsupported only because of its policies, and otherwise nil.
func (s *Session) blamePolicies(ctx context.Context, st *syntax.Subscribe, uses []resolve.Use) error {
	at := slices.IndexFunc(uses, filtersRows)
	if at < 0 {
		return nil
	}
	without, err := resolve.Plan(ctx, s.names, func(c sql.Catalog) (*compile.Subscription, error) {
		return compile.PlanSubscribe(st, resolve.DenyingRows(c))
	})
	if err != nil || without.Changes == nil {
		return nil
	}
	if _, err := fanout.Compile(s.catalog.Snapshot(), without.Changes); err != nil {
		return nil
	}
	var names []string
	for _, p := range slices.Concat(uses[at].Limits.Groups(access.Select, false)...) {
		names = append(names, strconv.Quote(p.Def.Name))
	}
	return fault.SQL(fault.Unsupported, "0A000", "a subscription cannot apply row-level security policy %s of %q, which reads a relation or calls a function whose result changes, "+
		"such as now(); use SELECT, or a policy that compares only the row with constants, current_user, jwt_claim or current_setting", strings.Join(names, " or "), uses[at].Object.Name)
}
