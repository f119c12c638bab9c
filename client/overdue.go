package client

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// overdueAfter is how long a batch may wait for its response before the producer looks for a failover. It is shorter than the time in which the cluster
// replaces a primary that has stopped responding.
const overdueAfter = 600 * time.Millisecond

// watchOverdue looks up the routes while batches are overdue. The regular lookup would wait for the current node, which may be the one that stopped
// responding, so this asks two nodes at a time and waits for neither. Each request ends within silence, which bounds their number.
func (p *Producer) watchOverdue() {
	for turn := 0; ; turn += 2 {
		select {
		case <-p.ctx.Done():
			return
		case <-p.overdue:
		}
		if nodes := p.c.known(); len(nodes) > 1 && !p.c.opts.stay {
			p.tasks.Go(func() { p.rerouteFrom(nodes[turn%len(nodes)]) })
			p.tasks.Go(func() { p.rerouteFrom(nodes[(turn+1)%len(nodes)]) })
		}
		if retry.Pause(p.ctx, checkInterval/2) != nil {
			return
		}
	}
}

// rerouteFrom asks one node for the routes, and moves the lanes whose partitions have changed.
func (p *Producer) rerouteFrom(n *nodeConn) {
	ctx, cancel := context.WithTimeout(p.ctx, silence)
	defer cancel()
	d, err := millracev1.NewIngestClient(n.cc).DescribeStream(ctx, &millracev1.DescribeStreamRequest{Stream: p.stream})
	if err != nil {
		return // the next overdue batch asks again
	}
	p.take(d)
	for _, l := range p.lanes() {
		l.rerouted()
	}
}
