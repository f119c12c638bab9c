package queues

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"math/rand/v2"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// ReasonStaleReceipt means that a job is no longer leased to the worker.
const ReasonStaleReceipt = "STALE_RECEIPT"

// sessionLease is set in the leases that end with a Kafka client's connection.
const sessionLease = 1

// MemberLease returns the lease under which a member of a share group holds its jobs.
func MemberLease(member string, role uint64) uint64 {
	return logformat.KeyHash(binary.BigEndian.AppendUint64([]byte(member), role)) | sessionLease
}

func newLease() uint64 { return rand.Uint64() &^ sessionLease }

// Receipt identifies one delivery of a job.
type Receipt struct {
	Shard  ShardID
	Offset ids.Offset
	Lease  uint64
}

// String returns the text that workers see. It ends with a checksum, so that a damaged receipt is not mistaken for a stale one.
func (r Receipt) String() string {
	b := make([]byte, 0, 48)
	for _, n := range [...]uint64{r.Shard.Queue, r.Shard.Number(), uint64(r.Offset), r.Lease} {
		b = binary.AppendUvarint(b, n)
	}
	return hex.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// Stamped appends the tick of the delivery to String, so that any session can tell whether its snapshot has the job. The tick 0 appends nothing.
func (r Receipt) Stamped(tick ids.Tick) string {
	if tick == 0 {
		return r.String()
	}
	b := binary.AppendUvarint(nil, uint64(tick))
	return r.String() + hex.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// ParseReceipt is the inverse of Stamped.
func ParseReceipt(text string) (Receipt, ids.Tick, error) {
	b, _ := hex.DecodeString(text) // the comparison below detects all errors
	var fields [4]uint64
	for i := range fields {
		n, size := binary.Uvarint(b)
		fields[i], b = n, b[max(size, 0):]
	}
	r := Receipt{ShardOf(fields[0], fields[1]), ids.Offset(fields[2]), fields[3]}
	tick, _ := binary.Uvarint(b[min(crc32.Size, len(b)):])
	if r.Stamped(ids.Tick(tick)) != text || r.Lease&sessionLease != 0 {
		return r, 0, fault.SQL(fault.Invalid, "22P02", "malformed receipt %.80q; pass the column _receipt of RECEIVE unchanged", text)
	}
	return r, ids.Tick(tick), nil
}

// Stale returns the error for a receipt that is no longer valid.
func (r Receipt) Stale() error {
	return fault.SQL(fault.Conflict, "55000", "receipt '%s' is stale: its lock has expired, or the job was already acknowledged, released, rejected, canceled or deleted", r).
		WithReason(ReasonStaleReceipt)
}

// explain converts an error of the ledger.
func (r Receipt) explain(err error) error {
	if errors.Is(err, ledger.ErrStale) {
		return r.Stale()
	}
	return fault.New(fault.Exhausted, "%v; retry", err).WithRetryAfter(retry.Soon)
}

func leasesByShard(receipts []Receipt) map[ShardID][]*internalv1.QueueLease {
	out := map[ShardID][]*internalv1.QueueLease{}
	for _, r := range receipts {
		out[r.Shard] = append(out[r.Shard], &internalv1.QueueLease{Offset: uint64(r.Offset), Lease: r.Lease})
	}
	return out
}
