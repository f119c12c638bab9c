package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// startCluster returns a settled cluster of the members a, b, c and so on, with a zone for each letter of zones.
func startCluster(t *testing.T, partitions int, zones string) *moveRun {
	r := startMoves(t, partitions, 3, newRand(t))
	for i, zone := range zones {
		r.joinZone(string(rune('a'+i)), string(zone))
	}
	r.rest()
	return r
}

func (r *moveRun) primaries(id string) int {
	return countFunc(r.st.Partitions, func(p *internalv1.PartitionConfig) bool { return p.Primary == id })
}

// The replicas grow, and the disks follow each move. The small disk must never fill up, and the moves must end.
func TestReplicasLeaveASmallDisk(t *testing.T) {
	for _, zones := range []string{"xxxx", "xyzxyz"} {
		r := startCluster(t, 24, zones)
		capacity := map[string]int{"a": 1000}
		run := func(replicaBytes int) (changed bool) {
			before := r.st
			for range 100 {
				for _, m := range r.st.Members {
					data, total := replicaBytes*catalog.ReplicaCount(r.st, m.Id), capacity[m.Id]
					if total == 0 {
						total = 100_000
					}
					if data > total {
						t.Fatalf("zones %s: the disk of %s has overflowed with replicas of %d bytes", zones, m.Id, replicaBytes)
					}
					r.o.reports[m.Id] = &internalv1.NodeReport{Disk: &internalv1.DiskSpace{FreeBytes: uint64(total - data), DataBytes: uint64(data), ReserveBytes: 10}}
				}
				r.step()
			}
			return r.st != before
		}
		share := catalog.ReplicaCount(r.st, "a")
		for size := 10; size <= 300; size += 2 {
			run(size)
		}
		if n := catalog.ReplicaCount(r.st, "a"); n < 2 || n > 3 || run(300) {
			t.Errorf("zones %s: the small disk has %d replicas, or they still move:\n%s", zones, n, showState(r.st))
		}
		for _, p := range r.st.Partitions {
			inZones := map[string]bool{}
			for _, id := range p.InSync {
				_, m := catalog.FindMember(r.st, id)
				inZones[m.Zone] = true
			}
			if len(p.InSync) != 3 || len(inZones) != min(3, len(slices.Compact([]byte(zones)))) {
				t.Errorf("zones %s: %s", zones, showPartition(p))
			}
		}
		capacity["a"] = 0
		if run(300); catalog.ReplicaCount(r.st, "a") != share {
			t.Errorf("zones %s: the larger disk has not got its %d replicas back:\n%s", zones, share, showState(r.st))
		}
	}
}

func TestNothingMovesOnASharedDisk(t *testing.T) {
	r := startCluster(t, 16, "xxx")
	for i, id := range []string{"a", "b", "c", "d"} {
		r.o.reports[id] = &internalv1.NodeReport{Disk: &internalv1.DiskSpace{FreeBytes: uint64(1500 + i), DataBytes: 100_000, ReserveBytes: 1000}}
	}
	r.joinZone("d", "x")
	if r.rest(); catalog.ReplicaCount(r.st, "d") < 10 || !slices.EqualFunc(r.p.want(r.st, r.o), r.p.assigned, slices.Equal) {
		t.Errorf("the placement is not the ring's:\n%s", showState(r.st))
	}
}

// An absent member keeps its replicas, except in the partitions that have no quorum without it.
func TestAbsentMembers(t *testing.T) {
	r := startCluster(t, 24, "xyzxyz")
	before := r.st
	r.dies("a")
	r.set("a", stateAbsent)
	r.rest()
	for i, p := range r.st.Partitions {
		if !sameSet(p.Replicas, before.Partitions[i].Replicas) {
			t.Errorf("a replica was rebuilt during a reboot: %s", showPartition(p))
		}
	}
	r.dies("b")
	r.set("b", stateAbsent)
	r.rest()
	for i, p := range r.st.Partitions {
		was := before.Partitions[i].Replicas
		lostQuorum := slices.Contains(was, "a") && slices.Contains(was, "b")
		if len(p.InSync) < 2 || lostQuorum == sameSet(p.Replicas, was) {
			t.Errorf("it had %v: %s", was, showPartition(p))
		}
	}
}

