package health

import (
	"time"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Facts is what is known of a cluster at one moment. What isn't known is left out: it is no problem then.
type Facts struct {
	MaxPartitions int // the most that the cluster can grow to

	Leader       bool     // the cluster has one, and it answers
	Voters       int      // of Raft
	Missing      []string // voters that don't answer, while there is no leader
	Replicas     int      // wanted of each partition
	Shrunk       bool     // a node has been drained or removed
	Logins       bool     // clients have to log in
	Nodes        []Node
	Zones        []*millracev1.Zone
	Conflicts    []Problem // of diverged nodes and second clusters
	Partitions   []Partition
	Views        []View
	ViewCopies   []ViewCopies
	Differences  []Difference
	Streams      []Stream
	Loads        []Load
	Workloads    []Workload // the busy ones that could have more partitions
	Suspended    []Suspended
	Paused       []Paused
	Holds        []Hold
	Incomplete   []Incomplete
	Downstream   []IncompleteReader
	Tables       []Inconsistency
	Unmigrated   []UpgradeFinding
	Erasures     []BlockedErasure
	Unerased     map[string][]string // by relation, the places that a recent erasure has given up
	Recovery     Recovery
	Archives     []Archive
	Damage       []Damage
	Scrubs       []*millracev1.NodeScrub
	Connectors   []Connector
	Queues       []Queue
	FailingRules map[string][]string // by rule file

	Unauthorized []Unauthorized
	Deliveries   []Delivery // that have failed
	Secretless   []string   // receivers that were restored without their secrets

}

// Connector is a source or sink that cannot do its work now, or that has set rows aside.
type Connector struct {
	Name   string
	Sink   bool
	Failed bool          // the other system refuses; else it can't be reached
	Error  string        // of its last answer
	Behind time.Duration // of a sink's target; 0: not known

	Working     bool // it is neither failed nor disconnected
	DeadLetters bool // it has set rows aside
}

// Node is a member that hasn't been removed.
type Node struct {
	Name   string
	State  string        // as "millrace cluster status" says it: alive, suspect, dead ...
	Silent time.Duration // since its last sign of life
	Apart  []string      // nodes that it doesn't reach, though both run: others lead its partitions
	Slow   bool          // others lead its partitions, as it takes far longer for everything

	Primaries   int       // the partitions that it leads
	Cores       float64   // that it uses
	Processors  int       // that it may use; 0: not known
	Maintenance time.Time // when its maintenance ends; zero: it is not in maintenance

	Lossy   bool   // its links lose packets
	Lagging bool   // it delays commits as a follower
	Delay   string // how it delays writes without being bypassed

	DiskFree    uint64 // bytes, when the disk was looked at last; 0: not known
	DiskReserve uint64 // bytes below which the node takes no appends; 0: it lets the disk run full
	DiskShort   bool   // that is so
	LargestView string // the view or table that occupies the most, if these occupy more than the logs
	NoRoom      bool   // its disk is so full that the node only waits for room: it is silent but for saying so

	Held []uint32 // partitions whose copy here has acknowledged records that the primary's log lacks

	Key string // the value of its setting encryption_key; empty if unknown

	Exposed     bool // other machines can reach its client ports
	RequiresTLS bool
	Unprotected bool      // its ports take connections without TLS
	Unusable    string    // why its newest certificates aren't used
	Expiring    string    // the file with the certificate that has to be renewed
	Expires     time.Time // when that one expires
}

// Partition is one partition's replication.
type Partition struct {
	ID      uint32
	InSync  int
	Short   int  // of those in sync, on nodes whose disk is nearly full
	Copying bool // a replica is being made
	Stuck   bool // a replica moves to or from a node whose disk is nearly full
	Refuses bool // it takes no appends, or has no primary that answers
}

// View is a view that isn't live, or that is behind; others may be left out.
type View struct {
	Name     string
	State    string        // as SHOW VIEWS says it
	Error    string        // why, when it doesn't get on
	Lag      time.Duration // behind the newest tick
	WaitsFor string        // what holds it up; empty: not known
	Missing  int           // partitions that no node answers for, so that it waits for them

	Replacing string // set for a pending replacement that has failed: the view that the statement replaces
}

// Stream is what came into a stream.
type Stream struct {
	Name           string
	Appended, Dead uint64        // records that came within Window, and those of them that don't decode
	Quiet          time.Duration // since the last record, or since the stream was made; only with QuietAfter
	QuietAfter     time.Duration // how long a source may be quiet; 0: as long as it likes
}

// States of a partition, as Partition.State tells them.
const (
	Whole           = "whole"
	UnderReplicated = "under_replicated"
	Refusing        = "refusing"
)

// State judges a partition: wanted is how many replicas it should have.
func (p Partition) State(wanted int) string {
	switch {
	case p.Refuses, p.full(wanted):
		return Refusing
	case p.InSync < wanted:
		return UnderReplicated
	}
	return Whole
}

// full tells whether the disks of so many replicas are nearly full that the others are too few for a commit.
func (p Partition) full(wanted int) bool { return p.Short > 0 && p.InSync-p.Short < wanted/2+1 }

// Wanted is how many replicas each partition should have: no more than there are nodes to hold them, those that are dead among
// them until they are removed.
func (f *Facts) Wanted() int {
	n := 0
	for _, m := range f.Nodes {
		if m.State != "draining" && m.State != "drained" {
			n++
		}
	}
	return min(f.Replicas, max(n, 1))
}
