package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// Each node reports the state of its connections to the others. This file decides which member to blame for a link that is cut or loses packets.

// link is a pair of members, with the lower ID first.
type link [2]string

func linkOf(a, b string) link { return link{min(a, b), max(a, b)} }

// other returns the end of the link that is not id.
func (k link) other(id string) string {
	if k[0] == id {
		return k[1]
	}
	return k[0]
}

// reporting reports whether a member runs and has reported. A link to any other member says nothing about the network.
func (t *tracker) reporting(id string) bool {
	l := t.lives[ids.NodeID(id)]
	return l != nil && l.report != nil && !l.down && !l.stopping
}

// observeLinks updates the cut links, and the members that are apart because of them. Views exchange rows between all their primaries, so one cut link
// between two primaries stops them.
func (t *tracker) observeLinks(leader ids.NodeID, now time.Time) {
	failing, cut := map[link]time.Time{}, map[link]bool{}
	for id, l := range t.lives {
		for _, peer := range l.report.GetUnreached() {
			if !t.reporting(string(id)) || !t.reporting(peer) {
				continue
			}
			k := linkOf(string(id), peer)
			failing[k] = cmp.Or(t.failing[k], now)
			// A member that has just returned is reached a moment later.
			if now.Sub(failing[k]) >= t.cfg.NoAnswerAfter {
				cut[k] = true
			}
		}
	}
	t.failing, t.cut, t.apart = failing, cut, chooseApart(cut, t.apart, string(leader))
}

// chooseApart returns few members without which no link is cut. It repeatedly picks the member with the most cut links. In a tie it spares the leader,
// and keeps its earlier choice.
func chooseApart(cut map[link]bool, before map[string]bool, leader string) map[string]bool {
	apart := map[string]bool{}
	for cut = maps.Clone(cut); len(cut) > 0; {
		count := map[string]int{}
		for k := range cut {
			count[k[0]]++
			count[k[1]]++
		}
		worst := slices.MaxFunc(slices.Collect(maps.Keys(count)), func(a, b string) int {
			return cmp.Or(cmp.Compare(count[a], count[b]), compareBool(a != leader, b != leader), compareBool(before[a], before[b]), cmp.Compare(a, b))
		})
		apart[worst] = true
		maps.DeleteFunc(cut, func(k link, _ bool) bool { return k[0] == worst || k[1] == worst })
	}
	return apart
}

// compareBool orders false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

const (
	// lossLimit is the fraction of retransmitted packets from which a link is lossy. Each lost packet can delay a commit by 200 ms.
	lossLimit = 0.02
	// lossFor is how long a member must lose packets before it is bypassed.
	lossFor = 8 * time.Second
)

// observeLoss updates the evidence that a member's own network interface or cable loses packets. Both ends of a lossy link look alike, so a link counts
// against a member only if the other end also has a good link. If all links are lossy, nobody is blamed.
func (t *tracker) observeLoss(now time.Time) {
	lossy := map[link]bool{} // has all measured links
	for id, l := range t.lives {
		for peer, loss := range l.report.GetLoss() {
			if k := linkOf(string(id), peer); t.reporting(k[0]) && t.reporting(k[1]) {
				lossy[k] = lossy[k] || loss >= lossLimit
			}
		}
	}
	good, bad := map[string]int{}, map[string]int{}
	for k, loses := range lossy {
		if !loses {
			good[k[0]]++
			good[k[1]]++
		}
	}
	for k, loses := range lossy {
		for _, id := range k {
			if loses && good[k.other(id)] > 0 {
				bad[id]++
			}
		}
	}
	for id, l := range t.lives {
		switch good, bad := good[string(id)], bad[string(id)]; {
		case bad >= 2 && bad > good:
			l.loss.observe(now, 1, lossFor)
		case good == 0:
			l.loss.observe(now, idleWeight, lossFor)
		default:
			l.loss.observe(now, -1, lossFor)
		}
	}
}
