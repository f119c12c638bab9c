package coordinator

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// Extent returns whose a node's log store is, empty for a new one, and the last Raft index that it has; 0: it has no part in Raft. Ask before New.
func Extent(store *storage.Store) (node ids.NodeID, index uint64, err error) {
	f := newFolder(store)
	id, _, err := f.meta.get(nodeIDKey)
	if err != nil {
		return "", 0, err
	}
	if lost, err := hasAmnesia(f.meta); lost || err != nil { // the leader will restore the log
		return ids.NodeID(id), 0, err
	}
	if index, err = f.stores.logs.LastIndex(); err != nil {
		return "", 0, err
	}
	snapshots, err := f.stores.snapshots.List()
	if len(snapshots) > 0 {
		index = max(index, snapshots[0].Index)
	}
	return ids.NodeID(id), index, err
}

// Applied returns the Raft index up to which this node has applied the log, which is on its disk; 0 while Run doesn't run.
func (c *Coordinator) Applied() uint64 {
	if !c.running() {
		return 0
	}
	return c.raft.AppliedIndex()
}
