package logformat

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// These are the keys and values of a replica in the log store. Package storage builds the keys. All integers are
// little-endian, and every value begins with the version of its format.
//
//	batch    LogKey(p, stream, base)           header, payload
//	index    ReplicaKey(p, "i" lsn:8 BE)       header, commit:8
//	producer ProducerKey(p, stream, producer)  ProducerRecord
//	open     ReplicaKey(p, "o" stream:8 BE producer:8 BE)  first offset:8 of the transaction that a producer has open; bound:8 where it is prepared
//	ended    ReplicaKey(p, "x" stream:8 BE offset:8 BE)    EndedTransaction, by its marker's offset
//	epoch    EpochKey(p, epoch)                the terms of an epoch: { boot:8 first LSN:8 }*
//	state    ReplicaKey(p, "state")            HardState
//	failure  ReplicaKey(p, "f")                Failure:1, while HardState.Failed is set
//	stream   ReplicaKey(p, "s" stream:8 BE)    StreamState
//	trimmed  ReplicaKey(p, "t" stream:8 BE)    TrimState
//	garbage  ReplicaKey(p, "g")                see ../replica/garbage.go
//	pin      ReplicaKey(p, "p" lsn:8 BE)       nothing; marks an index entry that a sweep has kept
//	summary  ReplicaKey(p, "z" stream:8 BE end:8 BE level:1)  opaque; see ../summary.go
//	columns  ColumnFileKey(p, stream, end)     payload bytes of its sealed batches:8, the file; see ../columnfiles.go
//	boot     MetaKey("partition boot")         how often this node has started: 8
const (
	Version           = 1 // the first byte of a stored value, unless it needs a later version
	kafkaVersion      = 2 // of headers and producers' records that version 1 has no room for
	renamedVersion    = 3 // of the records of Kafka producers that have written to a renamed log
	ClusterTxnVersion = 3 // of headers and open transactions that have a bound
	sourceVersion     = 4 // of such headers whose payload is a Kafka record batch

	HeaderLen   = 120           // bytes of an encoded Header
	IndexLen    = HeaderLen + 8 // bytes of an index entry
	maxTermsLen = 1 + 16<<16

	keyState     = "state"
	KeyIndex     = "i" // the prefix of IndexKey
	KeyStream    = "s" // the prefix of StreamKey
	keyTrimmed   = "t"
	KeyOpen      = "o" // the prefix of OpenKey
	KeyEnded     = "x" // the prefix of EndedKey
	keyEarlyFile = "e"
	keyFailure   = "f"
	keyGarbage   = "g"
	KeyPin       = "p" // the prefix of PinKey
	keySummary   = "z"
	MaxMembers   = 64  // bounds HardState.Members and HardState.Joining
	MaxMemberLen = 255 // bounds a member's ID, in bytes
)

// IsNewer reports whether a later release has written a value. Such a value must not be treated as corrupt, which would discard the replica.
func IsNewer(value []byte) bool { return len(value) > 0 && value[0] > Version }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Term identifies one process as the primary of one epoch. Two entries with the same term and LSN are the same batch. The epoch alone is not
// enough: a primary that crashes before its fsync reuses LSNs that a follower may have stored.
type Term struct {
	Epoch ids.Epoch
	Boot  uint64 // increases with each start of the primary's process
}

// Less reports whether t is older than o.
func (t Term) Less(o Term) bool { return t.Epoch < o.Epoch || t.Epoch == o.Epoch && t.Boot < o.Boot }

// String returns "epoch.boot".
func (t Term) String() string { return fmt.Sprintf("%d.%d", t.Epoch, t.Boot) }

// EncodeIndex writes an index entry: the batch's header and the commit LSN known when it was written.
func EncodeIndex(dst, head []byte, commit LSN) {
	copy(dst, head[:HeaderLen])
	binary.LittleEndian.PutUint64(dst[HeaderLen:], uint64(commit))
}

// DecodeIndex is the inverse of EncodeIndex. Errors are those of Header.Decode.
func DecodeIndex(src []byte) (h Header, commit LSN, err error) {
	if len(src) != IndexLen {
		return h, 0, fault.New(fault.Corrupted, "index entry has %d bytes, expected %d", len(src), IndexLen)
	}
	err = h.Decode(src)
	return h, LSN(binary.LittleEndian.Uint64(src[HeaderLen:])), err
}

