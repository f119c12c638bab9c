package commits

import (
	"sync/atomic"
	"time"
)

// The rounds of replication cost about the same for a group of two as for a group of twenty. Sessions that commit one transaction after another
// return soon after their group has finished, so the next group waits for them. This file only decides when a group departs.

const (
	// fullMembers is the number of waiting transactions that depart without waiting for others.
	fullMembers = 32
	// A wait in vain raises gathering.doubt by doubtWeight, and each finished group lowers it by one. No group waits from maxDoubt on. In the long
	// run, at most one group in doubtWeight therefore waits in vain.
	doubtWeight = 8
	maxDoubt    = 2 * doubtWeight
)

// Pace is what Groups remembers about one session. Its zero value is ready for use.
type Pace struct {
	ended time.Time     // when its last commit ended; Groups.mu guards it
	wave  atomic.Uint64 // the wave that expects the session; 0 if none does
}

// gathering tracks the sessions for which the next group waits. Groups.mu guards it.
type gathering struct {
	wave     uint64        // identifies the current wait, from 1
	expected int           // the sessions of that wave which have not returned
	timer    *time.Timer   // ends the wave; nil while nobody has been expected in it
	took     time.Duration // a moving average of the time that a group takes
	doubt    int           // see doubtWeight
}

// patience returns how long a group may wait for sessions. It is 0 while such waits have mostly been in vain.
func (g *gathering) patience() time.Duration {
	if g.doubt >= maxDoubt {
		return 0
	}
	return min(3*g.took/2, groupPatience)
}

// finished records that a group has committed.
func (g *gathering) finished(took time.Duration) {
	g.took += (min(took, groupPatience) - g.took) / 4
	g.doubt = max(g.doubt-1, 0)
}

// forget stops expecting a session.
func (g *gathering) forget(p *Pace) {
	if p.wave.Swap(0) == g.wave {
		g.expected--
	}
}

// endWave stops expecting all sessions.
func (g *gathering) endWave() {
	if g.timer != nil {
		g.timer.Stop()
	}
	g.wave, g.expected, g.timer = g.wave+1, 0, nil
}

// expect makes the next group wait for a session. The lock is held.
func (gs *Groups) expect(p *Pace) {
	g := &gs.gathering
	if p.wave.Swap(g.wave) != g.wave {
		g.expected++
	}
	if wave := g.wave; g.timer == nil {
		g.timer = time.AfterFunc(g.patience(), func() { gs.giveUp(wave) })
	}
}

// giveUp ends a wave whose time is over.
func (gs *Groups) giveUp(wave uint64) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if g := &gs.gathering; g.wave == wave {
		if g.expected > 0 {
			g.doubt += doubtWeight
		}
		g.endWave()
		gs.departIfDue()
	}
}

// Excuse reports that a session will not commit through Groups soon, for example because it waits for a tick.
func (gs *Groups) Excuse(p *Pace) {
	if p.wave.Load() == 0 {
		return
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.gathering.forget(p)
	gs.departIfDue()
}
