package partition

import (
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// AppendRequest is one batch for one partition. The batch isn't copied and must not change until done was called.
type AppendRequest struct {
	Partition ids.PartitionID
	Stream    ids.StreamID
	Batch     *millracev1.Batch
	Lease     *buffer.Lease // of the payload, which the caller holds until done is called; may be nil
	SeenTick  ids.Tick      // the highest tick that the client has seen: the batch is stamped no lower
	// UnchangedSince, if not 0, is a closed tick: the batch is refused (fault.Conflict, ReasonChanged) when the stream
	// has any record here that is stamped above it.
	UnchangedSince ids.Tick
	// ReadTick, if not 0, is an earlier tick than UnchangedSince, at which the batch's transaction locked its rows. The batch is rejected with
	// replica.ReasonContended if SQL may have written or locked one of them since. A bulk transaction is instead ended if its table has been
	// locked or altered since.
	ReadTick ids.Tick
	// Keys are hashes of the keys that a table's batch changes. With UnchangedSince only their records must not be above the tick, nor those of a
	// transaction that hasn't ended; without keys, nobody's.
	Keys []uint64
	// Transaction, if not 0, is one of this cluster's own, of 63 bits, that the batch belongs to: its records count once that is committed, and at its
	// tick. Such a batch has no producer; it isn't to be sent twice. See TransactionEnd.
	Transaction uint64
	// Claims, if not nil, are those of the transaction that come with this batch, instead of Keys.
	Claims *replica.Claims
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

// ReasonRemoved is the reason of the error for records that retention has removed.
const ReasonRemoved = "RECORDS_REMOVED"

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
