package session

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/fanout"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/cluster/subscribe"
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
	if err := sub.assumed.CheckCalls(&sub.auth); err != nil {
		return err
	}
	same := sub.assumed.SamePrivileges(func() pgcatalog.Source {
		s := New(sub.srv, sub.auth.Login)
		*s.auth, s.names.Path = sub.auth, sub.path
		return s.names.System
	})
	switch {
	case same && sub.assumed.SameFunctions(c):
		return nil
	case same && !slices.ContainsFunc(sub.uses, filtersRows) && !sub.assumed.CallsDefiner(): // a plain view, too, may hide rows by a function
		return fault.SQL(fault.Conflict, "0A000", "a function that the subscription calls was replaced; subscribe again").WithReason(subscribe.ReasonColumnsChanged)
	}
	return fault.New(fault.Denied, "a membership, privilege or function that selects the subscription's rows has changed; subscribe again").WithReason(access.ReasonRowSecurity)
}

// compileGuarded compiles a subscription that is more than a filter and projection, if its policies are the only reason. c is the catalog in which
// it was planned.
func (s *Session) compileGuarded(st *syntax.Subscribe, c sql.Catalog, planned *compile.Subscription, uses []resolve.Use) (*fanout.Query, error) {
	without, err := compile.PlanSubscribe(st, resolve.AdmittingRows(c))
	if err == nil {
		_, err = fanout.Compile(s.catalog.Snapshot(), without.Changes)
	}
	if err != nil {
		return nil, err
	}
	if !fanout.CanFollow(planned.Snapshot) {
		return nil, blamePolicies(uses)
	}
	split, err := planned.SplitPolicies()
	if split == nil {
		return nil, cmp.Or(err, blamePolicies(uses))
	}
	q, err := fanout.CompileGuarded(s.catalog.Snapshot(), fanout.Guarded{Unguarded: without.Changes, Whole: planned.Snapshot, Local: split.Local, Parts: split.Parts})
	if fault.KindOf(err) == fault.Unsupported {
		return nil, blamePolicies(uses)
	}
	return q, err
}

// blamePolicies returns the error for a subscription that is unsupported only because of its policies.
func blamePolicies(uses []resolve.Use) error {
	use := uses[slices.IndexFunc(uses, filtersRows)]
	var names []string
	for _, p := range slices.Concat(use.Limits.Groups(access.Select, false)...) {
		names = append(names, strconv.Quote(p.Def.Name))
	}
	return fault.SQL(fault.Unsupported, "0A000", "a subscription cannot apply row-level security policy %s of %q, which reads a stream or the system catalog, or calls a function "+
		"whose result changes, such as now(); use SELECT, or move that part of the condition into a materialized view that the policy reads", strings.Join(names, " or "), use.Object.Name)
}
