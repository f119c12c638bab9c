package storage

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/ids"
)

// Every key begins with one byte that says what it is, then fixed-width big-endian integers, so that keys sort as the
// numbers do; a name or suffix of free length comes last. Both stores are laid out here and nowhere else.
//
//	log store
//	  00 name                                        meta: facts about the node itself
//	  01 index:8                                     Raft's log
//	  02 name                                        Raft's stable store
//	  03 partition:4 01 stream:8 base offset:8       a batch of a stream's log
//	  03 partition:4 02 stream:8 producer:8          what a producer appended last
//	  03 partition:4 03 epoch:8                      the start of an epoch
//	  03 partition:4 04 name                         facts about the replica
//	  03 partition:4 05 stream:8 end offset:8        a column file
//	  04 file:8 offset:8                             whose value lies there: see values.go
//	state store
//	  00 name                                        meta
//	  01 view:8 partition:4 space:1 suffix           state of a view's last stage
//	  01 view:8 partition:4 00 stage:1 space:1 suffix  state of its earlier stages
//	  03                                             the number of the last ingestion whose batch was committed
//	  04 file:8 offset:8                             as in the log store
//	  05 number:8                                    how to undo an ingested table: see ingest.go
const (
	prefixMeta       = 0x00
	prefixRaftLog    = 0x01
	prefixRaftStable = 0x02
	prefixPartition  = 0x03
	prefixPlace      = 0x04
	prefixState      = 0x01 // in the state store
	prefixIngested   = 0x03 // in the state store
	prefixUndo       = 0x05 // in the state store

	earlierStages = 0x00 // a space of a view's state; no stage uses it for itself

	partitionLog      = 0x01
	partitionProducer = 0x02
	partitionEpoch    = 0x03
	partitionReplica  = 0x04
	partitionColumns  = 0x05
)

// Lengths of the keys of fixed length, in bytes, for Batch.SetDeferred.
const (
	LogKeyLen      = 1 + 4 + 1 + 8 + 8
	ProducerKeyLen = 1 + 4 + 1 + 8 + 8
	EpochKeyLen    = 1 + 4 + 1 + 8
	RaftLogKeyLen  = 1 + 8
	placeKeyLen    = 1 + 8 + 8
	StatePrefixLen = 1 + 8 + 4 + 1 // of a state key, before its suffix
	RowBlockKeyLen = 8 + 8         // of the suffix where a view's rows are stored in blocks: tick, number
)

// MetaKey is the key of a fact about the node itself, such as its identity. Both stores have it.
func MetaKey(name string) []byte { return append([]byte{prefixMeta}, name...) }

// RaftLogKey is the key of the entry of Raft's log at index.
func RaftLogKey(index uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{prefixRaftLog}, index)
}

// RaftStableKey is the key of a value of Raft's stable store.
func RaftStableKey(name []byte) []byte { return append([]byte{prefixRaftStable}, name...) }

func appendPartition(dst []byte, p ids.PartitionID, kind byte) []byte {
	dst = append(dst, prefixPartition)
	dst = binary.BigEndian.AppendUint32(dst, uint32(p))
	return append(dst, kind)
}

// AppendLogKey appends the key of the batch whose first record has offset base: LogKeyLen bytes.
func AppendLogKey(dst []byte, p ids.PartitionID, s ids.StreamID, base ids.Offset) []byte {
	dst = appendPartition(dst, p, partitionLog)
	dst = binary.BigEndian.AppendUint64(dst, uint64(s))
	return binary.BigEndian.AppendUint64(dst, uint64(base))
}

// LogKey is the key of the batch whose first record has offset base.
func LogKey(p ids.PartitionID, s ids.StreamID, base ids.Offset) []byte {
	return AppendLogKey(make([]byte, 0, LogKeyLen), p, s, base)
}

// ParseLogKey is the inverse of LogKey; ok is false for any other key.
func ParseLogKey(key []byte) (p ids.PartitionID, s ids.StreamID, base ids.Offset, ok bool) {
	if !isLogKey(key) {
		return 0, 0, 0, false
	}
	return ids.PartitionID(binary.BigEndian.Uint32(key[1:])), ids.StreamID(binary.BigEndian.Uint64(key[6:])),
		ids.Offset(binary.BigEndian.Uint64(key[14:])), true
}

