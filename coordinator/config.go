package coordinator

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/network"
	"github.com/millrace/millrace/internal/ticks"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Config is how a node takes part in its cluster.
type Config struct {
	Name   string  // label; empty: made from the node's id
	Zone   string  // failure zone; empty: none
	Weight float64 // share of the partitions relative to the others; 0 means 1

	Encrypted bool // the node has an encryption key

	GRPC string   // HOST:PORT at which peers and clients reach this node
	HTTP string   // HOST:PORT, for others to see; may be empty
	PG   string   // HOST:PORT of PostgreSQL's protocol, for others to see; may be empty
	Join []string // gossip addresses of peers; empty: without earlier data the node makes a cluster of its own

	// Partitions and Replicas shape the cluster that this node makes when it makes one; else they are ignored.
	Partitions int // 1 to 4096; Grow raises it later
	Replicas   int // target; a smaller cluster keeps as many copies as it has nodes
	// AddsPartitions makes the leaders of that cluster add partitions as nodes join.
	AddsPartitions bool
	// Access is who may log in to that cluster; nil: nobody has to.
	Access *internalv1.Access

	// Gossip is the port for gossip, from ListenGossip; Run closes it.
	Gossip *GossipSockets
	// Stream carries Raft's traffic; the coordinator closes it. Its address must be GRPC's.
	Stream raft.StreamLayer
	// Dial makes the connection to a peer's gRPC address; the coordinator keeps and closes it.
	Dial func(addr string) (*grpc.ClientConn, error)
	// Knock opens and closes a TCP connection to addr: a refusal tells a dead process from a slow one.
	Knock func(ctx context.Context, addr string) error
	// LogEnds asks a member how long its log of a partition is; of two in-sync members the one with the higher number
	// is the longer. Nil: all are taken to be equal.
	LogEnds func(ctx context.Context, node ids.NodeID, p ids.PartitionID) (uint64, error)
	// VerifyLog returns nil when the primary of a configuration has verified its log, and needs no batch of another replica. It may be nil.
	VerifyLog func(ctx context.Context, cfg *internalv1.PartitionConfig) error

	// Check tells whether every node could act upon the definitions that st has and was hasn't, before the command that leads from one
	// to the other is proposed: once that is in Raft's log, each node has to. Nil: it could.
	Check func(was, st *internalv1.ClusterState) error

	// WallOffset is added to this node's wall clock, to simulate skew.
	WallOffset time.Duration

	Raft      RaftConfig
	Ticks     TickConfig
	Detection DetectionConfig
	Moves     MoveConfig

	// Version is the cluster version that the node advertises; 0 is this release's. Tests lower it to act as the previous release.
	Version uint32
}

// RaftConfig is Raft's pace.
type RaftConfig struct {
	Heartbeat time.Duration // a follower that heard nothing for so long stands for election; the leader sends ten in that time
	Rest      time.Duration // between two heartbeats while the cluster rests
	Election  time.Duration // a candidate tries again after it
	Lease     time.Duration // a leader that reached no majority for so long steps down; at most Heartbeat
	// Commit is how long a follower may not know that the last entry is committed; the leader hurries it along where it matters.
	Commit            time.Duration
	SnapshotInterval  time.Duration // between checks whether a snapshot is due
	SnapshotThreshold uint64        // entries since the last snapshot that make one due; a start replays them, each in time linear in the catalog
	TrailingLogs      uint64        // entries kept behind a snapshot, for followers that lag
}

// TickConfig is the pace of ticks.
type TickConfig struct {
	// Clock, if not nil, replaces the wall clock of a single node. While it stands still, each tick is one Step after the last.
	Clock func() time.Time

	Fast  time.Duration // while somebody waits for what is appended, and the cluster keeps up with it
	Full  time.Duration // while it is full, or what is appended goes on to other systems; between the two as it fills
	Lazy  time.Duration // while nobody waits for what is appended, unless LazyBytes come to a node in less; at least Full
	Quiet time.Duration // while nothing is appended; at least Full
	Still time.Duration // the same once that has lasted for StillAfter, and no node says that somebody waits for ticks
	// PerNode is the shortest interval for each node with primaries. A tick with rows can cost a message for each pair of them, so this
	// bounds a node's messages per second in a cluster of any size.
	PerNode time.Duration
	Hold    time.Duration // how long the pace stays up after the last append
	// StillAfter is how long nothing was appended, asked for or changed before ticks go at the pace of Still.
	StillAfter time.Duration
	LazyBytes  uint64
	// Step, unless it is 0, makes all ticks multiples of it. It must be well below Fast.
	Step ids.Tick
	// Window is how far ahead of the clock ticks are reserved, and so how far a new leader's may jump ahead of it.
	Window       time.Duration
	FullPending  uint64        // bytes appended and not yet committed at which a node counts as full
	FullBehind   uint32        // ticks a node may be behind with its work before it counts as full
	ReportActive time.Duration // a node reports at most so often while it is appended to
	ReportQuiet  time.Duration // and at least so often
}

