package fetch

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Fetching from followers (KIP-392). The leader directs a consumer with a rack to an in-sync follower in that zone. The follower serves the records
// that it knows to be committed. Only the leader decides that an offset is out of range, because that resets the consumer.

const (
	// followerCheck is how often a waiting fetch checks that its followers are still in sync. No event reports that a node is cut off.
	followerCheck = 500 * time.Millisecond
	// cutOffAfter is how long a node may go without ticks before it assumes that its followers have left the in-sync set.
	cutOffAfter = 2 * time.Second

	// A consumer that returns from a follower without progress is served by the leader for firstHold, and each further time twice as long.
	firstHold, longestHold = 250 * time.Millisecond, time.Minute
	// returnWithin is how soon such a return must happen to count. Clients also return after five minutes or more, to ask again.
	returnWithin = 2 * time.Minute
	// maxRedirects bounds the partitions whose redirects one connection remembers.
	maxRedirects = 1 << 14
)

// redirect directs the client to a follower in its zone, if this node is the leader and there is one. The position must be in range.
func (f *request) redirect(t Topic, p *fetched) bool {
	if f.rack == "" || f.near || p.unsure || p.records.size > 0 || t.HoldsOffsets() {
		return false
	}
	at, _ := t.Place(p.index)
	config, brokers := t.Replicas(p.index)
	inSync := config.InSync
	for i := range inSync {
		m := brokers[ids.NodeID(inSync[(i+int(p.index))%len(inSync)])] // spreads the partitions over several followers in one zone
		if m.GetZone() != f.rack || m.State != internalv1.MemberState_MEMBER_STATE_ALIVE || !f.s.cfg.Logs.OfferReader(at, ids.NodeID(m.Id)) {
			continue
		}
		if f.s.cfg.Fresh(cutOffAfter) != nil || !f.conn.redirects.allow(p.key(), p.next, time.Now()) {
			return false
		}
		p.preferred = m.Broker
		return true
	}
	return false
}

// checkFollower returns the error code with which a follower refuses to read from the client's position, or 0.
func (f *request) checkFollower(t Topic, p *fetched, log replica.LogEnd) int16 {
	switch {
	case p.records.size > 0: // the next request is checked again
	case p.epoch >= 0 && int64(p.epoch) > int64(log.Epoch):
		return kerr.UnknownLeaderEpoch.Code
	case p.epoch >= 0 && int64(p.epoch) < int64(log.Epoch):
		return kerr.FencedLeaderEpoch.Code
	case p.next < int64(log.Start), p.next > int64(log.Received):
		return f.sendToLeader(t, p)
	case (p.next >= int64(log.End) || f.committed && p.next >= int64(log.Stable)) && f.s.cfg.Fresh(cutOffAfter) != nil:
		return f.sendToLeader(t, p) // the partition would seem idle forever
	default:
		p.lagging = p.next > int64(log.End) // the commit is usually on its way
	}
	return 0
}

// sendToLeader refuses a partition on a follower. It also names the leader as the preferred replica, because franz-go stays with a follower after
// an error until the epoch changes. A node that is cut off may not know the leader, but its removal from the in-sync set changes the epoch.
func (f *request) sendToLeader(t Topic, p *fetched) int16 {
	p.start, p.end, p.stable = -1, -1, -1
	if t != nil && f.s.cfg.Fresh(cutOffAfter) == nil {
		p.preferred = -1
		config, brokers := t.Replicas(p.index)
		if m := brokers[ids.NodeID(config.Primary)]; m != nil {
			p.preferred = m.Broker
		}
	}
	return kerr.OffsetNotAvailable.Code
}

// follows reports whether the request reads any follower.
func (f *request) follows() bool {
	return slices.ContainsFunc(f.parts, func(p fetched) bool { return p.follower })
}

// count adds the response's records to the metrics.
func (f *request) count() {
	switch {
	case f.near:
		f.s.sameZone.Add(uint64(f.size))
	case f.rack != "" && f.s.cfg.Node.Zone() != "":
		f.s.otherZone.Add(uint64(f.size))
	default:
		f.s.unknownZone.Add(uint64(f.size))
	}
}

// redirects remembers the last redirect of each partition on a connection. The leader cannot tell whether a consumer can reach a follower. Without
// this memory, a consumer that cannot would be redirected forever, and would read nothing.
type redirects struct {
	last map[wantedKey]redirected
}

type redirected struct {
	offset    int64
	at        time.Time     // zero once the consumer has returned
	hold      time.Duration // after its last return without progress
	holdUntil time.Time
}

// allow reports whether a consumer at an offset may be redirected now, and records that.
func (r *redirects) allow(key wantedKey, offset int64, now time.Time) bool {
	last := r.last[key]
	switch {
	case now.Before(last.holdUntil):
		return false
	case last.at.IsZero():
	case last.offset == offset && now.Sub(last.at) < returnWithin:
		hold := min(max(2*last.hold, firstHold), longestHold)
		r.last[key] = redirected{hold: hold, holdUntil: now.Add(hold)}
		return false
	default:
		last.hold = 0
	}
	if r.last == nil || len(r.last) >= maxRedirects {
		r.last = map[wantedKey]redirected{}
	}
	r.last[key] = redirected{offset: offset, at: now, hold: last.hold}
	return true
}
