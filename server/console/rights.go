package console

import "context"

// Ability is something that a role may be allowed to do.
type Ability int

// The abilities. From Own on, they apply to a relation, sink or queue.
const (
	ActAsSuperuser Ability = iota
	ManageRoles
	Own
	Select
	Insert
	RescheduleJobs
	CancelJobs
)

// Authorizer reports what the logged-in role may do. Pages use it only to omit links and statements that would be denied, because each denial
// is audited. The statements check the privileges themselves.
type Authorizer interface {
	Can(ctx context.Context, a Ability, object string) bool
}
