package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// maxResourceGroups bounds the resource groups of a cluster.
const maxResourceGroups = 1000

func findResourceGroup(st *internalv1.ClusterState, name string) (at int, found bool) {
	return slices.BinarySearchFunc(st.ResourceGroups, name, func(g *internalv1.ResourceGroupDef, name string) int { return strings.Compare(g.Name, name) })
}

// ResourceGroup returns the group with a name, or nil. The default group is nil until it has been altered.
func ResourceGroup(st *internalv1.ClusterState, name string) *internalv1.ResourceGroupDef {
	if at, found := findResourceGroup(st, name); found {
		return st.ResourceGroups[at]
	}
	return nil
}

// checkResourceGroup rejects a reference to a group that does not exist. An empty name refers to none.
func checkResourceGroup(st *internalv1.ClusterState, name string) error {
	if name == "" || name == resource.DefaultGroup || ResourceGroup(st, name) != nil {
		return nil
	}
	return fault.SQL(fault.NotFound, sqlNoObject, "resource group %q does not exist", OneLine(name))
}

func changeResourceGroup(st *internalv1.ClusterState, groups list[*internalv1.ResourceGroupDef], res *internalv1.CommandResult, c *internalv1.ChangeResourceGroup) error {
	if err := checkNameLength(c.Name, MaxName); err != nil {
		return err
	}
	missing, creates := checkResourceGroup(st, c.Name), c.Action == internalv1.ChangeResourceGroup_ACTION_CREATE
	problem := missing
	if creates {
		if problem = nil; missing == nil {
			problem = fault.SQL(fault.Exists, "42710", "resource group %q already exists", OneLine(c.Name))
		}
	}
	switch {
	case problem != nil && c.Optional:
		res.Notice = problem.Error() + ", skipping"
		return nil
	case problem != nil:
		return problem
	case c.Action == internalv1.ChangeResourceGroup_ACTION_DROP:
		return dropResourceGroup(st, groups, c.Name)
	case creates && len(st.ResourceGroups) >= maxResourceGroups:
		return fault.New(fault.Exhausted, "the limit of %d resource groups has been reached; drop some first", maxResourceGroups)
	}
	def := &internalv1.ResourceGroupDef{Name: c.Name, Limits: map[string]int64{}}
	maps.Copy(def.Limits, ResourceGroup(st, c.Name).GetLimits())
	for _, name := range slices.Sorted(maps.Keys(c.Limits)) {
		value := c.Limits[name]
		if !slices.ContainsFunc(resource.Options, func(o resource.Option) bool { return o.Name == name && value >= 0 && value <= o.Max }) {
			return fault.SQL(fault.Invalid, "22023", "invalid value %d for option %q of a resource group", value, OneLine(name))
		}
		if def.Limits[name] = value; value == 0 {
			delete(def.Limits, name)
		}
	}
	if at, found := findResourceGroup(st, c.Name); found {
		groups.put(at, def)
	} else {
		groups.insert(at, def)
	}
	return nil
}

func dropResourceGroup(st *internalv1.ClusterState, groups list[*internalv1.ResourceGroupDef], name string) error {
	if name == resource.DefaultGroup {
		return fault.SQL(fault.Invalid, sqlReserved, "the default resource group cannot be dropped")
	}
	member := ""
	for _, r := range st.Access.GetRoles() {
		if r.ResourceGroup == name {
			member = cmp.Or(member, "role "+quote(r.Name)+"; move it with ALTER ROLE name RESET resource_group")
		}
	}
	for _, v := range st.Views {
		if v.ResourceGroup == name && v.ReplacedBy == 0 {
			member = cmp.Or(member, "view "+quote(v.Name)+"; move it with ALTER MATERIALIZED VIEW name RESET (resource_group)")
		}
	}
	if member != "" {
		return fault.SQL(fault.Conflict, sqlDependents, "resource group %q still contains %s", OneLine(name), member).WithReason(ReasonDependents)
	}
	at, _ := findResourceGroup(st, name)
	groups.remove(at)
	return nil
}
