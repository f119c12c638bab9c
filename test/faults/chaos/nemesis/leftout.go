package nemesis

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

// leaveOut keeps a node away until the others go on without it, so that retention removes what only it still needs. It comes back with
// what it had, or with nothing, and as soon as it is in sync in a partition all nodes are killed at once: it may lead then, before it
// has the views' state.
func leaveOut(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	away, more, empty := between(rng, 5000, 9000), between(rng, 0, 300), rng.IntN(2) == 0
	if why := n.heal(ctx); why != "" {
		return errors.New("before it: " + why)
	}
	node.Kill()
	sleep(ctx, away)
	comeBack := restart
	if empty {
		comeBack = func(node *cluster.Node) error { return n.comeBackEmpty(ctx, node) }
	}
	if err := comeBack(node); err != nil {
		return err
	}
	for end := time.Now().Add(healPatience); !n.inSync(ctx, node); sleep(context.WithoutCancel(ctx), 10*time.Millisecond) {
		if time.Now().After(end) {
			return errors.New("it isn't in sync in any partition")
		}
	}
	sleep(ctx, more)
	n.logf("%s is back, empty: %v", node.Name, empty)
	if err := killAll(ctx, n, node, rng); err != nil {
		return err
	}
	if why := n.heal(ctx); why != "" {
		return errors.New("after it: " + why)
	}
	return nil
}

// inSync tells whether a node is in sync in a partition.
func (n *Nemesis) inSync(ctx context.Context, node *cluster.Node) bool {
	d, err := n.c.Describe(context.WithoutCancel(ctx))
	if err != nil {
		return false
	}
	for _, p := range d.Partitions {
		if slices.Contains(p.InSync, node.Name) {
			return true
		}
	}
	return false
}
