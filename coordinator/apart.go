package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Two members may not reach each other although the leader reaches both: a wrong rule of a firewall is enough. What views send from the partitions of one
// to those of the other never comes, and all views stand still. So one of the two leads no partitions for as long as that lasts.

// severed is a pair of members, the lower id first.
type severed [2]string

// apartOf picks the members that are to lead nothing, so that the others all reach each other: each time the one that is part of most pairs; of several one that was
// picked before, and the leader last.
func apartOf(pairs map[severed]bool, before map[string]bool, leader string) map[string]bool {
	out := map[string]bool{}
	for pairs = maps.Clone(pairs); len(pairs) > 0; {
		count := map[string]int{}
		for p := range pairs {
			count[p[0]]++
			count[p[1]]++
		}
		last := func(id string) int {
			if id == leader {
				return 1
			}
			return 0
		}
		was := func(id string) int {
			if before[id] {
				return 0
			}
			return 1
		}
		worst := slices.MinFunc(slices.Collect(maps.Keys(count)), func(a, b string) int {
			return cmp.Or(-cmp.Compare(count[a], count[b]), cmp.Compare(last(a), last(b)), cmp.Compare(was(a), was(b)), -cmp.Compare(a, b))
		})
		out[worst] = true
		maps.DeleteFunc(pairs, func(p severed, _ bool) bool { return p[0] == worst || p[1] == worst })
	}
	return out
}

// apartTrial is after what time a pair gets another chance of which nobody can tell any more whether they reach each other: neither leads what the other has.
const apartTrial = 5 * time.Minute

// replicates tells whether one of a pair leads a partition that the other has a replica of.
func replicates(st *internalv1.ClusterState, pair severed) bool {
	return slices.ContainsFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool {
		return p.Primary == pair[0] && slices.Contains(p.Replicas, pair[1]) || p.Primary == pair[1] && slices.Contains(p.Replicas, pair[0])
	})
}

// severedPairs returns the pairs of members of which one has said for a while that it doesn't reach the other, while both were up: one that has just come back is
// reached a moment later. l.mu is held.
func (l *leadership) severedPairs(st *internalv1.ClusterState, now time.Time) map[severed]bool {
	var out map[severed]bool
	var since map[severed]time.Time
	note := func(pair severed, from time.Time) {
		if since == nil {
			out, since = map[severed]bool{}, map[severed]time.Time{}
		}
		since[pair] = from
		if now.Sub(from) >= l.tracker.cfg.NoAnswerAfter {
			out[pair] = true
		}
	}
	// What members say.
	for id, life := range l.tracker.lives {
		if life.down || life.stopping {
			continue
		}
		for _, other := range life.report.GetUnreached() {
			if o := l.tracker.lives[ids.NodeID(other)]; o == nil || o.down || o.stopping || o.report == nil {
				continue
			}
			pair := severed{min(string(id), other), max(string(id), other)}
			if from, known := l.severed[pair]; known {
				note(pair, from)
			} else {
				note(pair, now)
			}
		}
	}
	// And those of which nobody can tell any more: since one of them leads nothing, neither sends the other anything.
	for pair, from := range l.severed {
		_, told := since[pair]
		up := l.tracker.up(ids.NodeID(pair[0])) && l.tracker.up(ids.NodeID(pair[1]))
		if !told && up && now.Sub(from) < apartTrial && !replicates(st, pair) {
			note(pair, from)
		}
	}
	l.severed = since
	return out
}
