package logformat

import (
	"cmp"
	"encoding/binary"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// StateKey is the key of a partition's HardState.
func StateKey(p ids.PartitionID) []byte { return storage.ReplicaKey(p, keyState) }

// FailureKey is the key of a partition's Failure.
func FailureKey(p ids.PartitionID) []byte { return storage.ReplicaKey(p, keyFailure) }

// ProducerStoreKey is the key of a producer's ProducerRecord.
func ProducerStoreKey(p ids.PartitionID, k ProducerKey) []byte {
	return storage.ProducerKey(p, k.Stream, k.ID)
}

// ParseProducerStoreKey is the inverse of ProducerStoreKey.
func ParseProducerStoreKey(key []byte) (ProducerKey, bool) {
	_, s, id, ok := storage.ParseProducerKey(key)
	return ProducerKey{s, id}, ok
}

// indexKeyLen is the length of an index entry's key, for deferred sets.
const indexKeyLen = 1 + 4 + 1 + 1 + 8

// IndexKey is the key of the index entry of lsn.
func IndexKey(p ids.PartitionID, lsn LSN) []byte {
	var name [9]byte
	name[0] = KeyIndex[0]
	binary.BigEndian.PutUint64(name[1:], uint64(lsn))
	return storage.ReplicaKey(p, string(name[:]))
}

// ParseIndexKey is the inverse of IndexKey.
func ParseIndexKey(key []byte) (LSN, bool) { return ParseLSNKey(key, KeyIndex) }

// GarbageKey is the key of the LSN ranges in which the index may have entries of removed batches.
func GarbageKey(p ids.PartitionID) []byte { return storage.ReplicaKey(p, keyGarbage) }

// PinKey is the key that marks the index entry of lsn as pinned.
func PinKey(p ids.PartitionID, lsn LSN) []byte {
	return storage.ReplicaKey(p, string(binary.BigEndian.AppendUint64([]byte(KeyPin), uint64(lsn))))
}

// ParseLSNKey is the inverse of IndexKey or PinKey, for the kind KeyIndex or KeyPin.
func ParseLSNKey(key []byte, kind string) (LSN, bool) {
	_, name, ok := storage.ParseReplicaKey(key)
	if !ok || len(name) != 9 || name[0] != kind[0] {
		return 0, false
	}
	return LSN(binary.BigEndian.Uint64(name[1:])), true
}

// StreamKey is the key of a stream's StreamState.
func StreamKey(p ids.PartitionID, s ids.StreamID) []byte {
	var name [9]byte
	name[0] = KeyStream[0]
	binary.BigEndian.PutUint64(name[1:], uint64(s))
	return storage.ReplicaKey(p, string(name[:]))
}

// ParseStreamKey is the inverse of StreamKey. It rejects StateKey, which begins with the same letter.
func ParseStreamKey(key []byte) (ids.StreamID, bool) {
	_, name, ok := storage.ParseReplicaKey(key)
	if !ok || len(name) != 9 || name[0] != KeyStream[0] {
		return 0, false
	}
	return ids.StreamID(binary.BigEndian.Uint64(name[1:])), true
}

// TrimmedKey is the key of a stream's TrimState.
func TrimmedKey(p ids.PartitionID, s ids.StreamID) []byte {
	return storage.ReplicaKey(p, string(binary.BigEndian.AppendUint64([]byte(keyTrimmed), uint64(s))))
}

// ParseTrimmedKey is the inverse of TrimmedKey.
func ParseTrimmedKey(key []byte) (ids.StreamID, bool) {
	_, name, ok := storage.ParseReplicaKey(key)
	if !ok || len(name) != 9 || name[0] != keyTrimmed[0] {
		return 0, false
	}
	return ids.StreamID(binary.BigEndian.Uint64(name[1:])), true
}

// OpenKey is the key of the transaction that a producer has open in a stream.
func OpenKey(p ids.PartitionID, s ids.StreamID, producer uint64) []byte {
	return pairKey(p, KeyOpen, uint64(s), producer)
}

// EndedKey is the key of the transaction that the marker at an offset ended.
func EndedKey(p ids.PartitionID, s ids.StreamID, marker ids.Offset) []byte {
	return pairKey(p, KeyEnded, uint64(s), uint64(marker))
}

func pairKey(p ids.PartitionID, name string, a, b uint64) []byte {
	return storage.ReplicaKey(p, string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(name), a), b)))
}

// ParsePairKey is the inverse of OpenKey or EndedKey, for the name KeyOpen or KeyEnded.
func ParsePairKey(key []byte, name string) (s ids.StreamID, b uint64, ok bool) {
	_, rest, ok := storage.ParseReplicaKey(key)
	if !ok || len(rest) != 17 || rest[0] != name[0] {
		return 0, 0, false
	}
	return ids.StreamID(binary.BigEndian.Uint64(rest[1:])), binary.BigEndian.Uint64(rest[9:]), true
}

// replicaKeyKinds names the keys about a replica by their first letter.
var replicaKeyKinds = map[string]string{
	KeyIndex: "index", KeyOpen: "open transactions", KeyEnded: "ended transactions", KeyPin: "index pins", keySummary: "summaries",
}

// DescribeKey returns the kind of a partition's key in the log store, and the stream to which it belongs, or 0. The kind is empty for other keys.
func DescribeKey(key []byte) (kind string, stream ids.StreamID) {
	if _, s, _, ok := storage.ParseLogKey(key); ok && IsSegmentLog(s) {
		return "segments", OwnerOf(s)
	} else if ok {
		return "batches", s
	}
	if s, _, ok := storage.ParseColumnFileKey(key); ok {
		return "column files", s
	}
	if k, ok := ParseProducerStoreKey(key); ok {
		return "producers", k.Stream
	}
	if _, _, ok := storage.ParseEpochKey(key); ok {
		return "epochs", 0
	}
	if _, name, ok := storage.ParseReplicaKey(key); ok && len(name) > 0 {
		return cmp.Or(replicaKeyKinds[string(name[:1])], "replicas"), 0
	}
	return "", 0
}

// ProducerKey identifies a series of sequence numbers within a partition.
type ProducerKey struct {
	Stream ids.StreamID
	ID     uint64
}

// PartitionOf returns the partition of any key that belongs to a replica.
func PartitionOf(key []byte) (ids.PartitionID, bool) {
	const least = 1 + 4 + 1
	if len(key) < least {
		return 0, false
	}
	p := ids.PartitionID(uint32(key[1])<<24 | uint32(key[2])<<16 | uint32(key[3])<<8 | uint32(key[4]))
	return p, true
}

// SummaryKey is the key of the summary of a level whose range ends at an offset.
func SummaryKey(p ids.PartitionID, stream ids.StreamID, end ids.Offset, level uint8) []byte {
	return append(pairKey(p, keySummary, uint64(stream), uint64(end)), level)
}

// ParseSummaryKey returns the stream and the offset of a SummaryKey.
func ParseSummaryKey(key []byte) (stream ids.StreamID, end ids.Offset, ok bool) {
	_, name, ok := storage.ParseReplicaKey(key)
	if !ok || len(name) != 18 || name[0] != keySummary[0] {
		return 0, 0, false
	}
	return ids.StreamID(binary.BigEndian.Uint64(name[1:])), ids.Offset(binary.BigEndian.Uint64(name[9:])), true
}
