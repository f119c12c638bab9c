package fetch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Node is the broker that serves the requests. Its methods identify a topic by its name or, if that is empty, by its ID.
type Node interface {
	// Topic returns the newest state of a topic, or nil if it does not exist.
	Topic(name string, id [16]byte) Topic
	// OtherLeader returns the leader of a partition and its epoch. ok is false if there is no leader, or it is this node.
	OtherLeader(name string, id [16]byte, index int32) (leader kmsg.FetchResponseBroker, epoch int32, ok bool)
	// Zone returns the node's zone, which may be empty.
	Zone() string
	// ConfirmLeadership reports whether the node could confirm that it knows the current leaders.
	ConfirmLeadership(ctx context.Context) bool
	// ReadErrorCode returns Kafka's error code for a failure to read a log.
	ReadErrorCode(err error) int16
}

// Topic is an immutable state of a topic. An index is the number of one of its partitions.
type Topic interface {
	// Has reports whether the topic has a partition.
	Has(index int32) bool
	// Place returns the cluster's partition, and the log in it, that store a partition of the topic.
	Place(index int32) (ids.PartitionID, ids.StreamID)
	// Replicas returns the replicas of a partition, and all nodes that clients can use as brokers.
	Replicas(index int32) (*internalv1.PartitionConfig, map[ids.NodeID]*internalv1.Member)
	// HoldsOffsets reports whether the topic is __consumer_offsets, which only leaders serve.
	HoldsOffsets() bool
	// Body returns a batch in Kafka's format, and its checksum. If stable is false, the body is valid only during the read that returned b.
	Body(index int32, b *logformat.Batch) (body []byte, crc uint32, stable bool, err error)
}

// Client is the sender of a request.
type Client interface {
	// MayRead reports whether the client has the privilege to read a topic.
	MayRead(name string, id [16]byte) bool
}

// Config has the dependencies of a Service.
type Config struct {
	Node        Node
	Logs        *partition.Host
	Policy      func() *access.Policy     // a waiting request checks privileges again when this returns another pointer
	Changed     func() <-chan struct{}    // returns a channel that is closed when the cluster's state changes
	Fresh       func(time.Duration) error // fails if no tick has arrived for that long
	MemoryBytes int64                     // bounds the records in all unsent responses
}

// Service serves the Fetch requests of all connections to a node. It is safe for concurrent use.
type Service struct {
	cfg          Config
	memory       *budget
	sessionParts atomic.Int64 // in the sessions of all connections

	sameZone, otherZone, unknownZone atomic.Uint64
}

// New returns a Service. It starts no goroutine.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, memory: newBudget(cfg.MemoryBytes)}
}

// Conn holds the fetch sessions and the redirects of one connection, for one request at a time. The zero value is ready to use.
type Conn struct {
	sessions  fetchSessions
	redirects redirects
}

// Close ends the connection's sessions.
func (c *Conn) Close() { c.sessions.closeAll() }

// Stats are the metrics of a Service.
type Stats struct {
	// The total bytes of records for consumers in the node's zone, in another zone, and where either zone is not set.
	SameZoneBytes, OtherZoneBytes, UnknownZoneBytes uint64

	HeldBytes         int64 // of records in unsent responses
	SessionPartitions int64 // in all open sessions
}

// Stats returns the current metrics.
func (s *Service) Stats() Stats {
	return Stats{
		SameZoneBytes: s.sameZone.Load(), OtherZoneBytes: s.otherZone.Load(), UnknownZoneBytes: s.unknownZone.Load(),
		HeldBytes: s.memory.used(), SessionPartitions: s.sessionParts.Load(),
	}
}
