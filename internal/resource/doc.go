// Package resource divides a node's CPU time, working memory and connection slots among its consumers: views and statements.
//
// A Consumer belongs to a role, and through it to a resource group. Each of its goroutines reports progress and allocations to a Meter, which makes
// the goroutine wait for its turn, or returns an error if the consumer must stop. A consumer that runs alone never waits, and when a resource runs
// out, the role that holds the most gives way.
//
// A Ledger describes all memory pools of the node as accounts, and a WaitQueue enforces the limit of an account whose users wait.
//
// The package knows nothing about what consumers compute. No wait in it depends on a lock of the caller, and every wait is bounded. DESIGN.md has
// the rules.
package resource