// DetectionConfig says when a silent node is given up.
type DetectionConfig struct {
	SuspectAfter  time.Duration // without a sign of life: the leader begins to probe
	ProbeInterval time.Duration
	ProbeTimeout  time.Duration
	Refusals      int           // refused connections in a row that show a dead process
	RefusedFor    time.Duration // and how long they must have gone on; also the time between the first probes after a stream has broken
	DownAfter     time.Duration // without a sign of life, probes failing: its partitions fail over
	// A member that has not been silent for SteadyFor is down after QuickDownAfter instead, and its first probes time out after QuickProbeTimeout.
	SteadyFor, QuickDownAfter, QuickProbeTimeout time.Duration

	ReportLate    time.Duration // without a report: that it answers Raft's heartbeats is no sign of life any more
	NoReportAfter time.Duration // it answers probes but has sent no report for so long: it is sick, its partitions fail over
	NoAnswerAfter time.Duration // it reports, but nobody can reach it for so long, as behind a firewall: the same
	// StartGrace is how long after this process began members that it hasn't seen yet aren't judged: when all nodes
	// start at once some are later than others.
	StartGrace   time.Duration
	DeadAfter    time.Duration // down for so long, and gossip agrees: the member is declared dead
	DeadAnyway   time.Duration // down for so long: whatever gossip says
	AbsentAfter  time.Duration // down for so long: see stateAbsent
	ReplaceAfter time.Duration // down for so long, and not in maintenance: see stateGone
}

// MoveConfig throttles the movement of partitions.
type MoveConfig struct {
	CopiesPerNode int           // partitions that a node copies at once
	QuickCopies   int           // the same while its copies are done within QuickCopy, as those of small partitions are
	QuickCopy     time.Duration // a copy that takes longer ends the haste
	Handovers     int           // to or from one node at once
	HandoverLimit time.Duration // a handover that takes longer is canceled, or becomes a failover
	Interval      time.Duration // between looks at what to do, beside every change
}

// DefaultConfig returns the defaults; Gossip and Stream are still to be set.
func DefaultConfig() Config {
	return Config{
		Weight: 1, GRPC: "127.0.0.1:7070", HTTP: "127.0.0.1:7080",
		Partitions: 8, Replicas: 3,
		Dial: dialInsecure, Knock: KnockOn(network.System{}),
		Raft: RaftConfig{
			Heartbeat: 750 * time.Millisecond, Rest: 280 * time.Millisecond, Election: 750 * time.Millisecond, Lease: 750 * time.Millisecond,
			Commit: 2 * time.Second, SnapshotInterval: 5 * time.Second, SnapshotThreshold: 256, TrailingLogs: 1024,
		},
		Ticks: TickConfig{
			Fast: 2 * time.Millisecond, Full: 20 * time.Millisecond, Lazy: 250 * time.Millisecond, Quiet: 100 * time.Millisecond, LazyBytes: 1 << 20,
			Still: 560 * time.Millisecond, Hold: 50 * time.Millisecond, StillAfter: time.Second, Window: 3 * time.Second,
			FullPending: 8 << 20, FullBehind: 32, PerNode: ticks.PerNode,
			ReportActive: 10 * time.Millisecond, ReportQuiet: 610 * time.Millisecond,
		},
		Detection: DetectionConfig{
			SuspectAfter: 500 * time.Millisecond, ProbeInterval: 50 * time.Millisecond, ProbeTimeout: 500 * time.Millisecond,
			Refusals: 2, RefusedFor: 3 * time.Millisecond, DownAfter: 2 * time.Second, ReportLate: time.Second, NoReportAfter: 10 * time.Second, NoAnswerAfter: 5 * time.Second,
			SteadyFor: 10 * time.Second, QuickDownAfter: 800 * time.Millisecond, QuickProbeTimeout: 150 * time.Millisecond,
			StartGrace: 5 * time.Second, DeadAfter: 3 * time.Second, DeadAnyway: 15 * time.Second, AbsentAfter: 30 * time.Second, ReplaceAfter: 10 * time.Minute,
		},
		Moves: MoveConfig{CopiesPerNode: 1, QuickCopies: 32, QuickCopy: time.Second, Handovers: 64, HandoverLimit: 10 * time.Second, Interval: 250 * time.Millisecond},
	}
}

