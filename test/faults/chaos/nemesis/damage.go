package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/cluster"
	"github.com/millrace/millrace/test/kit/corrupt"
)

// damage corrupts a file on one node, or one on each node. The cluster must repair them without an operator.
func damage(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	if why := n.heal(ctx); why != "" {
		return fmt.Errorf("before it: %s", why)
	}
	victims := []*cluster.Node{node}
	if rng.IntN(2) == 0 {
		victims = n.c.Nodes()
		n.c.KillAll()
	}
	node.Kill()
	for _, v := range victims {
		kind := corrupt.Kinds[rng.IntN(len(corrupt.Kinds))]
		if kind == corrupt.Truncate && v != node { // several truncations would probably destroy all copies of a batch
			kind = corrupt.Zero
		}
		what, err := corrupt.Directory(rng, kind, v.Data(), "")
		n.logf("%s: %s", v.Name, what)
		if err := errors.Join(err, v.Launch()); err != nil {
			return err
		}
	}
	for _, v := range victims {
		if err := v.Await(); err != nil {
			return err
		}
	}
	sleep(ctx, between(rng, 0, 3000)) // readers may find the damage first
	return n.scrub(context.WithoutCancel(ctx))
}

// scrub waits until all replicas are in sync and no damage is left.
func (n *Nemesis) scrub(ctx context.Context) error {
	if why := n.heal(ctx); why != "" {
		return fmt.Errorf("after it: %s", why)
	}
	ctx, cancel := context.WithTimeout(ctx, healPatience)
	defer cancel()
	for last := ""; ; sleep(ctx, time.Second) {
		out, err := n.c.Command(ctx, "cluster", "scrub", "--addr", n.c.Addrs()).CombinedOutput()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the scrub still fails:\n%s", last)
		}
		last = string(out)
	}
}

// oldDisk restarts a node on a copy of its directory from some seconds ago, as after the restore of a virtual machine's snapshot.
func oldDisk(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	snapshot, err := os.MkdirTemp("", "millrace-old-disk-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(snapshot)
	node.Kill()
	if err := errors.Join(os.CopyFS(snapshot, os.DirFS(node.Data())), restart(node)); err != nil {
		return err
	}
	sleep(ctx, between(rng, 1000, 8000))
	if why := n.heal(ctx); why != "" {
		return fmt.Errorf("before it: %s", why)
	}
	stopped := []*cluster.Node{node}
	if rng.IntN(2) == 0 { // without a failover, the node returns as a primary
		stopped = n.c.Nodes()
		n.c.KillAll()
	}
	node.Kill()
	err = errors.Join(node.Wipe(), os.CopyFS(node.Data(), os.DirFS(snapshot)))
	for _, s := range stopped {
		err = errors.Join(err, s.Launch())
	}
	for _, s := range stopped {
		err = errors.Join(err, s.Await())
	}
	if err != nil {
		return err
	}
	return n.scrub(context.WithoutCancel(ctx))
}

// upgraded selects nodes only once none runs the previous release, which does not survive damage and old disks.
func upgraded(n *cluster.Node) bool {
	return !slices.ContainsFunc(n.Cluster().Nodes(), (*cluster.Node).Previous)
}
