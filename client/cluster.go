package client

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Cluster administers the cluster.
type Cluster struct{ c *Client }

// Cluster returns the cluster's administration.
func (c *Client) Cluster() Cluster { return Cluster{c} }

// Describe tells the cluster's nodes, partitions and moves under way.
func (a Cluster) Describe(ctx context.Context) (*millracev1.DescribeResponse, error) {
	var d *millracev1.DescribeResponse
	err := a.c.each(ctx, func(ctx context.Context, n *nodeConn) (err error) {
		d, err = millracev1.NewClusterClient(n.cc).Describe(ctx, &millracev1.DescribeRequest{})
		return err
	})
	if err != nil {
		return nil, err
	}
	a.c.learn(d)
	return d, nil
}

// Drain starts to move everything off a node, given by name or id, and returns. It may be repeated.
func (a Cluster) Drain(ctx context.Context, node string) error {
	return a.c.each(ctx, func(ctx context.Context, n *nodeConn) error {
		_, err := millracev1.NewClusterClient(n.cc).Drain(ctx, &millracev1.DrainRequest{Node: node})
		return err
	})
}

// Maintain announces that a node will be away for a time from now, during which its replicas are not rebuilt on other nodes. It returns the end of the
// maintenance. A duration of 0 ends it, and returns the zero time.
func (a Cluster) Maintain(ctx context.Context, node string, d time.Duration) (until time.Time, err error) {
	err = a.c.each(ctx, func(ctx context.Context, n *nodeConn) error {
		resp, err := millracev1.NewClusterClient(n.cc).Maintain(ctx, &millracev1.MaintainRequest{Node: node, DurationUs: d.Microseconds()})
		if resp.GetUntilUs() != 0 {
			until = time.UnixMicro(resp.UntilUs)
		}
		return err
	})
	return until, err
}

// Archive reports on tiered storage. If url is not empty, it first makes that the cluster's archive. It may be repeated.
func (a Cluster) Archive(ctx context.Context, url string) (status *millracev1.ArchiveResponse, err error) {
	err = a.c.once(ctx, func(ctx context.Context, n *nodeConn) (err error) {
		status, err = millracev1.NewClusterClient(n.cc).Archive(ctx, &millracev1.ArchiveRequest{Url: url})
		return err
	})
	return status, err
}

// Grow raises the cluster's partition count to a multiple of the current one, and returns the objects that are narrower than the cluster. With 0,
// or with the current count, it changes nothing.
func (a Cluster) Grow(ctx context.Context, partitions uint32) (grown *millracev1.GrowResponse, err error) {
	err = a.c.each(ctx, func(ctx context.Context, n *nodeConn) (err error) {
		grown, err = millracev1.NewClusterClient(n.cc).Grow(ctx, &millracev1.GrowRequest{Partitions: partitions})
		return err
	})
	return grown, err
}

// FindNode returns the node with a name or ID, or nil. Removed nodes keep their names, so a name means the current member if there is one.
func FindNode(d *millracev1.DescribeResponse, node string) (found *millracev1.Node) {
	for _, n := range d.GetNodes() {
		if (n.Name == node || n.Id == node) && (found == nil || n.State != "removed") {
			found = n
		}
	}
	return found
}

// pollInterval is how often a drain is looked at.
const pollInterval = 200 * time.Millisecond

// WaitDrained waits until a node that is being drained can be stopped. progress, which may be nil, is given each
// description on the way.
func (a Cluster) WaitDrained(ctx context.Context, node string, progress func(*millracev1.DescribeResponse)) error {
	var id string // another node may take the name later
	for {
		d, err := a.Describe(ctx)
		if err != nil {
			return err
		}
		if progress != nil {
			progress(d)
		}
		n := FindNode(d, cmp.Or(id, node))
		switch id = n.GetId(); n.GetState() {
		case "":
			return fault.New(fault.NotFound, "node %q is not in the cluster", node)
		case "drained", "removed":
			return nil
		case "dead":
			return fault.New(fault.Conflict, "node %q died before it was drained; start it and drain it again, or remove it if it is permanently lost", node)
		case "alive", "joining":
			return fault.New(fault.Conflict, "node %q is %s and is no longer draining", node, n.State)
		}
		if err := retry.Pause(ctx, pollInterval); err != nil {
			return fault.Wrap(fault.KindOfContext(ctx), err, "node %q is still draining", node)
		}
	}
}

// Remove takes a dead or drained node, given by name or id, out of the cluster. force removes one that is neither.
func (a Cluster) Remove(ctx context.Context, node string, force bool) error {
	_, err := a.RemoveWithLoss(ctx, node, force)
	return err
}

// RemoveWithLoss is like Remove, and also describes the view state that a forced removal has given up. The text is empty if there is none.
func (a Cluster) RemoveWithLoss(ctx context.Context, node string, force bool) (loss string, err error) {
	err = a.c.once(ctx, func(ctx context.Context, n *nodeConn) error {
		resp, err := millracev1.NewClusterClient(n.cc).Remove(ctx, &millracev1.RemoveRequest{Node: node, Force: force})
		loss = resp.GetLoss()
		return err
	})
	return loss, err
}

// Recover makes a node, given by name or id, the primary of a partition whose in-sync replicas are all lost for good, and
// returns what is lost with that. Without unsafe it only tells what would be.
func (a Cluster) Recover(ctx context.Context, partition uint32, node string, unsafe bool) (loss string, err error) {
	err = a.c.once(ctx, func(ctx context.Context, n *nodeConn) error {
		resp, err := millracev1.NewClusterClient(n.cc).Recover(ctx, &millracev1.RecoverRequest{Partition: partition, Node: node, Unsafe: unsafe})
		loss = resp.GetLoss()
		return err
	})
	return loss, err
}

// once calls fn, which must not be repeated, on the first node that can be connected to. Where the node goes away
// before it answers, the error says so.
func (c *Client) once(ctx context.Context, fn func(context.Context, *nodeConn) error) error {
	var n *nodeConn
	if err := c.each(ctx, func(ctx context.Context, m *nodeConn) error {
		n = m
		return m.connected(ctx)
	}); err != nil {
		return err
	}
	err := unknownOutcome(n.call(ctx, fn))
	if fault.KindOf(err) == fault.Unavailable {
		c.leave(n) // it may be cut off: whoever tries again does so elsewhere
	}
	return err
}

// unknownOutcome marks the error of a call whose connection was lost: unlike a refusal by the node it doesn't tell
// whether something was done.
func unknownOutcome(err error) error {
	f, ok := err.(*fault.Error)
	if ok && f.Kind == fault.Unavailable && f.Reason == "" {
		return &fault.Error{Kind: fault.Unavailable, Reason: "OUTCOME_UNKNOWN",
			Message: f.Error() + "; it is unknown whether the operation completed, so check before you repeat it"}
	}
	return err
}
