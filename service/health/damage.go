package health

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/damage"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Names of the problems of stored data.
const (
	DataDamaged       = "data_damaged"
	DataRepaired      = "data_repaired"
	DiskFailing       = "disk_failing"
	ScrubOverdue      = "scrub_overdue"
	RedundancyReduced = "redundancy_reduced"
)

// namedDamage bounds the locations that one problem names.
const namedDamage = 5

// DamageProblems returns the problems of one node's stored data.
func DamageProblems(n *millracev1.NodeScrub) (out []Problem) {
	by := map[damage.State][]*millracev1.Damage{}
	for _, d := range n.GetDamage() {
		by[damage.State(d.State)] = append(by[damage.State(d.State)], d)
	}
	add := func(name, severity, text, advice string) {
		out = append(out, Problem{Name: name, Object: n.Node, Severity: severity, Text: "node " + n.Node + " " + text, Advice: advice})
	}
	if lost := by[damage.Irreparable]; len(lost) > 0 {
		add(DataDamaged, Critical, "has damaged data of which no good copy exists: "+locations(lost),
			`restore a backup, or run "millrace cluster salvage" to see what is lost, and add --unsafe to give that up and return the rest to service`)
	} else if open := by[damage.Repairing]; len(open) > 0 {
		add(DataDamaged, Critical, "has damaged data that is not repaired yet: "+locations(open),
			`start any stopped nodes, because the repair needs another replica; "millrace cluster scrub --status" shows the details`)
	}
	if repaired := by[damage.Repaired]; len(repaired) > 0 {
		add(DataRepaired, Warning, "has repaired damaged data, and nothing was lost: "+locations(repaired),
			`check the node's disk and memory, and run "millrace cluster scrub" until it reports no damage`)
	}
	if n.GetDiskFailing() {
		add(DiskFailing, Warning, "has found damaged data repeatedly within a week, so its disk is probably failing",
			fmt.Sprintf(`add a node with a new disk, then run "millrace cluster drain %s --remove"`, n.Node))
	}
	if n.GetOverdue() {
		add(ScrubOverdue, Warning, "has data that it has not verified for a week",
			`run "millrace cluster scrub", which reports any error; raise --scrub-rate if a scrub takes days`)
	}
	return out
}

func locations(all []*millracev1.Damage) string {
	var texts []string
	for _, d := range all[:min(len(all), namedDamage)] {
		texts = append(texts, Location(d))
	}
	if len(all) > namedDamage {
		texts = append(texts, fmt.Sprintf("and %d more", len(all)-namedDamage))
	}
	return strings.Join(texts, "; ")
}

// Location describes damaged data in words.
func Location(d *millracev1.Damage) string {
	partition := fmt.Sprint("partition ", d.GetPartition())
	switch kind := damage.Kind(d.Kind); {
	case kind == damage.File:
		return "the file " + d.File
	case kind == damage.ViewState:
		return fmt.Sprintf("the state of %s in %s", d.Object, partition)
	case d.Object == "":
		return "the log of " + partition
	case d.EndOffset <= d.StartOffset:
		return fmt.Sprintf("the log of %s in %s", d.Object, partition)
	}
	return fmt.Sprintf("offsets %d to %d of %s in %s", d.StartOffset, d.EndOffset-1, d.Object, partition)
}

// redundancy reports a cluster that drains or removals have left with fewer nodes than replicas. A cluster that never had more is as its operator
// has set it up.
func redundancy(f Facts) []Problem {
	if !f.Shrunk || f.Wanted() >= f.Replicas {
		return nil
	}
	return []Problem{{Name: RedundancyReduced, Severity: Warning, Text: "nodes were drained or removed, so " + FewerCopies(f.Wanted(), f.Replicas),
		Advice: `add nodes with "millrace serve --data DIR --join ADDRESS"`}}
}

// FewerCopies describes the risk of having fewer copies of each partition than the target.
func FewerCopies(copies, target int) string {
	text := fmt.Sprintf("each partition has only %d of %d replicas", copies, target)
	switch copies {
	case 1:
		text += ": the loss of one disk loses data"
	case 2:
		text += ": the failure of one node stops all writes"
	}
	return text
}
