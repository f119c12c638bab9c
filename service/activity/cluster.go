package activity

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
)

// Cluster lists and cancels the statements of all nodes.
type Cluster struct {
	*Tracker
	Applied *catalogcache.Applied
	Peers   *peers.Pool
}

// VisibleTo returns the request for the statements that a client may see: those of the roles that it is a member of, and for members of
// pg_monitor all others without their constants.
func VisibleTo(p *access.Policy, who access.Identity) *internalv1.StatementsRequest {
	var roles []uint64
	if who.User == nil { // the users of JWTs share roles, but not their statements
		roles = p.Memberships(who.Role)
	}
	return &internalv1.StatementsRequest{Roles: roles, Monitor: p.Monitor(who, "") == nil, Superuser: p.IsSuperuser(who)}
}

// Statements returns the statements that req selects on each node.
func (c *Cluster) Statements(ctx context.Context, req *internalv1.StatementsRequest) peers.Answers[internalv1.StatementsResponse] {
	return peers.AskByName(ctx, c.Peers, c.Applied.Snapshot(), func(ctx context.Context, client internalv1.QueryClient) (*internalv1.StatementsResponse, error) {
		if client == nil {
			return c.List(req), nil
		}
		return client.Statements(ctx, req)
	})
}

// CancelAnywhere cancels a statement or a connection on whichever node has it, and reports whether one did.
func (c *Cluster) CancelAnywhere(ctx context.Context, req *internalv1.CancelRequest) bool {
	answers := peers.AskByName(ctx, c.Peers, c.Applied.Snapshot(), func(ctx context.Context, client internalv1.QueryClient) (*internalv1.CancelResponse, error) {
		if client == nil {
			return &internalv1.CancelResponse{Found: c.Cancel(req)}, nil
		}
		return client.Cancel(ctx, req)
	})
	for _, a := range answers.ByNode {
		if a.Found {
			return true
		}
	}
	return false
}
