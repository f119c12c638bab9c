package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// ZoneAtRisk is the problem that the loss of a zone would stop the cluster, or some of its partitions.
const ZoneAtRisk = "zone_at_risk"

// Zones returns the zones of a cluster, and what the loss of each would stop now. It returns nil for fewer than two zones.
func Zones(st *internalv1.ClusterState) []*millracev1.Zone {
	zones := map[string]*millracev1.Zone{}
	for _, m := range st.Members {
		if m.State == internalv1.MemberState_MEMBER_STATE_REMOVED || m.State == internalv1.MemberState_MEMBER_STATE_DRAINED && !m.Voter {
			continue
		}
		if zones[m.Zone] == nil {
			zones[m.Zone] = &millracev1.Zone{Name: m.Zone}
		}
		if zones[m.Zone].Nodes++; m.Voter {
			zones[m.Zone].Voters++
		}
	}
	if len(zones) < 2 {
		return nil
	}
	var out []*millracev1.Zone
	for _, name := range slices.Sorted(maps.Keys(zones)) {
		zones[name].Risk = zoneRisk(st, name)
		out = append(out, zones[name])
	}
	return out
}

// zoneRisk describes the worst consequence of losing a zone in addition to the dead nodes, or returns "".
func zoneRisk(st *internalv1.ClusterState, zone string) string {
	survives, voters, survivingVoters := map[string]bool{}, 0, 0
	for _, m := range st.Members {
		survives[m.Id] = m.Zone != zone && m.State != internalv1.MemberState_MEMBER_STATE_DEAD
		if m.Voter {
			if voters++; survives[m.Id] {
				survivingVoters++
			}
		}
	}
	if survivingVoters <= voters/2 {
		return fmt.Sprintf("only %d of %d voters would remain, so the cluster would have no leader", survivingVoters, voters)
	}
	lost, refusing := 0, 0
	for _, p := range st.Partitions {
		left := slices.DeleteFunc(slices.Clone(p.Replicas), func(id string) bool { return !survives[id] })
		if !slices.ContainsFunc(p.InSync, func(id string) bool { return survives[id] }) {
			lost++
		} else if len(left) < catalog.MinInSync(st.Replicas, len(p.Replicas)) {
			refusing++
		}
	}
	switch {
	case lost > 0:
		return fmt.Sprintf("%d of %d partitions would have no complete replica", lost, len(st.Partitions))
	case refusing > 0:
		return fmt.Sprintf("%d of %d partitions would reject appends", refusing, len(st.Partitions))
	}
	return ""
}

// zoneProblems reports the zones that the cluster depends on. A missing node or a move has a report of its own, and puts zones at risk only for a time.
func zoneProblems(f Facts) (out []Problem) {
	if !f.Leader || slices.ContainsFunc(f.Nodes, Node.Silenced) || slices.ContainsFunc(f.Partitions, func(p Partition) bool { return p.Copying }) {
		return nil
	}
	for _, z := range f.Zones {
		if z.Risk == "" {
			continue
		}
		what := "zone " + z.Name
		if z.Name == "" {
			what = "the nodes without a zone"
		}
		out = append(out, Problem{Name: ZoneAtRisk, Object: z.Name, Severity: Warning,
			Text:   fmt.Sprintf("the cluster would not survive the loss of %s: %s", what, z.Risk),
			Advice: "run nodes in at least three zones, with at least three replicas and enough free disk space in each zone"})
	}
	return out
}
