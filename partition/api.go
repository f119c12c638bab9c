package partition

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// LSN numbers the entries of a partition's log, all streams together: 1, 2, ... 0 is before the first.
type LSN uint64

// AppendRequest is one batch for one partition. The batch isn't copied and must not change until done was called.
type AppendRequest struct {
	Partition ids.PartitionID
	Stream    ids.StreamID
	Batch     *millracev1.Batch
	SeenTick  ids.Tick // the highest tick that the client has seen: the batch is stamped no lower
	// UnchangedSince, if not 0, is a closed tick: the batch is refused (fault.Conflict, ReasonChanged) when the stream
	// has any record here that is stamped above it.
	UnchangedSince ids.Tick
	// Keys are hashes of the keys that a table's batch changes. With UnchangedSince only their records must not be above the tick, nor those of a
	// transaction that hasn't ended; without keys, nobody's.
	Keys []uint64
	// Transaction, if not 0, is one of this cluster's own, of 63 bits, that the batch belongs to: its records count once that is committed, and at its
	// tick. Such a batch has no producer; it isn't to be sent twice. See TransactionEnd.
	Transaction uint64
	// Claims, if not nil, are those of the transaction that come with this batch, instead of Keys.
	Claims *Claims
	// Ends are logs in which a transaction of a Kafka producer is to end with this one: see Marker. The cluster's other transactions keep off those of tables,
	// as what they have read would be overwritten: the batch waits for them, and they are refused for now, or as ReasonChanged.
	// In the first batch of a bulk transaction (see IsBulk), they are the tables that it locks against all other writers.
	Ends []ids.StreamID
	// Prepares says that it is the transaction's last batch of the stream here.
	Prepares bool
	// Urgent lets a batch pass those that wait for a tick, which may wait for what it says. It isn't bounded by what is in flight, and taken
	// also when the disk is nearly full: no tick would close before it has room, and nobody could read.
	Urgent bool
	// Generated says that the batch holds no records: readers make its Count records from their offsets. It must begin at Base:
	// else it is refused (fault.Conflict, ReasonChanged).
	Generated bool
	Base      ids.Offset
	// Kafka says that the payload is the body of a Kafka record batch without a producer, which can carry headers and timestamps. The batch's
	// Compression is ignored, and its UncompressedBytes is the size of the unpacked records.
	Kafka bool
	// Checked says that this process has compared the payload with its checksum, or made both.
	Checked bool
}

// ReasonChanged is the reason of a conditional append's refusal.
const ReasonChanged = "CHANGED_SINCE"

// ReasonEnded is the reason of the refusal of a batch whose transaction has ended.
const ReasonEnded = "TRANSACTION_ENDED"

// ReasonNotOpen is the reason of the refusal of a batch for which the partition's new primary has no tick yet: it is in no log.
const ReasonNotOpen = "NOT_OPEN"

// ReasonRemoved is the reason of the error for records that retention has removed.
const ReasonRemoved = "RECORDS_REMOVED"

// AppendResult tells where a batch went.
type AppendResult struct {
	BaseOffset ids.Offset
	Count      uint32
	Tick       ids.Tick
	Duplicate  bool // it was there already; the rest is as it was then

	// Bound, of a batch that prepares a transaction: it may count from any tick on that isn't below, and in no partition's Closing is such a tick
	// before it has ended there. Epoch is the partition's.
	Bound ids.Tick
	Epoch ids.Epoch
}

// Batch is one batch of a log.
type Batch struct {
	BaseOffset        ids.Offset
	Count             uint32
	Tick              ids.Tick
	Epoch             ids.Epoch
	TimeMicros        int64 // when the primary took it, microseconds since the Unix epoch; never decreases in a partition
	ProducerID        uint64
	Sequence          uint64
	Compression       millracev1.Compression
	UncompressedBytes uint32
	Payload           []byte
	CRC               uint32 // of the payload, CRC-32C
	Kept              bool   // the payload is in memory anyhow, and stays as it is after the read
	Schema            uint32 // which of the stream's schemas the records are read by

	// Kafka: the payload is the body of a record batch of Kafka's clients; see internal/recordbatch. Compression and UncompressedBytes say
	// nothing then, and ProducerID is the client's.
	Kafka bool
	// Transactions are those of Kafka's producers and this cluster's own, of which ProducerID is the transaction's.
	Transactional bool
	Control       bool // a marker, one offset, which ends a transaction of ProducerID; it holds no records
	// Committed, of a marker: it commits, so that the producer's transactional batches from First up to the marker count. First is the
	// marker's own offset where the transaction has nothing in this log.
	Committed    bool
	First        ids.Offset
	MaxTimestamp int64 // the highest of all records' timestamps up to the batch's end, milliseconds since the Unix epoch
}

