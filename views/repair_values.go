package views

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/shipping"
)

// Most bytes of a state store are blocks of rows and of output deltas. If only such values of a partition are damaged, the rest of it is kept.

// restoreValues replaces damaged values by those of other replicas, until it finds one that none has. It reports whether it has replaced any.
// This also works if every replica is damaged, in different values.
func (r *repairRound) restoreValues(u viewPartition, keys [][]byte) (restored bool, err error) {
	for _, key := range keys {
		done := false
		for _, id := range r.inv.state.Partitions[u.p].Replicas {
			if node := ids.NodeID(id); !done && node != r.rp.reg.self && !r.silent[node] {
				value, err := r.rp.ship.FetchValue(r.inv.views[u.view].View, key, node)
				if err != nil { // the partition is repaired as a whole instead
					continue
				}
				if done, err = r.rp.store.RestoreValue(key, value); err != nil {
					return restored, err
				}
			}
		}
		if !done {
			break
		}
		restored = true
	}
	if restored {
		err = r.rp.store.Flush()
	}
	return restored, err
}

// damagedHistory returns the last tick of some damaged values, if all are output deltas of a view's last stage, and otherwise 0.
func damagedHistory(keys [][]byte) (through ids.Tick) {
	for _, key := range keys {
		_, _, space, suffix, _ := storage.ParseStateKey(key)
		if space != storage.SpaceDeltas || len(suffix) < 8 {
			return 0
		}
		through = max(through, ids.Tick(binary.BigEndian.Uint64(suffix)))
	}
	return through
}

// salvageHistory gives up the output deltas of a partition up to a tick, as their retention would. It reports whether it has done so.
func (r *repairRound) salvageHistory(u viewPartition, through ids.Tick) (done bool, err error) {
	r.addLoss(u.location(), fmt.Sprintf("its rows are intact, but its changes up to tick %d are lost; a view, sink or subscription that has yet to read them must start again", through))
	if !r.giveUp {
		return false, nil
	}
	rp, k := r.rp, shipping.Key{View: u.view, Partition: u.p}
	rp.reg.mu.Lock() // Configure may be deleting the shard
	defer rp.reg.mu.Unlock()
	if v := rp.reg.views[u.view]; v == nil || v.Created != r.inv.views[u.view].Created || !rp.reg.replicaHere(u.p) {
		return true, nil
	}
	b := rp.store.NewBatch()
	defer b.Close()
	b.DeleteRange(storage.StateKey(u.view, u.p, storage.SpaceDeltas, nil), storage.StateKey(u.view, u.p, storage.SpaceDeltas, binary.BigEndian.AppendUint64(nil, uint64(through+1))))
	full, interim := progressKeys(k)
	for _, key := range [][]byte{full, interim} {
		m, err := readProgress(rp.store, key)
		if err != nil {
			return false, err
		} else if m == nil {
			continue
		}
		m.Floor = max(m.Floor, uint64(through))
		raw, err := proto.Marshal(m)
		if err != nil {
			return false, fault.Wrap(fault.Internal, err, "encode the progress of view %d", u.view)
		}
		b.Set(key, raw)
	}
	if err := shipping.RaiseFloor(rp.store, b, k, through); err != nil {
		return false, err
	}
	if err := rp.store.Commit(b, true); err != nil {
		return false, err
	}
	rp.reports.Update(u.location(), damage.Removed)
	delete(rp.reported, u)
	return true, nil
}