// HardState is the state of a replica that must survive a restart, apart from its log.
type HardState struct {
	Term      Term // the newest that the replica has seen; it rejects older ones
	Base      LSN  // the log begins after it; above 0 after a reset
	BaseTerm  Term
	BaseBytes uint64
	First     LSN       // of the index: below it retention has removed everything
	Commit    LSN       // as known when this state was written
	Failed    bool      // the replica must leave the in-sync set; see Failure
	Held      bool      // the replica has committed batches that its primary lacks
	Forced    ids.Epoch // the epoch of the last forced recovery that this log is known to follow
	// Members are the replicas of the last configuration that have been in sync at some time since they were assigned.
	Members []ids.NodeID
	// Joining are the learners that this primary has proposed for the in-sync set. One of them may have become primary without this node's knowledge,
	// so nothing commits without them until the next epoch.
	Joining []ids.NodeID
}

// Failure is the reason for HardState.Failed. Releases up to 0.4.0 store none, and set the flag for any damaged batch.
type Failure byte

const (
	LacksTail Failure = iota + 1 // the log is consistent, but ends before a committed entry
	HasHoles                     // the store has lost writes, so the log may be inconsistent
)

// PutFailure returns the mutation that stores a Failure.
func PutFailure(p ids.PartitionID, f Failure) Mutation {
	return Mutation{Key: FailureKey(p), Value: []byte{Version, byte(f)}}
}

// Flags of a HardState on disk. Versions that know only the first refuse a state that has others.
const (
	stateFailed = 1 << iota
	stateHeld
	stateForced // the epoch follows the members
)

// Append appends the stored form to dst.
func (s *HardState) Append(dst []byte) []byte {
	le := binary.LittleEndian
	flags := byte(0)
	if s.Failed {
		flags |= stateFailed
	}
	if s.Held {
		flags |= stateHeld
	}
	if s.Forced > 0 {
		flags |= stateForced
	}
	dst = append(dst, Version, flags)
	for _, v := range [...]uint64{
		uint64(s.Term.Epoch), s.Term.Boot, uint64(s.Base), uint64(s.BaseTerm.Epoch), s.BaseTerm.Boot, s.BaseBytes, uint64(s.First), uint64(s.Commit),
	} {
		dst = le.AppendUint64(dst, v)
	}
	for _, list := range [...][]ids.NodeID{s.Members, s.Joining} {
		dst = append(dst, byte(len(list)))
		for _, m := range list {
			dst = append(append(dst, byte(len(m))), m...)
		}
	}
	if s.Forced > 0 {
		dst = le.AppendUint64(dst, uint64(s.Forced))
	}
	return dst
}

// Decode is the inverse of Append. It fails if the value is corrupt or from a later release.
func (s *HardState) Decode(src []byte) error {
	bad := fault.New(fault.Corrupted, "replica state of %d bytes is invalid", len(src))
	const fixed = 2 + 8*8
	if IsNewer(src) || len(src) > 1 && src[0] == Version && src[1] > stateFailed|stateHeld|stateForced {
		return version.Newer("a replica's state", max(int(src[0]), Version+1), Version)
	}
	if len(src) < fixed || src[0] != Version {
		return bad
	}
	le := binary.LittleEndian
	u := func(i int) uint64 { return le.Uint64(src[2+8*i:]) }
	*s = HardState{
		Failed: src[1]&stateFailed != 0, Held: src[1]&stateHeld != 0, Term: Term{ids.Epoch(u(0)), u(1)}, Base: LSN(u(2)),
		BaseTerm: Term{ids.Epoch(u(3)), u(4)}, BaseBytes: u(5), First: LSN(u(6)), Commit: LSN(u(7)),
	}
	rest := src[fixed:]
	for _, list := range [...]*[]ids.NodeID{&s.Members, &s.Joining} {
		if len(rest) == 0 {
			return bad
		}
		n := int(rest[0])
		rest = rest[1:]
		for range n {
			if len(rest) == 0 || len(rest) < 1+int(rest[0]) {
				return bad
			}
			*list = append(*list, ids.NodeID(rest[1:1+rest[0]]))
			rest = rest[1+rest[0]:]
		}
	}
	if src[1]&stateForced != 0 {
		if len(rest) < 8 {
			return bad
		}
		s.Forced, rest = ids.Epoch(le.Uint64(rest)), rest[8:]
	}
	if len(rest) != 0 {
		return bad
	}
	return nil
}

