package kafka

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/share"
)

// inShareGroup calls fn with a share group that this node coordinates, and holds its lock.
func (gc *groupCoordinator) inShareGroup(ctx context.Context, name string, create, uses bool, fn func(time.Time, *consumerGroup) error) (err error) {
	if len(name) > maxShareName {
		return kerr.InvalidGroupID
	}
	var stored chan error
	refused := gc.enterGroup(ctx, name, create, uses, func(now time.Time, g *consumerGroup) {
		if create && !g.stored && g.vacant() && len(g.offsets)+len(g.pending) == 0 {
			g.share, g.usedQueue, stored = &share.Group{}, false, make(chan error, 1)
			g.save(&internalv1.GroupRecord{Share: true, ProtocolType: shareType}, func(_ time.Time, failure *kerr.Error) { stored <- orNil(failure) })
		}
		if g == nil || g.share == nil {
			err = refuse(kerr.GroupIDNotFound, "%s", *groupNotFound(name, g, shareType))
		} else {
			err = fn(now, g)
		}
	})
	if stored != nil {
		refused = awaitWritten(ctx, stored)
	}
	return cmp.Or(orNil(refused), err)
}

// noteQueue records that a share group works on a queue, so that it does not become a plain group when the queue is dropped or renamed.
func (g *consumerGroup) noteQueue() {
	if !g.usedQueue {
		g.usedQueue = true
		g.save(&internalv1.GroupRecord{Share: true, ProtocolType: shareType, UsedQueue: true}, func(_ time.Time, failure *kerr.Error) {
			g.usedQueue = g.usedQueue && failure == nil // otherwise the next heartbeat tries again
		})
	}
}
