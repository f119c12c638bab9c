package node

import (
	"context"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/service/scrub"
)

// composeScrub creates the service that verifies the node's stored data.
func (n *Node) composeScrub() error {
	scrubber, err := scrub.NewScrubber(scrub.Config{
		Steps: n.scrubSteps, MaxRate: n.cfg.ScrubRate, Store: scrub.InStore{Store: n.stores.log}, Damage: n.damage, Log: n.log.With("part", "scrub"),
		StoredBytes: func() uint64 { return n.stores.log.Metrics().DiskBytes + n.stores.state.Metrics().DiskBytes },
	})
	n.scrubs = &scrub.Service{Self: n.id, Applied: &n.applied, Peers: n.peers, Scrubber: scrubber, Salvagers: []scrub.Salvager{n.host.Repairer(), n.runtime.Repairer()}}
	n.loops = append(n.loops, func(ctx context.Context) error { return scrubber.Run(ctx, n.views.CaughtUp) })
	return err
}

// scrubSteps begins with the stores, which repair their files locally, so that the later steps need other nodes only for the rest.
func (n *Node) scrubSteps() []scrub.Step {
	steps := []scrub.Step{n.stores.log.Scrub, n.runtime.Repairer().Scrub}
	// Partitions without a local replica get a step too, so that a move does not shift the stored progress.
	for p := range ids.PartitionID(len(n.applied.State().GetPartitions())) {
		steps = append(steps, func(ctx context.Context, pace damage.Pace) error { return n.host.Repairer().Scrub(ctx, p, pace) })
	}
	return steps
}
