package coordinator

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// place returns the replicas that each partition should have, with the preferred primary first. It starts from the ring's assignment, and departs
// from it only for an absent member, a disk without room, or a busy member.
//
// It is a pure function, and its result is stable: a replica that has replaced another one is preferred to any other substitute, and the conditions
// for leaving a member are stricter than those for staying away from it.
func place(st *internalv1.ClusterState, o *observations, assigned [][]string) [][]string {
	pl := placer{st: st, o: o, replicas: map[string]int{}, planned: map[string]int64{}, added: map[string]int{}, relieved: map[string]int{}}
	for _, p := range st.Partitions {
		for _, id := range p.Replicas {
			pl.replicas[id]++
		}
	}
	out := make([][]string, len(assigned))
	for i, p := range st.Partitions {
		out[i] = pl.choosePrimary(p, pl.chooseReplicas(p, assigned[i]))
	}
	return out
}

// placer is the state of one call of place.
type placer struct {
	st       *internalv1.ClusterState
	o        *observations
	replicas map[string]int   // by member, those that it has now
	planned  map[string]int64 // by member, the bytes that the partitions so far add to its disk, or remove from it
	added    map[string]int   // by member, the substitutes that it has been chosen for
	relieved map[string]int   // by member, the primaries that it has given up
}

// disk describes the disk of a member, in bytes. Its zero value stands for an unknown one.
type disk struct {
	free int64 // once the moves that are planned so far have ended
	low  int64 // with less free space, replicas leave the member
	high int64 // a new replica must leave at least this much
}

func (pl *placer) diskOf(id string) disk {
	d := pl.o.reports[id].GetDisk()
	if d == nil {
		return disk{}
	}
	// Other files do not count, so a large shared disk is not low merely because a small fraction of it is free.
	capacity, reserve := int64(d.FreeBytes+d.DataBytes), int64(d.ReserveBytes)
	return disk{free: int64(d.FreeBytes) + pl.planned[id], low: max(2*reserve, capacity/10), high: max(3*reserve, capacity/5)}
}

func (d disk) isLow() bool { return d.high > 0 && d.free < d.low }

func (d disk) hasRoom(bytes int64) bool { return d.high == 0 || d.free-bytes >= d.high }

// sizeOf estimates the size of a partition's replica as the average on its primary. Each partition has a share of most objects, so sizes are similar.
func (pl *placer) sizeOf(p *internalv1.PartitionConfig) int64 {
	return int64(pl.o.reports[p.Primary].GetDisk().GetDataBytes()) / int64(max(pl.replicas[p.Primary], 1))
}

// chooseReplicas replaces those of a partition's assigned members that cannot hold it. It does not modify assigned.
func (pl *placer) chooseReplicas(p *internalv1.PartitionConfig, assigned []string) []string {
	want, size := assigned, pl.sizeOf(p)
	hasQuorum := len(assigned)-countFunc(assigned, pl.o.absent) >= catalog.MinInSync(pl.st.Replicas, len(assigned))
	for i, id := range assigned {
		holds, d := slices.Contains(p.Replicas, id), pl.diskOf(id)
		var other string
		switch {
		case pl.o.absent(id):
			// A replica on a rebooting member is worth waiting for, unless the partition accepts no appends without it.
			if !holds || !hasQuorum {
				other = pl.substitute(p, want, id, size, 0)
			}
		// A replica that is out of sync cannot catch up on a full disk, however much the other moves will free.
		case holds && (d.isLow() || pl.o.reports[id].GetDiskShort() && !slices.Contains(p.InSync, id)), !holds && !d.hasRoom(size):
			other = pl.substitute(p, want, id, size, max(d.free-pl.planned[id], 1))
		}
		if other != "" {
			want = slices.Clone(want)
			want[i] = other
			if holds {
				pl.planned[id] += size
			}
		}
		if !slices.Contains(p.Replicas, want[i]) {
			pl.planned[want[i]] -= size
		}
	}
	return want
}

// substitute returns the member that should hold a replica instead of replaced, or "" if there is none. If the cause is a disk, free is its free space.
func (pl *placer) substitute(p *internalv1.PartitionConfig, want []string, replaced string, size, free int64) string {
	var candidates []*internalv1.Member
	zones := map[string]bool{} // of the other replicas
	for _, m := range pl.st.Members {
		if slices.Contains(want, m.Id) {
			zones[m.Zone] = zones[m.Zone] || m.Id != replaced
		} else if m.State == alive && pl.accepts(p, m.Id, size, free) {
			candidates = append(candidates, m)
		}
	}
	_, old := catalog.FindMember(pl.st, replaced)
	keepsZones := func(m *internalv1.Member) bool { return m.Zone == old.Zone || !zones[m.Zone] }
	// A complete replica in the right zone is better than one on a roomier disk in the wrong zone.
	if slices.Contains(p.InSync, replaced) && !pl.o.absent(replaced) {
		candidates = slices.DeleteFunc(candidates, func(m *internalv1.Member) bool { return !keepsZones(m) })
	}
	if len(candidates) == 0 {
		return ""
	}
	load := func(m *internalv1.Member) float64 {
		return float64(pl.replicas[m.Id]+pl.added[m.Id]) / cmp.Or(m.Weight, 1)
	}
	best := slices.MaxFunc(candidates, func(a, b *internalv1.Member) int {
		return cmp.Or(
			compareBool(keepsZones(a), keepsZones(b)),
			compareBool(slices.Contains(p.InSync, a.Id), slices.Contains(p.InSync, b.Id)),
			compareBool(slices.Contains(p.Replicas, a.Id), slices.Contains(p.Replicas, b.Id)),
			cmp.Compare(load(b), load(a)))
	})
	if !slices.Contains(p.Replicas, best.Id) {
		pl.added[best.Id]++
	}
	return best.Id
}

// accepts reports whether a member can be a substitute. It needs clearly more free space than the replaced one, so that nothing moves between nodes
// that share a disk, or while all disks fill up alike.
func (pl *placer) accepts(p *internalv1.PartitionConfig, id string, size, free int64) bool {
	d := pl.diskOf(id)
	if slices.Contains(p.Replicas, id) {
		return !pl.o.absent(id) && !d.isLow() && d.free >= free+free/4
	}
	return pl.o.serves(id) && d.hasRoom(size) && d.free >= 2*free
}

// choosePrimary moves a follower to the front if the preferred primary has been relieved. A member gives up only the primaries that the ring assigns
// to it, so a hot partition does not travel on from the member that has received it.
func (pl *placer) choosePrimary(p *internalv1.PartitionConfig, want []string) []string {
	busy := want[0]
	if pl.relieved[busy] >= pl.o.relief[busy] {
		return want
	}
	followers := slices.DeleteFunc(slices.Clone(want[1:]), func(id string) bool {
		return !pl.o.serves(id) || pl.o.unfit(id) || pl.o.relief[id] > 0 && id != p.Primary
	})
	if len(followers) == 0 {
		return want
	}
	chosen := func(id string) bool { return id == p.Primary || id == p.HandoverTo }
	next := slices.MaxFunc(followers, func(a, b string) int {
		return cmp.Or(compareBool(chosen(a), chosen(b)), cmp.Compare(pl.o.reports[b].GetCpu(), pl.o.reports[a].GetCpu()))
	})
	pl.relieved[busy]++
	return append([]string{next}, without(want, next)...)
}