func isLogKey(key []byte) bool {
	return len(key) == LogKeyLen && key[0] == prefixPartition && key[5] == partitionLog
}

// ColumnFileKey is the key of a stream's column file whose range ends at an offset.
func ColumnFileKey(p ids.PartitionID, s ids.StreamID, end ids.Offset) []byte {
	key := appendPartition(make([]byte, 0, LogKeyLen), p, partitionColumns)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, uint64(s)), uint64(end))
}

// ParseColumnFileKey is the inverse of ColumnFileKey; ok is false for any other key.
func ParseColumnFileKey(key []byte) (s ids.StreamID, end ids.Offset, ok bool) {
	if !isColumnFileKey(key) {
		return 0, 0, false
	}
	return ids.StreamID(binary.BigEndian.Uint64(key[6:])), ids.Offset(binary.BigEndian.Uint64(key[14:])), true
}

func isColumnFileKey(key []byte) bool {
	return len(key) == LogKeyLen && key[0] == prefixPartition && key[5] == partitionColumns
}

// ColumnFileRange holds the column files of all streams in one partition.
func ColumnFileRange(p ids.PartitionID) (lo, hi []byte) {
	return PrefixRange(appendPartition(nil, p, partitionColumns))
}

// appendPlaceKey appends the key of what lies at an offset of a value file.
func appendPlaceKey(dst []byte, file uint64, offset int64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(append(dst, prefixPlace), file), uint64(offset))
}

func placeKey(file uint64, offset int64) []byte {
	return appendPlaceKey(make([]byte, 0, placeKeyLen), file, offset)
}

// undoKey is the key of the undo record of an ingested table.
func undoKey(number uint64) []byte { return binary.BigEndian.AppendUint64([]byte{prefixUndo}, number) }

// parsePlaceKey is the inverse of placeKey.
func parsePlaceKey(key []byte) (file uint64, offset int64, ok bool) {
	if len(key) != placeKeyLen || key[0] != prefixPlace {
		return 0, 0, false
	}
	return binary.BigEndian.Uint64(key[1:]), int64(binary.BigEndian.Uint64(key[9:])), true
}

// LogRange holds all batches of one stream in one partition, lo inclusive, hi exclusive.
func LogRange(p ids.PartitionID, s ids.StreamID) (lo, hi []byte) {
	lo = appendPartition(make([]byte, 0, LogKeyLen), p, partitionLog)
	return PrefixRange(binary.BigEndian.AppendUint64(lo, uint64(s)))
}

// LogPartitionRange holds the batches of all streams in one partition.
func LogPartitionRange(p ids.PartitionID) (lo, hi []byte) {
	return PrefixRange(appendPartition(nil, p, partitionLog))
}

// PartitionRange holds everything that the log store has about one partition: logs, producers, epochs, replica facts.
func PartitionRange(p ids.PartitionID) (lo, hi []byte) {
	return PrefixRange(binary.BigEndian.AppendUint32([]byte{prefixPartition}, uint32(p)))
}

// AppendProducerKey appends the key of what a producer appended last to a stream in a partition: ProducerKeyLen bytes.
func AppendProducerKey(dst []byte, p ids.PartitionID, s ids.StreamID, producerID uint64) []byte {
	dst = appendPartition(dst, p, partitionProducer)
	dst = binary.BigEndian.AppendUint64(dst, uint64(s))
	return binary.BigEndian.AppendUint64(dst, producerID)
}

// ProducerKey is the key of what a producer appended last to a stream in a partition.
func ProducerKey(p ids.PartitionID, s ids.StreamID, producerID uint64) []byte {
	return AppendProducerKey(make([]byte, 0, ProducerKeyLen), p, s, producerID)
}

// ParseProducerKey is the inverse of ProducerKey; ok is false for any other key.
func ParseProducerKey(key []byte) (p ids.PartitionID, s ids.StreamID, producerID uint64, ok bool) {
	if len(key) != ProducerKeyLen || key[0] != prefixPartition || key[5] != partitionProducer {
		return 0, 0, 0, false
	}
	return ids.PartitionID(binary.BigEndian.Uint32(key[1:])), ids.StreamID(binary.BigEndian.Uint64(key[6:])),
		binary.BigEndian.Uint64(key[14:]), true
}

