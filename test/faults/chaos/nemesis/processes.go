package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

// healPatience is how long a cluster may take to have all replicas in sync again; the machine may be very busy.
const healPatience = 4 * time.Minute

func restart(node *cluster.Node) error {
	if err := node.Launch(); err != nil {
		return err
	}
	return node.Await()
}

// kill is kill -9, and a restart after a while.
func kill(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	node.Kill()
	sleep(ctx, between(rng, 0, 8000))
	return n.launch(node)
}

// launch starts a node's process. It can only be ready when a majority of the nodes runs, so nobody waits for that while
// another fault goes on.
func (n *Nemesis) launch(node *cluster.Node) error { return node.Launch() }

// term is SIGTERM, and a restart.
func term(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	if err := node.Term(); err != nil {
		return err
	}
	sleep(ctx, between(rng, 0, 5000))
	return n.launch(node)
}

// pause is SIGSTOP, and SIGCONT after a while.
func pause(ctx context.Context, _ *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	node.Pause()
	sleep(ctx, between(rng, 100, 10000))
	node.Resume()
	return nil
}

// killZone kills all nodes of a zone in a healthy cluster, which must elect a leader and new primaries without them.
func killZone(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) (err error) {
	if why := n.heal(ctx); why != "" {
		return errors.New("before the loss of a zone: " + why)
	}
	zone := slices.DeleteFunc(n.c.Nodes(), func(o *cluster.Node) bool { return o.Zone() != node.Zone() })
	for _, o := range zone {
		o.Kill()
	}
	lost := func(p *millracev1.Partition) bool {
		return slices.ContainsFunc(zone, func(o *cluster.Node) bool { return o.Name == p.Primary })
	}
	for end := time.Now().Add(readyWithin); ctx.Err() == nil && err == nil; sleep(ctx, 200*time.Millisecond) {
		if d, _ := n.c.Describe(ctx); d.GetLeader() != "" && !slices.ContainsFunc(d.Partitions, lost) {
			break
		} else if time.Now().After(end) {
			err = fmt.Errorf("the cluster has not recovered from the loss of zone %s: %v", node.Zone(), d)
		}
	}
	sleep(ctx, between(rng, 1000, 40000))
	for _, o := range zone {
		err = errors.Join(err, n.launch(o))
	}
	return err
}

// killAll kills all nodes at once and starts them in random order, with pauses.
func killAll(ctx context.Context, n *Nemesis, _ *cluster.Node, rng *rand.Rand) error {
	nodes := n.c.Nodes()
	n.c.KillAll()
	for _, i := range rng.Perm(len(nodes)) {
		sleep(ctx, between(rng, 0, 2000))
		if err := nodes[i].Launch(); err != nil {
			return err
		}
	}
	for _, node := range nodes {
		if err := node.Await(); err != nil {
			return err
		}
	}
	return nil
}

// rolling restarts all nodes one after the other.
func rolling(ctx context.Context, n *Nemesis, _ *cluster.Node, rng *rand.Rand) error {
	for _, node := range n.c.Nodes() {
		if ctx.Err() != nil {
			return nil
		}
		if !node.Up() {
			continue
		}
		if err := node.Term(); err != nil {
			return err
		}
		if err := restart(node); err != nil {
			return err
		}
		sleep(ctx, between(rng, 0, 1500))
	}
	return nil
}

// upgrade restarts a node of the previous release with the current one.
func upgrade(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	node.Upgrade()
	return term(ctx, n, node, rng)
}

// replace adds a node, and drains and removes another, while other faults continue. Sometimes the draining node crashes.
func replace(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	if !n.members.TryLock() {
		return nil
	}
	defer n.members.Unlock()
	// No other fault may pick the new node before it has started.
	n.mu.Lock()
	added, err := n.c.Add(node.Small())
	n.busy[added] = true
	n.mu.Unlock()
	if err == nil {
		n.logf("%s joins", added.Name)
		added.Upgrade()
		err = restart(added)
	}
	if n.release(added); err != nil {
		return err
	}
	sleep(ctx, between(rng, 0, 3000))
	n.logf("%s is drained", node.Name)
	if rng.IntN(3) == 0 {
		_ = n.admin(ctx, node, func(ctx context.Context, c millracev1.ClusterClient) error { // drain repeats the request
			_, err := c.Drain(ctx, &millracev1.DrainRequest{Node: node.Name})
			return err
		})
		sleep(ctx, between(rng, 0, 1000))
		if err := errors.Join(kill(ctx, n, node, rng), node.Await()); err != nil {
			return err
		}
	}
	if err := n.drain(ctx, node); err != nil {
		return err
	}
	// A drained node may still be needed as a voter, so it runs until it is removed. It then exits by itself.
	node.MayBeDamaged(true)
	if err := n.remove(ctx, node); err != nil {
		return err
	}
	node.Kill()
	n.c.Forget(node)
	n.logf("%s is removed", node.Name)
	return nil
}

// heal waits until all replicas are in sync.
func (n *Nemesis) heal(ctx context.Context) string {
	return n.c.AwaitHealthy(context.WithoutCancel(ctx), n.cfg.Replicas, healPatience)
}
