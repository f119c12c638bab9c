package nemesis

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

// mostPartitions is where growing ends.
const mostPartitions = 32

// grow doubles the cluster's partitions. It may fail, because another fault runs meanwhile.
func grow(ctx context.Context, n *Nemesis, _ *cluster.Node, _ *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if d, err := n.c.Describe(ctx); err == nil && len(d.Partitions) < mostPartitions {
		count := fmt.Sprint(2 * len(d.Partitions))
		n.logf("growing to %s partitions: error %v", count, n.c.Command(ctx, "cluster", "grow", "--partitions", count, "--addr", n.c.Addrs()).Run())
	}
	return nil
}

// widen gives about half of the objects all of the cluster's partitions, after growing a cluster that has never grown. The statements overlap and
// time out early, so that the widenings continue during later faults.
func widen(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if d, err := n.c.Describe(ctx); err == nil && len(d.Partitions) == cluster.Partitions {
		_ = grow(ctx, n, node, rng) // it logs its failure
	}
	var statements sync.WaitGroup
	defer statements.Wait()
	for _, i := range rng.Perm(len(n.cfg.Widenable))[:len(n.cfg.Widenable)/2] {
		sleep(ctx, between(rng, 50, 1000))
		statements.Go(func() {
			if d, err := n.c.Describe(ctx); err == nil {
				alter := fmt.Sprintf("ALTER %s SET (partitions = %d)", n.cfg.Widenable[i], len(d.Partitions))
				out, _ := n.c.Command(ctx, "sql", "--addr", n.c.Addrs(), "-c", "SET statement_timeout = 3000; "+alter).CombinedOutput()
				n.logf("%s: %.150q", alter, bytes.TrimSpace(out))
			}
		})
	}
	return nil
}
