package coordinator

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Maintain keeps a member's replicas from being rebuilt for forUs microseconds, however long the member is down. A duration of 0 ends the maintenance.
// It returns the end, in microseconds since 1970, or 0.
func (c *Coordinator) Maintain(ctx context.Context, node ids.NodeID, forUs int64) (untilUs int64, err error) {
	res, err := c.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_SetMaintenance{
		SetMaintenance: &internalv1.SetMaintenance{Id: string(node), ForUs: forUs},
	}})
	return res.GetMember().GetMaintenanceUntilUs(), err
}
