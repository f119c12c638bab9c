// Package scheduler runs the sources and targets of a node's views on a pool of workers.
//
// A task that is woken runs at least once afterwards, and never on two workers at once. Live tasks run group by group, and background
// tasks get every fourth piece of work. A worker whose piece takes long is replaced, so that other groups do not wait for it.
//
// The scheduler knows nothing about what a task does. It must never hold its lock while a task runs, so tasks may be woken with other
// locks held.
package scheduler