// Raw returns the encoded Records, decompressed. It may use dst's memory; of a batch that isn't compressed it returns
// the payload itself. Corrupted when the payload doesn't decompress to what the header says.
func (b *Batch) Raw(dst []byte) ([]byte, error) {
	if b.Compression == millracev1.Compression_COMPRESSION_NONE {
		return b.Payload, nil
	}
	return formats.Decompress(dst[:0], b.Payload, b.Compression, int(b.UncompressedBytes))
}

// LogEnd is the extent of a stream's log in a partition, as far as it is committed.
type LogEnd struct {
	Start    ids.Offset // of the first record
	Local    ids.Offset // of the first record on this node's disk; those before it are in the archive
	End      ids.Offset // after the last record
	LastTick ids.Tick   // of the last batch ever committed; 0: none
	Bytes    int64      // of the payloads on this node's disk; see Host.Usage
	// Settled: the primary is here and has heard all in-sync members since it took over, so that everything acknowledged
	// before is below End. A primary that has just started knows less at first.
	Settled bool

	Received     ids.Offset // after the last record that this replica has, committed or not
	Stable       ids.Offset // the first offset of the oldest transaction that hasn't ended; End when there is none
	MaxTimestamp int64      // the highest of all records' timestamps, milliseconds since the Unix epoch
	Epoch        ids.Epoch  // the partition's, as this node knows it
	LeaderSince  ids.Epoch  // this node has been the primary from this epoch on without a break; 0: it isn't
}

// Role is what a replica does.
type Role uint8

const (
	RoleNone     Role = iota // waits for a configuration as new as what it has seen
	RolePrimary              // orders appends
	RoleFollower             // in sync
	RoleLearner              // copies
	RoleFailed               // its copy is damaged, or held; it serves nothing
)

var roleNames = [...]string{"none", "primary", "follower", "learner", "failed"}

func (r Role) String() string { return roleNames[r] }

// ReplicaStatus describes one replica of this node.
type ReplicaStatus struct {
	Partition ids.PartitionID
	Role      Role
	Epoch     ids.Epoch
	Last      LSN // of its log
	Commit    LSN
	Open      ids.Tick // primary: stamped on appends now; 0: not open yet
	Closed    ids.Tick // primary
	EndBytes  int64    // payloads retained, all streams
	Err       error    // RoleFailed: why
	Held      bool     // RoleFailed: its copy is whole, and has what the primary's log lacks
	Learners  []LearnerStatus
	Refuses   bool // primary: it takes no appends, as too few replicas are in sync or one doesn't answer
}

// LearnerStatus is how far a learner has come, as its primary knows it.
type LearnerStatus struct {
	Node        ids.NodeID
	Done, Total int64 // bytes
}

// Load is how busy the log is. Counters run since the process began.
type Load struct {
	Appends        uint64        // counter: batches taken
	AppendBytes    uint64        // counter: their records, unpacked
	Refused        uint64        // counter: appends refused, for whatever reason
	Groups         uint64        // counter: commits of the log writer
	PendingAppends int64         // taken, not yet committed
	PendingBytes   int64         // of these
	CommitTime     time.Duration // from append to commit, moving average

	Compactions    uint64 // counter: of tables' logs, in one partition each
	CopiedRecords  uint64 // counter: rows that these appended again
	CompactedBytes uint64 // counter: what they removed

	SegmentsUploaded, BytesUploaded uint64 // counters: to the archive
	BlocksFetched, BytesFetched     uint64 // counters: from the archive, for readers
	ArchiveErrors                   uint64 // counter: failed uploads, evictions and fetches
}

// LogPosition is how long a replica's log is.
type LogPosition struct {
	Partition ids.PartitionID
	Epoch     ids.Epoch // the newest that it knows
	LastEpoch ids.Epoch // in which its last durable entry was appended
	LastBoot  uint64    // of the primary that appended it
	Last      LSN
	Commit    LSN
}

// Rank orders the positions of in-sync members: the higher, the longer the log. Any in-sync member has everything that
// was committed; the longest keeps the most of what wasn't yet, so that fewer producers have to send again.
func (p LogPosition) Rank() uint64 {
	const bits = 40 // 2^40 entries of a partition, 2^24 epochs; beyond, the order is only less good
	return min(uint64(p.LastEpoch), 1<<(64-bits)-1)<<bits | min(uint64(p.Last), 1<<bits-1)
}
