package show

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/service/governor"
	"github.com/millrace/millrace/session/result"
)

// Usage reports what the consumers use on each node.
type Usage interface {
	Usage(context.Context) peers.Answers[internalv1.UsageResponse]
}

var usageFields = record.Schema{
	result.Text("kind"), result.Text("name"), result.Text("role"), result.Text("resource_group"), {Name: "cores", Type: record.Double}, {Name: "cpu_seconds", Type: record.Double},
	result.BigInt("memory_bytes"), result.BigInt("peak_memory_bytes"), result.BigInt("disk_bytes"), result.BigInt("growth_bytes_per_second"), result.Text("statement"),
	{Name: "waiting_seconds", Type: record.Double},
}

// usageRow is a row of SHOW USAGE.
type usageRow struct {
	kind, name, role, group, text string
	*internalv1.Usage
}

// showUsage lists views, tables, roles and running statements with their sums over all nodes, the busiest first.
func (ex *Executor) showUsage(ctx context.Context, out result.Output) (*result.Table, error) {
	c := ex.catalog.Snapshot()
	answers := ex.lists.Usage.Usage(ctx)
	views, roles, statements := governor.Sum(answers.ByNode)
	var rows []usageRow
	ofRole := func(id uint64) *internalv1.Usage {
		roles[id] = cmp.Or(roles[id], &internalv1.Usage{})
		return roles[id]
	}
	add := func(kind, name string, role uint64, group, text string, u *internalv1.Usage) {
		rows = append(rows, usageRow{kind, name, c.Policy.RoleByID(role).GetName(), group, text, u})
		sum := ofRole(role) // it has the CPU time already, including that of statements that have ended
		sum.MemoryBytes, sum.DiskBytes, sum.GrowthBytes = sum.MemoryBytes+u.MemoryBytes, sum.DiskBytes+u.DiskBytes, sum.GrowthBytes+u.GrowthBytes
	}
	for _, def := range c.State.Views {
		if u := views[def.Id]; u != nil && def.ReplacedBy == 0 && !c.Internal(c.ByName[def.Name]) {
			add(usageKind(def), def.Name, c.OwnerOfView(def), c.GroupOfView(def), "", u)
		}
	}
	byID := map[string]*internalv1.Usage{}
	for id, u := range statements {
		byID[resource.StatementID(id)] = u
	}
	for _, a := range ex.lists.Statements.Statements(ctx, activity.VisibleTo(c.Policy, ex.auth.Current())).ByNode {
		for _, s := range a.Statements {
			if u := byID[s.Id]; u != nil {
				u.Cores = float64(u.CpuUs) / float64(max(s.ElapsedUs, 1))
				add("statement", s.Id, s.RoleId, c.GroupOfRole(s.RoleId), s.Text, u)
			}
		}
	}
	for id, u := range roles {
		if name := c.Policy.RoleByID(id).GetName(); name != "" {
			rows = append(rows, usageRow{kind: "role", name: name, role: name, group: c.GroupOfRole(id), Usage: u})
		}
	}
	for _, r := range rows {
		r.Cores = math.Round(r.Cores*100) / 100 // so that idle consumers are ranked by their size
	}
	slices.SortFunc(rows, func(a, b usageRow) int {
		return cmp.Or(cmp.Compare(b.Cores, a.Cores), cmp.Compare(b.MemoryBytes+b.DiskBytes, a.MemoryBytes+a.DiskBytes), cmp.Compare(b.kind, a.kind), cmp.Compare(a.name, b.name))
	})
	t := result.NewTable(usageFields...)
	for _, r := range rows {
		t.Add(r.kind, r.name, result.OrNull(r.role), r.group, r.Cores, float64(r.CpuUs/1000)/1000, r.MemoryBytes, zeroAsNull(r.PeakMemoryBytes), r.DiskBytes, r.GrowthBytes, result.OrNull(r.text),
			float64(r.WaitingUs/1000)/1000)
	}
	return t, warnMissing("usage", answers.Missing, out)
}

func usageKind(def *internalv1.ViewDef) string {
	switch {
	case def.Replaces != 0:
		return "replacement"
	case def.Table != 0:
		return "table"
	case def.Alert != nil:
		return "alert"
	}
	return "view"
}

var resourceGroupsFields = record.Schema{
	result.Text("name"), result.BigInt(resource.OptionCPUWeight), result.BigInt(resource.OptionMemoryShare), result.BigInt(resource.OptionDiskQuota),
	result.BigInt(resource.OptionStatements), result.BigInt(resource.OptionCursors), result.BigInt(resource.OptionSubscriptions),
	result.BigInt(resource.OptionJavaScriptWorkers), {Name: "hold_seconds", Type: record.Double}, result.Text("roles"), result.BigInt("views"),
}

// showResourceGroups lists the groups with their limits and members, the default group first.
func (ex *Executor) showResourceGroups(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	names, roles, views := []string{resource.DefaultGroup}, map[string][]string{}, map[string]int64{}
	for _, g := range c.State.ResourceGroups {
		if g.Name != resource.DefaultGroup {
			names = append(names, g.Name)
		}
	}
	for _, r := range c.Policy.Roles() {
		roles[c.GroupOfRole(r.Id)] = append(roles[c.GroupOfRole(r.Id)], r.Name)
	}
	for _, def := range c.State.Views {
		if def.Table == 0 && !catalogcache.Hidden(def) && !def.Alert.GetBuiltIn() {
			views[c.GroupOfView(def)]++
		}
	}
	t := result.NewTable(resourceGroupsFields...)
	for _, name := range names {
		l := catalog.ResourceGroup(c.State, name).GetLimits()
		t.Add(name, cmp.Or(l[resource.OptionCPUWeight], resource.DefaultWeight), cmp.Or(l[resource.OptionMemoryShare], 100), zeroAsNull(l[resource.OptionDiskQuota]),
			zeroAsNull(l[resource.OptionStatements]), zeroAsNull(l[resource.OptionCursors]), zeroAsNull(l[resource.OptionSubscriptions]), zeroAsNull(l[resource.OptionJavaScriptWorkers]),
			float64(cmp.Or(l[resource.OptionHold], resource.DefaultHold.Microseconds()))/1e6, result.OrNull(strings.Join(roles[name], ", ")), views[name])
	}
	return t, nil
}
