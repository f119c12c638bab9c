package notify

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/channels"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// Streams creates internal streams.
type Streams interface {
	MakeInternal(ctx context.Context, name string) error
}

// Lifetime runs goroutines until the node stops.
type Lifetime interface {
	Serving() context.Context
	Go(func())
}

// Service is shared by the sessions of a node.
type Service struct {
	node     ids.NodeID
	catalog  *catalogcache.Applied
	streams  Streams
	follower *subscribe.Follower
	lifetime Lifetime
	timeout  time.Duration // for the creation of the stream
	hub      *channels.Hub
}

// NewService returns a service. It follows the stream only while a session listens.
func NewService(node ids.NodeID, catalog *catalogcache.Applied, streams Streams, follower *subscribe.Follower, lifetime Lifetime, timeout time.Duration) *Service {
	sv := &Service{node: node, catalog: catalog, streams: streams, follower: follower, lifetime: lifetime, timeout: timeout}
	sv.hub = channels.New(sv.followNotifications, lifetime.Go)
	return sv
}

// QueueUsage returns the fraction of the delivery queue that is in use.
func (sv *Service) QueueUsage() float64 { return sv.hub.Usage() }

// notifications returns the stream, and creates it on first use.
func (sv *Service) notifications(ctx context.Context) (*streamv1.Stream, error) {
	if c := sv.catalog.Snapshot(); c.Internal(c.ByName[internaltable.Notifications]) {
		return c.ByName[internaltable.Notifications].Stream, nil
	}
	ctx, cancel := retry.WithinDeadline(ctx, sv.timeout)
	defer cancel()
	if err := sv.streams.MakeInternal(ctx, internaltable.Notifications); err != nil {
		return nil, err
	}
	return sv.catalog.Snapshot().ByName[internaltable.Notifications].Stream, nil
}

// followNotifications implements channels.Follow. After a network partition it resumes where it stopped.
func (sv *Service) followNotifications(ctx context.Context, after ids.Tick, take func(ids.Tick, []channels.Notification, bool)) error {
	to := &notificationReader{take: take, done: after}
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		c := sv.catalog.Snapshot()
		o := c.ByName[internaltable.Notifications]
		if !c.Internal(o) {
			return false, fault.New(fault.NotFound, "stream %s no longer exists", internaltable.Notifications)
		}
		err := sv.follower.FollowLog(ctx, subscribe.FollowedLog(o, o.Columns), to.done, to)
		if ctx.Err() != nil || sv.lifetime.Serving().Err() != nil {
			return false, nil
		}
		if !fault.Retryable(err) {
			return false, err
		}
		return true, nil
	})
}

// notificationReader decodes the stream's records.
type notificationReader struct {
	take func(ids.Tick, []channels.Notification, bool)
	done ids.Tick
}

func (r *notificationReader) Change(tick ids.Tick, d *record.Delta, last bool) error {
	var sent []channels.Notification
	if d != nil {
		rows := make([]int, d.N)
		for i := range rows {
			rows[i] = i
		}
		offsets := &d.Cols[len(d.Cols)-1]
		slices.SortFunc(rows, func(a, b int) int { return cmp.Compare(offsets.Value(a).Int, offsets.Value(b).Int) })
		for _, i := range rows {
			text := func(column int) string { return string(d.Cols[column].Value(i).Bytes) }
			sent = append(sent, channels.Notification{Node: ids.NodeID(text(0)), Session: uint32(d.Cols[1].Value(i).Int), Channel: text(2), Payload: text(3), Tick: tick})
		}
	}
	if r.take(tick, sent, last); last {
		r.done = tick
	}
	return nil
}

func (r *notificationReader) Progress(tick ids.Tick) error {
	r.done = tick
	r.take(tick, nil, true)
	return nil
}