func TestDownStates(t *testing.T) {
	now := time.Unix(1000, 0)
	tr := newTracker(DefaultConfig().Detection, now, now)
	tr.gone("b", now)
	for _, c := range []struct {
		down, maintenance time.Duration
		drain, replaced   bool
		want              healthState
	}{
		{down: time.Second, want: stateDown},
		{down: 5 * time.Minute, want: stateAbsent},
		{down: 10 * time.Minute, want: stateGone},
		{down: time.Hour, maintenance: 2 * time.Hour, want: stateAbsent},
		{down: 3 * time.Hour, maintenance: 2 * time.Hour, want: stateGone},
		{down: time.Minute, drain: true, want: stateGone},
		{down: time.Minute, maintenance: time.Hour, drain: true, want: stateAbsent},
		{down: time.Minute, replaced: true, want: stateGone},
	} {
		b := &internalv1.Member{Id: "b", State: dead, MaintenanceUntilUs: now.Add(c.maintenance).UnixMicro()}
		st := &internalv1.ClusterState{Members: []*internalv1.Member{{Id: "a", State: alive}, b}, Partitions: []*internalv1.PartitionConfig{{Replicas: []string{"a", "b"}}}}
		if c.drain {
			st.Members[0].State = draining
		}
		if c.replaced {
			st.Partitions[0].Replicas = []string{"a"}
		}
		if at := now.Add(c.down); tr.health(st, b, at, at.UnixMicro()).state != c.want {
			t.Errorf("%+v: got %v", c, tr.health(st, b, at, at.UnixMicro()))
		}
	}
}

// Each node's load follows its primaries, of which those that the ring gives to a are expensive.
func TestPrimariesLeaveABusyMember(t *testing.T) {
	r := startCluster(t, 48, "xxxx")
	ring, share, tr := r.st, r.primaries("a"), newTracker(DefaultConfig().Detection, r.o.now, r.o.now)
	run := func(d time.Duration, cost float32) (handovers int) {
		for end := r.o.now.Add(d); r.o.now.Before(end); r.o.now = r.o.now.Add(900 * time.Millisecond) {
			cpu, before := map[string]float32{}, r.st
			for i, p := range r.st.Partitions {
				if cpu[p.Primary] += 0.01; ring.Partitions[i].Primary == "a" {
					cpu[p.Primary] += cost
				}
			}
			r.o.relief = map[string]int{}
			for id, used := range cpu {
				r.o.reports[id] = &internalv1.NodeReport{Cpu: used}
				tr.life(ids.NodeID(id)).report, r.o.relief[id] = r.o.reports[id], tr.life(ids.NodeID(id)).relief.primaries
			}
			tr.observeLoad(r.st, r.o.now)
			r.step()
			for i, p := range r.st.Partitions {
				if !sameSet(p.Replicas, ring.Partitions[i].Replicas) {
					t.Fatalf("a replica has moved: %s", showPartition(p))
				} else if p.Primary != before.Partitions[i].Primary {
					handovers++
				}
			}
		}
		return handovers
	}
	cost := 0.95/float32(share) - 0.01
	if n := run(50*time.Second, cost); n != 0 {
		t.Errorf("a short peak has moved %d primaries", n)
	}
	if n := run(10*time.Minute, cost); n == 0 || n != share-r.primaries("a") || r.o.reports["a"].Cpu >= busyCPU {
		t.Errorf("after %d handovers, a leads %d of %d partitions and uses %v", n, r.primaries("a"), share, r.o.reports["a"].Cpu)
	}
	if n := run(time.Hour, cost); n != 0 {
		t.Errorf("%d more handovers under the same load", n)
	}
	if run(time.Hour, 0); r.primaries("a") != share {
		t.Errorf("without the load, a leads %d of %d partitions", r.primaries("a"), share)
	}
}

// The members join in the order of the zones. From three zones on, none may have a majority of the voters.
func TestVotersSpreadOverZones(t *testing.T) {
	for zones, want := range map[string]string{
		"xxxyyyzzz": "1 2 2", "xxxyyz": "1 2 2", "xxxyz": "1 1 1", "xxxxxyz": "1 1 1", "xxxyyy": "2 3", "xxxxxx": "5", "xxyz": "1 1 1", "xxxxxyzuvw": "1 1 1 1 1",
	} {
		r := startMoves(t, 1, 1, newRand(t))
		servers := []raft.Server{{ID: "a"}}
		for i, zone := range zones {
			r.joinZone(string(rune('a'+i)), string(zone))
			for n := 0; ; n++ {
				ch, ok := nextServerChange(r.st, servers, "a", r.o, func(string) bool { return true })
				at := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == ch.id })
				if !ok {
					break
				} else if n > 20 {
					t.Fatalf("%s: the changes do not end", zones)
				} else if ch.kind == addServer {
					servers = append(servers, raft.Server{ID: raft.ServerID(ch.id), Suffrage: raft.Nonvoter})
				} else {
					servers[at].Suffrage = map[serverChangeKind]raft.ServerSuffrage{promote: raft.Voter, demote: raft.Nonvoter}[ch.kind]
				}
			}
		}
		if got := strings.Trim(fmt.Sprint(slices.Sorted(maps.Values(countVotes(r.st, servers, r.o).byZone))), "[]"); got != want {
			t.Errorf("%s: the zones have %s voters, want %s", zones, got, want)
		}
	}
}

func TestGrownCount(t *testing.T) {
	partitions, got := 8, ""
	for nodes := 1; nodes <= 1000; nodes++ {
		if next := grownCount(partitions, nodes); next != partitions {
			partitions, got = next, got+fmt.Sprintf("%d:%d ", nodes, next)
		}
	}
	if want := "5:32 17:128 65:512 257:2048 "; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
