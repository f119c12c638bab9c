package client

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// ScrubStatus returns the known damage and the last scrub of a node, or of all nodes if node is empty.
func (a Cluster) ScrubStatus(ctx context.Context, node string) (*millracev1.ScrubResponse, error) {
	return a.scrub(ctx, &millracev1.ScrubRequest{Node: node})
}

// Scrub makes a node, or all nodes if node is empty, verify and repair their stored data, and waits until they have finished. The result reports
// damage and unreachable nodes. progress, which may be nil, receives each status on the way.
func (a Cluster) Scrub(ctx context.Context, node string, progress func(*millracev1.ScrubResponse)) (*millracev1.ScrubResponse, error) {
	started, err := a.scrub(ctx, &millracev1.ScrubRequest{Node: node, Start: true})
	status, backoff := started, retry.Backoff{Min: pollInterval / 10, Max: 5 * pollInterval}
	for err == nil && slices.ContainsFunc(status.Nodes, (*millracev1.NodeScrub).GetRunning) {
		if progress != nil {
			progress(status)
		}
		if err := backoff.Wait(ctx); err != nil {
			return nil, fault.Wrap(fault.KindOfContext(ctx), err, "the scrub is still running")
		}
		status, err = a.ScrubStatus(ctx, node)
		// A node that has missed the request would report the result of an earlier scrub.
		for i, n := range status.GetNodes() {
			if at := slices.IndexFunc(started.Nodes, func(s *millracev1.NodeScrub) bool { return s.Node == n.Node && s.Error != "" && !s.Running }); at >= 0 {
				status.Nodes[i] = started.Nodes[at]
			}
		}
	}
	return status, err
}

func (a Cluster) scrub(ctx context.Context, req *millracev1.ScrubRequest) (status *millracev1.ScrubResponse, err error) {
	err = a.c.each(ctx, func(ctx context.Context, n *nodeConn) (err error) {
		status, err = millracev1.NewClusterClient(n.cc).Scrub(ctx, req)
		return err
	})
	return status, err
}

// Salvage gives up the known damaged data of which no good copy exists, and lists it. Without unsafe it only lists that data.
func (a Cluster) Salvage(ctx context.Context, unsafe bool) (result *millracev1.SalvageResponse, err error) {
	err = a.c.once(ctx, func(ctx context.Context, n *nodeConn) (err error) {
		result, err = millracev1.NewClusterClient(n.cc).Salvage(ctx, &millracev1.SalvageRequest{Unsafe: unsafe})
		return err
	})
	return result, err
}
