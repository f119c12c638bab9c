package simulation

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
)

// clusterOperations affect the cluster as a whole.
var clusterOperations = []operation{
	{name: "grow", weight: 2, run: grow, draw: func(g *generator) string { return fmt.Sprintf("factor=%d", oneOf(g, 2, 2, 3)) }},
	{name: "fault", weight: 2, calm: true, draw: drawMachineFault, run: (*world).strike},
	{
		name: "blackout", weight: 1, calm: true, run: blackout,
		draw: func(g *generator) string {
			return fmt.Sprintf("power=%v for=%v", g.chance(70), g.between(time.Second, time.Minute))
		},
	},
	{
		name: "sleep", weight: 4, essential: true, calm: true,
		draw: func(g *generator) string {
			return fmt.Sprintf("for=%v", g.between(500*time.Millisecond, 90*time.Second))
		},
		run: func(w *world, s Step) { time.Sleep(s.duration("for")) },
	},
	{name: "check", weight: 1, essential: true, calm: true, draw: func(*generator) string { return "" }, run: func(w *world, _ Step) { w.checkAll() }},
}

type administration = client.Cluster

func (w *world) grpcDialer() grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return w.clients.Dial(ctx, addr, 0) })
}

// administer repeats an idempotent request of the command-line client until it succeeds.
func (w *world) administer(what string, request func(context.Context, administration) error) {
	defer w.disturb(nil)()
	w.operate("availability", what, request)
}

// operate is administer without the step's fault. The named check fails if the request never succeeds.
func (w *world) operate(check, what string, request func(context.Context, administration) error) {
	w.eventually(check, func() string {
		ctx, cancel := context.WithTimeout(context.Background(), patience/2)
		defer cancel()
		c, err := client.Dial(ctx, w.addresses(grpcPort), client.WithDialOptions(w.grpcDialer()))
		if err == nil {
			defer c.Close()
			c.See(uint64(w.minTick.Load()))
			err = request(ctx, c.Cluster())
		}
		w.logf("  %s: %v", what, err)
		if err != nil && !fault.Retryable(err) && ctx.Err() == nil && fault.KindOf(err) != fault.Deadline {
			w.fail("error", "%s: %v", what, err)
		}
		return complaint(err)
	})
}

// maxPartitions bounds the growth of a cluster, because each partition costs CPU time at every tick.
const maxPartitions = 8

func grow(w *world, s Step) {
	to := w.partitions * s.number("factor")
	w.skipIf(to > maxPartitions)
	w.administer("grow", func(ctx context.Context, cluster administration) error {
		_, err := cluster.Grow(ctx, uint32(to))
		return err
	})
	w.partitions = to
	w.catchUp()
}

// blackout crashes all nodes at the same instant.
func blackout(w *world, s Step) {
	w.heal()
	for _, m := range w.machines() {
		w.kill(m, s.flag("power"))
	}
	time.Sleep(s.duration("for"))
	for _, m := range w.machines() {
		w.damage(m, s)
		w.start(m)
	}
}
