package resource

import (
	"math"
	"time"
)

// The options of a resource group, as SQL names them.
const (
	OptionCPUWeight         = "cpu_weight"
	OptionMemoryShare       = "memory_share" // percent
	OptionDiskQuota         = "disk_quota"   // bytes, in the whole cluster
	OptionStatements        = "max_statements"
	OptionCursors           = "max_cursors"
	OptionSubscriptions     = "max_subscriptions"
	OptionJavaScriptWorkers = "max_javascript_workers"
	OptionHold              = "hold" // microseconds
)

// DefaultHold is how long a paused or failed view holds its input unless its group sets OptionHold. It does not apply to a view
// that cannot be recomputed.
const DefaultHold = time.Hour

// Option describes an option of a resource group. Its values begin at 1.
type Option struct {
	Name string
	Max  int64
}

// Options lists all options.
var Options = []Option{
	{OptionCPUWeight, 10_000}, {OptionMemoryShare, 100}, {OptionDiskQuota, math.MaxInt64}, {OptionStatements, math.MaxInt32}, {OptionCursors, math.MaxInt32},
	{OptionSubscriptions, math.MaxInt32}, {OptionJavaScriptWorkers, math.MaxInt32}, {OptionHold, (3650 * 24 * time.Hour).Microseconds()},
}

// LimitsOf returns the limits that a group's options set on each node.
func LimitsOf(options map[string]int64) Limits {
	return Limits{
		CPUWeight: options[OptionCPUWeight], MemoryPercent: options[OptionMemoryShare], JavaScriptWorkers: options[OptionJavaScriptWorkers],
		Sessions: [sessionKinds]int64{Statements: options[OptionStatements], Cursors: options[OptionCursors], Subscriptions: options[OptionSubscriptions]},
	}
}