// Validate tells what can't work.
func (c *Config) Validate() error {
	var errs []error
	bad := func(cond bool, format string, args ...any) {
		if cond {
			errs = append(errs, fault.New(fault.Invalid, format, args...))
		}
	}
	bad(c.Stream == nil, "no stream layer for Raft")
	bad(c.Gossip == nil, "no sockets for gossip")
	bad(c.Dial == nil || c.Knock == nil, "no way to dial peers")
	bad(c.Partitions < 1 || c.Partitions > catalog.MaxPartitions, "partitions: %d is not between 1 and %d", c.Partitions, catalog.MaxPartitions)
	bad(c.Replicas < 1 || c.Replicas > catalog.MaxReplicas, "replicas: %d is not between 1 and %d", c.Replicas, catalog.MaxReplicas)
	bad(len(c.Name) > catalog.MaxName, "name: longer than %d bytes", catalog.MaxName)
	bad(len(c.Zone) > catalog.MaxName, "zone: longer than %d bytes", catalog.MaxName)
	bad(len(c.Join) > maxJoin, "join: more than %d addresses", maxJoin)
	if _, _, err := splitAddress(c.GRPC); err != nil {
		errs = append(errs, err)
	}
	for _, j := range c.Join {
		if _, _, err := splitAddress(j); err != nil {
			errs = append(errs, err)
		}
	}
	r, t, d, m := c.Raft, c.Ticks, c.Detection, c.Moves
	bad(r.Heartbeat < 50*time.Millisecond || r.Election < r.Heartbeat || r.Lease > r.Heartbeat || r.Lease < 50*time.Millisecond,
		"raft: heartbeat %v, election %v, lease %v: 50ms <= lease <= heartbeat <= election", r.Heartbeat, r.Election, r.Lease)
	bad(r.Rest <= 0 || r.Lease < r.Rest*5/2, "raft: idle heartbeats are sent every %v, so a lease of %v is too short for a busy machine", r.Rest, r.Lease)
	bad(r.Commit < time.Millisecond || r.SnapshotInterval < time.Second, "raft: commit below 1ms or snapshot interval below 1s")
	bad(t.Fast < 100*time.Microsecond || t.Full < t.Fast || t.Lazy < t.Full || t.Quiet < t.Full || t.Still < max(t.Lazy, t.Quiet),
		"ticks: 100us <= fast <= full <= lazy and quiet <= still")
	bad(t.Window < 5*t.Still, "ticks: a window of %v is shorter than five still ticks", t.Window)
	bad(t.FullPending == 0 || t.LazyBytes == 0 || t.FullBehind == 0 || t.ReportActive <= 0 || t.ReportQuiet <= 0, "ticks: a limit is 0")
	bad(withTick(t.ReportQuiet) > t.Still || t.ReportQuiet < t.Still, "ticks: the report interval %v is not compatible with the tick interval %v", t.ReportQuiet, t.Still)
	bad(d.SuspectAfter < r.Rest*4/3, "detection: suspicion after %v is too early for heartbeats every %v", d.SuspectAfter, r.Rest)
	bad(d.ReportLate < t.ReportQuiet*4/3, "detection: reports count as late after %v, but are sent only every %v", d.ReportLate, t.ReportQuiet)
	bad(d.ProbeInterval <= 0 || d.ProbeTimeout <= 0 || d.Refusals < 1, "detection: a probe's setting is 0")
	bad(d.QuickProbeTimeout <= 0 || d.QuickDownAfter < d.SuspectAfter, "detection: quick probes need a timeout, and suspect <= quick down")
	bad(d.DownAfter < d.SuspectAfter || min(d.NoReportAfter, d.NoAnswerAfter) < d.DownAfter || d.DeadAnyway < d.DeadAfter, "detection: suspect <= down <= no report and no answer, dead <= dead anyway")
	bad(d.ReplaceAfter < d.AbsentAfter, "detection: absent <= replace")
	bad(m.CopiesPerNode < 1 || m.QuickCopies < m.CopiesPerNode || m.QuickCopy <= 0 || m.Handovers < 1 || m.HandoverLimit <= 0 || m.Interval <= 0, "moves: a limit is 0")
	return errors.Join(errs...)
}

const maxJoin = 64

func splitAddress(addr string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(addr)
	if err == nil {
		port, err = strconv.Atoi(p)
	}
	if err != nil || port < 0 || port > 65535 || len(addr) > catalog.MaxAddress {
		return "", 0, fault.New(fault.Invalid, "%q is not an address; use HOST:PORT", catalog.OneLine(addr))
	}
	return host, port, nil
}

func dialInsecure(addr string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: time.Second,
		}))
}

// KnockOn returns a Config.Knock that uses a network.
func KnockOn(n network.Network) func(ctx context.Context, addr string) error {
	return func(ctx context.Context, addr string) error {
		c, err := n.Dial(ctx, addr, 0)
		if err != nil {
			return err
		}
		return c.Close()
	}
}