// ProducerRange holds all producers of one stream in one partition.
func ProducerRange(p ids.PartitionID, s ids.StreamID) (lo, hi []byte) {
	return PrefixRange(binary.BigEndian.AppendUint64(appendPartition(nil, p, partitionProducer), uint64(s)))
}

// ProducerPartitionRange holds all producers of all streams in one partition.
func ProducerPartitionRange(p ids.PartitionID) (lo, hi []byte) {
	return PrefixRange(appendPartition(nil, p, partitionProducer))
}

// EpochKey is the key of the start of an epoch in a partition.
func EpochKey(p ids.PartitionID, e ids.Epoch) []byte {
	return binary.BigEndian.AppendUint64(appendPartition(make([]byte, 0, EpochKeyLen), p, partitionEpoch), uint64(e))
}

// ParseEpochKey is the inverse of EpochKey; ok is false for any other key.
func ParseEpochKey(key []byte) (p ids.PartitionID, e ids.Epoch, ok bool) {
	if len(key) != EpochKeyLen || key[0] != prefixPartition || key[5] != partitionEpoch {
		return 0, 0, false
	}
	return ids.PartitionID(binary.BigEndian.Uint32(key[1:])), ids.Epoch(binary.BigEndian.Uint64(key[6:])), true
}

// EpochRange holds the epochs of one partition.
func EpochRange(p ids.PartitionID) (lo, hi []byte) {
	return PrefixRange(appendPartition(nil, p, partitionEpoch))
}

// ReplicaKey is the key of a fact about this node's replica of a partition.
func ReplicaKey(p ids.PartitionID, name string) []byte {
	return append(appendPartition(nil, p, partitionReplica), name...)
}

// ReplicaRange holds the facts about this node's replica of a partition.
func ReplicaRange(p ids.PartitionID) (lo, hi []byte) {
	return PrefixRange(appendPartition(nil, p, partitionReplica))
}

// ReplicasRange holds the facts about all replicas of this node, and everything else that belongs to partitions:
// whoever looks for replicas skips from partition to partition with SeekGE(ReplicaKey(p+1, "")).
func ReplicasRange() (lo, hi []byte) { return PrefixRange([]byte{prefixPartition}) }

// ParseReplicaKey is the inverse of ReplicaKey; name aliases key; ok is false for any other key.
func ParseReplicaKey(key []byte) (p ids.PartitionID, name []byte, ok bool) {
	if len(key) < 6 || key[0] != prefixPartition || key[5] != partitionReplica {
		return 0, nil, false
	}
	return ids.PartitionID(binary.BigEndian.Uint32(key[1:])), key[6:], true
}

// AppendStateKey appends the key of a view's state in one partition: space tells apart what one view keeps (state of its
// last stage, its output, progress), suffix is the owner's own.
func AppendStateKey(dst []byte, view ids.StreamID, p ids.PartitionID, space byte, suffix []byte) []byte {
	dst = append(dst, prefixState)
	dst = binary.BigEndian.AppendUint64(dst, uint64(view))
	dst = binary.BigEndian.AppendUint32(dst, uint32(p))
	dst = append(dst, space)
	return append(dst, suffix...)
}

// Spaces of what a view's stage keeps in one partition.
const (
	SpaceLocal    byte = 1   // what is not shipped: the shard's mark, and the column copy
	SpaceProgress byte = 'p' // one TargetProgress
	SpaceState    byte = 's' // of the stage's operators
	SpaceRows     byte = 'r' // of the view; of an earlier stage, what it put out in the history
	SpaceDeltas   byte = 'd' // retained output deltas
	SpaceIndex    byte = 'i' // index, entry; of the last stage
	SpaceMarks    byte = 'j' // index: how it is; of the last stage
)

// StateKey is AppendStateKey into new memory.
func StateKey(view ids.StreamID, p ids.PartitionID, space byte, suffix []byte) []byte {
	return AppendStateKey(make([]byte, 0, StatePrefixLen+len(suffix)), view, p, space, suffix)
}

