// Package jobs runs the changes that outlive one Raft entry.
//
// A statement starts a job and waits for it (Client). The leader runs its steps (Runner), and undoes them after an error or a cancellation, so the
// outcome does not depend on the statement's session or node. A step may run more than once, and briefly on two nodes. Its work must therefore be
// idempotent; its changes of the catalog are applied once, because the catalog fences earlier runners. See "Jobs" in catalog/DESIGN.md.
package jobs
