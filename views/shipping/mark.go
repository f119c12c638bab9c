package shipping

import (
	"bytes"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
)

// markVersion is the version of ShipMark as it is stored.
const markVersion = 1

// Key identifies a shard.
type Key struct {
	View      ids.StreamID
	Partition ids.PartitionID
	// Stage is 0 for the view's last stage, and otherwise 1 plus the index of the stage in the plan.
	Stage uint8
}

// KeyOf returns the key of a stage's shard in a partition.
func KeyOf(t *graph.Target, p ids.PartitionID) Key {
	k := Key{View: t.View.ID, Partition: p}
	if !t.Last {
		k.Stage = uint8(t.Index + 1)
	}
	return k
}

// shardOf returns the shard to which a key of the store belongs.
func shardOf(key []byte) Key {
	view, p, space, suffix, _ := storage.ParseStateKey(key)
	if space == 0 && len(suffix) > 0 {
		return Key{view, p, suffix[0] + 1}
	}
	return Key{View: view, Partition: p}
}

// spaceMark holds the mark of a shard, which is the first of its keys. It is the only space that isn't shipped.
const spaceMark = storage.SpaceLocal

func markKey(k Key) []byte {
	if k.Stage > 0 {
		return storage.StagePrefix(k.View, k.Partition, k.Stage-1, spaceMark)
	}
	return storage.StateKey(k.View, k.Partition, spaceMark, nil)
}

// wholeRange is the range of all keys of a shard.
func wholeRange(k Key) (lo, hi []byte) {
	if _, hi = storage.LastStageRange(k.View, k.Partition); k.Stage > 0 {
		_, hi = storage.StageRange(k.View, k.Partition, k.Stage-1)
	}
	return markKey(k), hi
}

// Range returns the range of the store's keys that are shipped, which excludes the mark and the column copy.
func (k Key) Range() (lo, hi []byte) {
	lo, hi = wholeRange(k)
	lo[len(lo)-1]++
	return lo, hi
}

// Mark describes the state that a node has stored of a shard. The zero value means that it has none.
type Mark struct {
	Created ids.Tick // the view's created_tick, which changes when the view restarts
	Tick    ids.Tick // of the state; in a backfill, the number of the flush, which is below Created
	Floor   ids.Tick // changes above this tick are retained
	Origin  uint64   // identifies the Writer of a backfill; 0 afterwards
	Copying bool     // the shard is a partial copy
	cursor  []byte   // the first key that a partial copy does not have
	// stateID is equal in copies that must have the same bytes of operator state and rows. It is 0 if the copy combines the writes of
	// different primaries, whose encodings can depend on the order in which rows arrived.
	stateID uint64
}

// Live reports whether the state is that of a tick after the backfill.
func (m Mark) Live() bool { return m.Tick > 0 && m.Tick >= m.Created }

// continues tells whether what goes on from the state at from goes on from the one at m as well.
func (m Mark) continues(from Mark) bool {
	if from.Live() {
		return m.Tick >= from.Tick
	}
	return m.Tick == from.Tick && m.Origin == from.Origin
}

func (m Mark) proto() *internalv1.ShipMark {
	return &internalv1.ShipMark{
		Version: markVersion, Born: uint64(m.Created), Tick: uint64(m.Tick), Floor: uint64(m.Floor), Origin: m.Origin, Copying: m.Copying, Cursor: m.cursor,
		StateId: m.stateID,
	}
}

func markOf(m *internalv1.ShipMark) Mark {
	return Mark{ids.Tick(m.GetBorn()), ids.Tick(m.GetTick()), ids.Tick(m.GetFloor()), m.GetOrigin(), m.GetCopying(), m.GetCursor(), m.GetStateId()}
}

// writeMark adds a shard's mark to a batch.
func writeMark(b *storage.Batch, k Key, m Mark) error {
	raw, err := proto.Marshal(m.proto())
	if err != nil {
		return fault.Wrap(fault.Internal, err, "encode the checkpoint of replicated view state")
	}
	b.Set(markKey(k), raw)
	return nil
}

// RaiseFloor adds a shard's mark with a higher floor to a batch that deletes the changes up to it.
func RaiseFloor(r storage.Reader, b *storage.Batch, k Key, floor ids.Tick) error {
	m, err := ReadMark(r, k)
	if err != nil {
		return err
	}
	m.Floor = max(m.Floor, floor)
	return writeMark(b, k, m)
}

// ReadMark returns a shard's stored mark, which is zero if it has none.
func ReadMark(r storage.Reader, k Key) (Mark, error) {
	raw, closer, err := r.Get(markKey(k))
	if errors.Is(err, fault.Of(fault.NotFound)) {
		return Mark{}, nil
	}
	if err != nil {
		return Mark{}, err
	}
	m := &internalv1.ShipMark{}
	err = proto.Unmarshal(raw, m)
	if e := closer.Close(); err == nil {
		err = e
	}
	if err != nil || m.Version != markVersion {
		return Mark{}, fault.New(fault.Corrupted, "view %d, partition %d: the checkpoint of the stored state cannot be decoded", k.View, k.Partition)
	}
	return markOf(m), nil
}

// after is the mark once a piece is applied; an error if the piece doesn't fit on what is there.
func (m Mark) after(k Key, p *internalv1.ShipPiece) (Mark, error) {
	from, to, floor := ids.Tick(p.From), ids.Tick(p.To), ids.Tick(p.Floor)
	chunk := len(p.Cursor) > 0
	switch {
	case to == 0 || from > to:
		return Mark{}, fault.New(fault.Invalid, "invalid state batch from tick %d to %d", from, to)
	case p.Restart && chunk:
	case m.Created != ids.Tick(p.Born) || m.Tick == 0 || m.Tick < from || m.Tick > to || chunk && !m.Copying,
		from < m.Created && (m.Tick != from || m.Origin != p.FromOrigin):
		return Mark{}, fault.New(fault.Conflict, "view %d, partition %d: the state batch from tick %d to %d does not follow the state at tick %d",
			k.View, k.Partition, from, to, m.Tick)
	case m.Floor > floor:
		return Mark{}, fault.New(fault.Conflict, "view %d, partition %d: history is retained from tick %d on this node, but from tick %d on the primary",
			k.View, k.Partition, m.Floor, floor)
	case chunk && bytes.Compare(p.Cursor, m.cursor) <= 0:
		return Mark{}, fault.New(fault.Conflict, "view %d, partition %d: the state copy arrived out of order", k.View, k.Partition)
	}
	out := Mark{Created: ids.Tick(p.Born), Tick: to, Floor: floor, Origin: p.Origin, Copying: m.Copying, cursor: m.cursor}
	if p.Restart || m.stateID != 0 && m.stateID == p.FromStateId {
		out.stateID = p.StateId
	}
	if chunk {
		out.Copying, out.cursor = !p.Copied, p.Cursor
	}
	if !out.Copying {
		out.cursor = nil
	}
	return out, nil
}
