package health

import (
	"fmt"
	"slices"
)

// Saturated is the problem that an object uses all that its partitions can give, while other nodes are idle.
const Saturated = "saturated"

const (
	// fullUse is the fraction of its processors from which a node, or an object's part of it, is saturated.
	fullUse = 0.7
	// idleUse is the fraction of its processors below which a node is idle.
	idleUse = 0.5
	// wideningCopies is how many times the size of a table or view each node must have free, for the copy and its compactions.
	wideningCopies = 3
)

// Workload is the work of a stream, table or view on the nodes that lead its partitions.
type Workload struct {
	Kind, Name string // Kind is "stream", "table" or "view"
	Partitions int
	Statement  string           // widens it
	Obstacle   string           // why a table or view cannot be widened, if that is known
	Bytes      uint64           // of a table's or view's state
	Shares     map[string]Share // by the name of the node
}

// Share is the part of a Workload on one node.
type Share struct {
	Partitions int
	Cores      float64 // of a table or view; of a stream, those of its busiest reader that is wider
	Appends    float64 // its fraction of the records that the node has accepted
}

// Widening returns the statement that the cluster runs by itself if the problem lasts, or "".
func (p Problem) Widening() string { return p.widening }

// saturations reports the saturated workloads, except those with a hot key, which more partitions would not help.
func saturations(f Facts, skewed []Problem) (out []Problem) {
	for _, w := range f.Workloads {
		if !w.saturates(f.Nodes) || slices.ContainsFunc(skewed, func(p Problem) bool { return p.Object == w.Name }) {
			continue
		}
		p := Problem{Name: Saturated, Object: w.Name, Severity: Warning,
			Text: fmt.Sprintf("%s %s uses all the CPU time that its partitions (%d) can get, while other nodes are idle", w.Kind, w.Name, w.Partitions)}
		full := slices.IndexFunc(f.Nodes, func(n Node) bool {
			return n.State == "alive" && n.DiskFree < DiskReserve*n.DiskReserve+wideningCopies*w.Bytes
		})
		switch {
		case w.Kind == "stream":
			p.Advice = fmt.Sprintf("run %s; Kafka consumers may see a key's records out of order around that moment", w.Statement)
		case w.Obstacle != "":
			p.Advice = "it cannot be widened: " + w.Obstacle
		case full >= 0:
			p.Advice = fmt.Sprintf("free disk space on node %s, which has too little for the copy that widening needs", f.Nodes[full].Name)
		default:
			p.Advice, p.widening = "the cluster widens it; if the problem remains, run "+w.Statement, w.Statement
		}
		out = append(out, p)
	}
	return out
}

// saturates reports whether the workload is limited by its partitions, and some other node could take a part of it. A partition does its work on
// one core at a time. Appends have no meter, so they count where they are most of the traffic of a saturated node.
func (w Workload) saturates(nodes []Node) bool {
	var used, available float64
	appending, idle := 0, false
	for _, n := range nodes {
		share, leads := w.Shares[n.Name]
		if !leads {
			idle = idle || n.State == "alive" && n.Primaries > 0 && n.Cores < idleUse*float64(n.Processors)
			continue
		}
		if n.Processors == 0 { // it has not answered
			return false
		}
		used, available = used+share.Cores, available+float64(min(share.Partitions, n.Processors))
		if share.Appends >= 0.5 && n.Cores >= fullUse*float64(n.Processors) {
			appending += share.Partitions
		}
	}
	return idle && (used >= fullUse*available || 2*appending > w.Partitions)
}