// StreamState records where a stream's log starts, and where it ended at the last trim. An emptied log keeps its offsets through it.
type StreamState struct {
	Start      ids.Offset
	StartBytes uint64 // payload bytes before start
	Next       ids.Offset
	NextBytes  uint64
	LastTick   ids.Tick
	LastTime   int64
}

const StreamStateLen = 1 + 6*8

// Append appends the stored form to dst.
func (f *StreamState) Append(dst []byte) []byte {
	dst = append(dst, Version)
	for _, v := range [...]uint64{
		uint64(f.Start), f.StartBytes, uint64(f.Next), f.NextBytes, uint64(f.LastTick), uint64(f.LastTime),
	} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return dst
}

// Decode is the inverse of Append. It fails if the value is corrupt or from a later release.
func (f *StreamState) Decode(src []byte) error {
	if IsNewer(src) {
		return version.Newer("stream metadata", int(src[0]), Version)
	}
	if len(src) != StreamStateLen || src[0] != Version {
		return fault.New(fault.Corrupted, "stream metadata of %d bytes is invalid", len(src))
	}
	u := func(i int) uint64 { return binary.LittleEndian.Uint64(src[1+8*i:]) }
	*f = StreamState{ids.Offset(u(0)), u(1), ids.Offset(u(2)), u(3), ids.Tick(u(4)), int64(u(5))}
	if f.Next < f.Start || f.NextBytes < f.StartBytes {
		return fault.New(fault.Corrupted, "stream metadata is invalid: start offset %d, end offset %d", f.Start, f.Next)
	}
	return nil
}

// TrimState records when a log got its start: objects with an ID of at least Since were created later, and have seen no earlier record. It is
// valid only while the log begins at Start, because older releases trim without updating it.
type TrimState struct {
	Start ids.Offset
	Since ids.StreamID
}

const TrimStateLen = 1 + 2*8

// Append appends the stored form to dst.
func (f *TrimState) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, Version), uint64(f.Start))
	return binary.LittleEndian.AppendUint64(dst, uint64(f.Since))
}

// Decode is the inverse of Append. Errors: Corrupted.
func (f *TrimState) Decode(src []byte) error {
	if len(src) != TrimStateLen || src[0] != Version {
		return fault.New(fault.Corrupted, "log start metadata of %d bytes is invalid", len(src))
	}
	*f = TrimState{ids.Offset(binary.LittleEndian.Uint64(src[1:])), ids.StreamID(binary.LittleEndian.Uint64(src[9:]))}
	return nil
}

// TermStart is where a term begins in a log.
type TermStart struct {
	Term  Term
	First LSN
}

// AppendTerms encodes the terms of one epoch.
func AppendTerms(dst []byte, terms []TermStart) []byte {
	dst = append(dst, Version)
	for _, t := range terms {
		dst = binary.LittleEndian.AppendUint64(dst, t.Term.Boot)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(t.First))
	}
	return dst
}

// DecodeTerms is the inverse of AppendTerms. It fails if the value is corrupt or from a later release.
func DecodeTerms(epoch ids.Epoch, src []byte) ([]TermStart, error) {
	if IsNewer(src) {
		return nil, version.Newer("the terms of an epoch", int(src[0]), Version)
	}
	if len(src) < 1 || src[0] != Version || len(src)%16 != 1 || len(src) > maxTermsLen {
		return nil, fault.New(fault.Corrupted, "the term history of epoch %d (%d bytes) is invalid", epoch, len(src))
	}
	var out []TermStart
	for src = src[1:]; len(src) > 0; src = src[16:] {
		t := TermStart{Term{epoch, binary.LittleEndian.Uint64(src)}, LSN(binary.LittleEndian.Uint64(src[8:]))}
		if n := len(out); n > 0 && (!out[n-1].Term.Less(t.Term) || out[n-1].First >= t.First) {
			return nil, fault.New(fault.Corrupted, "the terms of epoch %d are not in order", epoch)
		}
		out = append(out, t)
	}
	return out, nil
}

// LSN is a log sequence number. It numbers the entries of all streams in a partition from 1.
type LSN uint64

// TermOf is the inverse of Term.Proto.
func TermOf(t *internalv1.LogTerm) Term { return Term{ids.Epoch(t.GetEpoch()), t.GetBoot()} }

// Proto returns the term as replication messages carry it.
func (t Term) Proto() *internalv1.LogTerm {
	return &internalv1.LogTerm{Epoch: uint64(t.Epoch), Boot: t.Boot}
}
