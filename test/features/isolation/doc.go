// Package isolation tests that one careless view or query does not harm the others: memory and disk limits, resource groups, paused views, and
// cancellation. It also has the benchmark of make bench-isolation, and the generator of make expensive.
package isolation
