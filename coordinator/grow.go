package coordinator

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// Grow raises the cluster's partition count to a multiple of the current one. It does nothing if the cluster already has that count.
func (c *Coordinator) Grow(ctx context.Context, partitions uint32) error {
	_, err := c.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_GrowCluster{GrowCluster: &internalv1.GrowCluster{Partitions: partitions}}})
	return err
}

// The leader adds partitions when there are fewer than minPartitionsPerNode, because the load then divides unevenly. It doubles them until there are
// partitionsPerNode, so that growth is rare.
const minPartitionsPerNode, partitionsPerNode = 2, 4

// grownCount returns the number of partitions that a cluster should have for its nodes.
func grownCount(partitions, nodes int) int {
	if partitions >= minPartitionsPerNode*nodes {
		return partitions
	}
	for partitions < partitionsPerNode*nodes && 2*partitions <= catalog.MaxPartitions {
		partitions *= 2
	}
	return partitions
}

// addPartitions is the duty to add partitions as nodes join.
func (l *leadership) addPartitions() error {
	st := l.c.State()
	count := grownCount(len(st.Partitions), countFunc(st.Members, func(m *internalv1.Member) bool { return m.State == alive }))
	if !st.AddsPartitions || count == len(st.Partitions) {
		return nil
	}
	if _, err := l.propose(l.ctx, &internalv1.Command{Op: &internalv1.Command_GrowCluster{GrowCluster: &internalv1.GrowCluster{Partitions: uint32(count)}}}); err != nil {
		return err
	}
	l.c.log.Info("added partitions for the nodes that have joined", "from", len(st.Partitions), "to", count)
	return nil
}

// placeGrowth returns the command with the configurations of the new partitions.
func (l *leadership) placeGrowth(cmd *internalv1.Command, partitions uint32) *internalv1.Command {
	grow := l.planner.growth(l.c.State(), l.observe(), partitions)
	return &internalv1.Command{By: cmd.By, Origin: cmd.Origin, Op: &internalv1.Command_GrowCluster{GrowCluster: grow}}
}

// growth places new partitions where the ring wants them, so that nothing has to move afterwards. It leaves out the members that do not serve,
// because all replicas start in sync and a commit would wait for them. The applier rejects an invalid count.
func (p *planner) growth(st *internalv1.ClusterState, o *observations, partitions uint32) *internalv1.GrowCluster {
	grow := &internalv1.GrowCluster{Partitions: partitions}
	if catalog.CheckGrowth(st, int(partitions)) != nil {
		return grow
	}
	var nodes []ring.Node
	for _, m := range st.Members {
		if m.State == alive && o.serves(m.Id) {
			nodes = append(nodes, ring.Node{ID: ids.NodeID(m.Id), Zone: m.Zone, Weight: m.Weight})
		}
	}
	for _, set := range p.assign(nodes, append(catalog.PartitionCounts(st), int(partitions)), int(st.Replicas))[len(st.Partitions):] {
		cfg := &internalv1.PartitionConfig{}
		for _, id := range set {
			cfg.Replicas = append(cfg.Replicas, string(id))
		}
		if len(set) > 0 {
			cfg.Primary = string(set[0])
		}
		grow.Configs = append(grow.Configs, cfg)
	}
	return grow
}

// commitBetweenTicks commits a command while no ticks are issued; see catalog.SeparatesTicks. It waits for the outcome even if the proposer has gone,
// because ticks must not resume while the command may still commit.
func (l *leadership) commitBetweenTicks(cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	l.mu.Lock()
	l.oracle.holds++
	l.mu.Unlock()
	res, err := l.stampAndCommit(l.ctx, cmd)
	if err != nil && (l.ctx.Err() != nil || fault.HasReason(err, ReasonOutcomeUnknown)) {
		// This leadership is over, and its successor applies the log before it issues a tick.
		return nil, fault.New(fault.Unavailable, "leadership was lost while the command was being replicated; it may still take effect").
			WithReason(ReasonOutcomeUnknown).WithRetryAfter(retryStep)
	}
	l.mu.Lock()
	l.oracle.holds--
	l.mu.Unlock()
	signal(l.beat)
	return res, err
}
