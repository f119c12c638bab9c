package coordinator

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Two kinds of slow node cannot be compared with a majority (lagging.go): a primary that is no follower, and the only follower of a partition.
// The evidence against them is weaker, so the leader only names them.
const (
	stutterStep  = 25 * time.Millisecond // the interval at which a primary with writes checks that it runs
	stutterFloor = 60 * time.Millisecond // a shorter delay is ordinary scheduling
	stutterShare = 4                     // it stutters if longer delays add up to this fraction of the time
	stutterSpan  = time.Second           // of one measurement
)

// stutterMeter measures whether this process is being paused. It sleeps unless the node replicates writes as a primary.
type stutterMeter struct {
	wake     chan struct{} // of capacity 1
	stutters atomic.Bool
}

// read returns the last result, and requests another measurement.
func (m *stutterMeter) read() bool {
	signal(m.wake)
	return m.stutters.Load()
}

func (m *stutterMeter) run(ctx context.Context) {
	for {
		select {
		case <-m.wake:
		case <-ctx.Done():
			return
		}
		var paused time.Duration
		began := time.Now()
		for last := began; last.Sub(began) < stutterSpan && retry.Pause(ctx, stutterStep) == nil; last = time.Now() {
			if late := time.Since(last) - stutterStep; late >= stutterFloor {
				paused += late
			}
		}
		m.stutters.Store(stutterShare*paused > time.Since(began))
	}
}

// observeDelays updates the evidence from which delayOf answers.
func (t *tracker) observeDelays(now time.Time) {
	late, onTime := map[ids.NodeID]int{}, map[ids.NodeID]int{}
	for id, primary := range t.lives {
		for _, m := range primary.report.GetLatencies() {
			switch follower := t.lives[ids.NodeID(m.Node)]; {
			case !m.Sole || follower == nil || primary.down || primary.report.Stutters:
			case isLate(m, follower.soleLag.proven) && (follower.report.GetStutters() || !findsLate(follower.report, id)):
				late[ids.NodeID(m.Node)]++
			default: // if each finds the other late, the cause is their distance or their load
				onTime[ids.NodeID(m.Node)]++
			}
		}
	}
	for id, life := range t.lives {
		life.soleLag.observe(now, lagWeight(late[id], onTime[id]), lagFor)
		life.stutter.observe(now, weightOf(life.report.GetStutters() && !life.down), lagFor)
	}
}

func findsLate(r *internalv1.NodeReport, follower ids.NodeID) bool {
	for _, m := range r.GetLatencies() {
		if m.Node == string(follower) {
			return isLate(m, false)
		}
	}
	return false
}

// delayOf returns MemberStatus.Delay.
func (t *tracker) delayOf(id ids.NodeID) string {
	switch life := t.life(id); {
	case life.down || life.bypassed():
	case life.stutter.proven:
		return "its process is paused or gets no CPU time for much of the time, which delays the writes to its primaries"
	case life.soleLag.proven:
		return "it acknowledges writes much later than their primary stores them, and it cannot be bypassed because it is the only follower"
	}
	return ""
}
