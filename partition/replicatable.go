package partition

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
)

// replicaTable has the replicas of this node. Lookups take no lock, because a change replaces the whole slice. Changes are made with
// clusterView.mu held, or before the host is shared.
type replicaTable struct {
	node  ids.NodeID
	slots atomic.Pointer[[]*hosted] // by partition ID; nil if the partition has no replica here
}

// slot returns the replica of a partition, or nil.
func (t *replicaTable) slot(p ids.PartitionID) *hosted {
	if s := *t.slots.Load(); int(p) < len(s) {
		return s[p]
	}
	return nil
}

// all calls fn for every replica here.
func (t *replicaTable) all(fn func(*hosted)) {
	for _, hd := range *t.slots.Load() {
		if hd != nil {
			fn(hd)
		}
	}
}

// resize grows the table to n partitions.
func (t *replicaTable) resize(n int) {
	if old := *t.slots.Load(); len(old) < n {
		slots := make([]*hosted, n)
		copy(slots, old)
		t.slots.Store(&slots)
	}
}

func (t *replicaTable) setSlot(p ids.PartitionID, hd *hosted) {
	slots := slices.Clone(*t.slots.Load())
	slots[p] = hd
	t.slots.Store(&slots)
}

// readable calls fn with the replica's lock held, if its logs may be read.
func (t *replicaTable) readable(p ids.PartitionID, fn func(*replica.Replica)) error {
	hd := t.slot(p)
	if hd == nil {
		return fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.r.Readable(); err != nil {
		return err
	}
	fn(hd.r)
	return nil
}

// extent returns what may be read of a stream.
func (t *replicaTable) extent(p ids.PartitionID, s ids.StreamID) (x replica.Extent, err error) {
	err = t.readable(p, func(r *replica.Replica) { x = r.Extent(s) })
	return x, err
}

// tieredLog returns the state of a log, including its bounds on disk and in the archive.
func (t *replicaTable) tieredLog(p ids.PartitionID, s ids.StreamID) (replica.LogState, error) {
	hd := t.slot(p)
	if hd == nil {
		return replica.LogState{}, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	return hd.Log(s)
}

// end implements Host.End.
func (t *replicaTable) end(p ids.PartitionID, stream ids.StreamID) (replica.LogEnd, error) {
	hd := t.slot(p)
	if hd == nil {
		return replica.LogEnd{}, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.r.Readable(); err != nil {
		return replica.LogEnd{}, err
	}
	return hd.r.End(stream), nil
}

// streams implements Host.Streams.
func (t *replicaTable) streams(p ids.PartitionID) []replica.StreamExtent {
	hd := t.slot(p)
	if hd == nil {
		return nil
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if hd.r.Readable() != nil {
		return nil
	}
	out := hd.r.StreamExtents()
	for i := range out {
		out[i].End = hd.r.Log(out[i].Stream).Committed
	}
	return out
}

// logEnd returns the position of the end of a partition's log on this node's disk.
func (t *replicaTable) logEnd(p ids.PartitionID) (replica.LogPosition, error) {
	hd := t.slot(p)
	if hd == nil {
		return replica.LogPosition{}, fault.New(fault.NotFound, "partition %d is not on node %s", p, t.node)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Position()
}

// beginCall returns the replica that a peer's request concerns. After success, the caller must call life.tasks.Done.
func (t *replicaTable) beginCall(life *lifetime, to string, partition uint32) (*hosted, error) {
	hd := t.slot(ids.PartitionID(partition))
	switch {
	case to != string(t.node):
		return nil, fault.New(fault.Conflict, "this is node %s, not %s", t.node, to).WithReason("WRONG_NODE")
	case hd == nil:
		return nil, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", partition)
	case !life.begin():
		return nil, fault.New(fault.Unavailable, "this node is stopping")
	}
	return hd, nil
}

// driver implements replica.Driver.
type driver struct {
	replicas *replicaTable
	clock    *hostClock
}

func (d driver) Replica(p ids.PartitionID) replica.Handle {
	if hd := d.replicas.slot(p); hd != nil {
		return hd
	}
	return nil
}

func (d driver) Each(fn func(replica.Handle)) { d.replicas.all(func(hd *hosted) { fn(hd) }) }

func (d driver) Now() time.Duration { return d.clock.uptime() }

func (d driver) PassedMicros() int64 { return d.clock.passedMicros() }