// ParseStateKey is the inverse of StateKey; suffix aliases key; ok is false for any other key.
func ParseStateKey(key []byte) (view ids.StreamID, p ids.PartitionID, space byte, suffix []byte, ok bool) {
	if len(key) < StatePrefixLen || key[0] != prefixState {
		return 0, 0, 0, nil, false
	}
	return ids.StreamID(binary.BigEndian.Uint64(key[1:])), ids.PartitionID(binary.BigEndian.Uint32(key[9:])),
		key[13], key[StatePrefixLen:], true
}

// CopyPrefix returns the prefix of the keys of a column copy, given that of SpaceLocal. A copy is derived from the rows, and has its own checksums.
func CopyPrefix(local []byte) []byte { return append(local, 'c') }

// CopyRange holds the column copy of a view's rows in one partition.
func CopyRange(view ids.StreamID, p ids.PartitionID) (lo, hi []byte) {
	return PrefixRange(CopyPrefix(StateKey(view, p, SpaceLocal, nil)))
}

func isCopyKey(key []byte) bool {
	return len(key) > StatePrefixLen && key[0] == prefixState && key[StatePrefixLen-1] == SpaceLocal && key[StatePrefixLen] == 'c'
}

// isBlockKey tells the keys of blocks of output deltas, of the last stage and of earlier ones, and those of blocks of rows and of column copies. The
// keys of some single rows are as long: they may be taken for blocks.
func isBlockKey(key []byte) bool {
	if len(key) < StatePrefixLen+2 || key[0] != prefixState {
		return false
	}
	space := key[StatePrefixLen-1]
	return space == SpaceDeltas || space == earlierStages && key[StatePrefixLen+1] == SpaceDeltas || isRowBlockKey(key) || isCopyKey(key)
}

// isRowBlockKey tells the keys of blocks of rows among those of a view's rows.
func isRowBlockKey(key []byte) bool {
	return len(key) == StatePrefixLen+RowBlockKeyLen && key[StatePrefixLen-1] == SpaceRows && key[0] == prefixState
}

// StateRange holds one space of a view's state in one partition.
func StateRange(view ids.StreamID, p ids.PartitionID, space byte) (lo, hi []byte) {
	return PrefixRange(StateKey(view, p, space, nil))
}

// StagePrefix is what the keys of one space of an earlier stage's state begin with; the last stage's begin with
// StateKey(view, p, space, nil), and space is never 0.
func StagePrefix(view ids.StreamID, p ids.PartitionID, stage, space byte) []byte {
	return StateKey(view, p, earlierStages, []byte{stage, space})
}

// StageRange holds all spaces of an earlier stage's state in one partition.
func StageRange(view ids.StreamID, p ids.PartitionID, stage byte) (lo, hi []byte) {
	return PrefixRange(StateKey(view, p, earlierStages, []byte{stage}))
}

// LastStageRange holds all spaces of the last stage's state in one partition.
func LastStageRange(view ids.StreamID, p ids.PartitionID) (lo, hi []byte) {
	_, hi = StatePartitionRange(view, p)
	return StateKey(view, p, earlierStages+1, nil), hi
}

// StatePartitionRange holds all spaces of a view's state in one partition.
func StatePartitionRange(view ids.StreamID, p ids.PartitionID) (lo, hi []byte) {
	lo = StateKey(view, p, 0, nil)
	return PrefixRange(lo[:StatePrefixLen-1])
}

// StateViewRange holds a view's state in all partitions.
func StateViewRange(view ids.StreamID) (lo, hi []byte) {
	lo = StateKey(view, 0, 0, nil)
	return PrefixRange(lo[:9])
}

// PrefixRange returns the range of all keys that begin with prefix, which it takes over. Every prefix of ours begins
// with a byte below 0xff, so there is always a key above.
func PrefixRange(prefix []byte) (lo, hi []byte) {
	hi = append([]byte(nil), prefix...)
	for i := len(hi) - 1; i >= 0; i-- {
		if hi[i]++; hi[i] != 0 {
			return prefix, hi[:i+1]
		}
	}
	return prefix, nil
}
