package resource

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// DefaultGroup is the resource group of the roles and views that have no other.
const DefaultGroup = "default"

// DefaultWeight is the CPU weight of a group that sets none.
const DefaultWeight = 100

// Config holds the capacity of a node.
type Config struct {
	ViewBytes  int64 // working memory of all views
	QueryBytes int64 // working memory of all statements

	// The following settings concern the whole process. They must be 0 if it runs several nodes or has a simulated clock.
	Processors   int   // goroutines of busy consumers that may run at once; 0: no limit
	HeapBytes    int64 // the Go runtime's memory limit; 0: the heap is not measured
	ProcessBytes int64 // the budget for the heap and the stores together
	// WorkerBytes, if not nil, returns the memory of the node's worker processes. It is called often.
	WorkerBytes func() int64
	// IdleProcessors, if not nil, returns the average number of idle processors since its last call.
	IdleProcessors func() float64
}

// Limits are the settings of a resource group on each node. A zero means the default weight, or no limit.
type Limits struct {
	CPUWeight         int64
	MemoryPercent     int64 // of Config.ViewBytes, and of Config.QueryBytes
	Sessions          [sessionKinds]int64
	JavaScriptWorkers int64
}

// Role describes a role for Configure.
type Role struct {
	Name  string
	Group string // empty: DefaultGroup
}

// Governor holds the state that a node's consumers share. It is safe for concurrent use.
type Governor struct {
	cfg     Config
	started time.Time
	pools   [kinds]pool
	cpu     cpuQueue
	heap    heapGuard
	floor   atomic.Int64 // see share
	busyAt  atomic.Int64 // when a consumer last was

	contendedAt atomic.Int64 // see Contended
	parallelAt  atomic.Int64 // see Parallel

	light                  lightWork
	lightViews, lightRoles lightSource // the light work by view, and the light statements by role
	lightAppends           lightSource // by the stream's owner; not a part of light

	byRole atomic.Pointer[map[uint64]*tenant] // each role in its own group; immutable

	mu      sync.Mutex
	roles   map[uint64]Role
	groups  map[string]*group
	tenants map[tenantKey]*tenant
	notable map[*Consumer]struct{} // the open consumers that have used significant memory or CPU time
}

// group is a resource group.
type group struct {
	name     string
	limits   atomic.Pointer[Limits]
	sessions [sessionKinds]atomic.Int64
	share    share
	floor    atomic.Int64 // of its tenants' shares
}

// tenant is a role within a group. Tenants are the unit of fairness, so a role gains nothing by running more statements.
type tenant struct {
	role   uint64
	group  *group
	cpu    atomic.Int64 // nanoseconds, including consumers that have ended
	shares [classes]share

	statements                  debt // of those that are not light
	lightViews, lightStatements lightWork

	appends      debt // to the role's streams
	lightAppends lightWork
}

type tenantKey struct {
	role  uint64
	group string
}

// NewGovernor returns a governor with only the default group.
func NewGovernor(cfg Config) *Governor {
	g := &Governor{cfg: cfg, started: time.Now(), groups: map[string]*group{}, tenants: map[tenantKey]*tenant{}, notable: map[*Consumer]struct{}{}}
	g.pools[View].limit, g.pools[Statement].limit = cfg.ViewBytes, cfg.QueryBytes
	g.cpu.gov = g
	g.Configure(nil, nil)
	return g
}

// Configure replaces the groups and roles. Running statements stay in their group, and get its new limits.
func (g *Governor) Configure(groups map[string]Limits, roles map[uint64]Role) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.roles = roles
	maps.DeleteFunc(g.groups, func(name string, _ *group) bool { _, kept := groups[name]; return !kept && name != DefaultGroup })
	for _, name := range append(slices.Collect(maps.Keys(groups)), DefaultGroup) {
		if g.groups[name] == nil {
			g.groups[name] = &group{name: name}
		}
		limits := groups[name]
		limits.CPUWeight = cmp.Or(limits.CPUWeight, DefaultWeight)
		g.groups[name].limits.Store(&limits)
	}
	maps.DeleteFunc(g.tenants, func(k tenantKey, _ *tenant) bool {
		_, kept := roles[k.role]
		return !kept && k.role != 0 || g.groups[k.group] == nil
	})
	byRole := map[uint64]*tenant{0: g.tenantOf(0, "")}
	for id := range roles {
		byRole[id] = g.tenantOf(id, "")
	}
	g.byRole.Store(&byRole)
}

// tenantOf returns the tenant of a role in a group, or in the role's own group if there is none of that name. The caller holds mu.
func (g *Governor) tenantOf(role uint64, name string) *tenant {
	in := cmp.Or(g.groups[name], g.groups[g.roles[role].Group], g.groups[DefaultGroup])
	key := tenantKey{role, in.name}
	if g.tenants[key] == nil {
		g.tenants[key] = &tenant{role: role, group: in}
	}
	return g.tenants[key]
}

// CPUByRole returns the CPU time of each role's views and statements since the node started.
func (g *Governor) CPUByRole() map[uint64]time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := map[uint64]time.Duration{}
	for _, t := range g.tenants {
		out[t.role] += time.Duration(t.cpu.Load())
	}
	return out
}

// Notable returns the open consumers that have used significant memory or CPU time.
func (g *Governor) Notable() []*Consumer {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.notable))
}

// now returns the nanoseconds since the governor was created, plus one so that 0 can mean never.
func (g *Governor) now() int64 { return int64(time.Since(g.started)) + 1 }
