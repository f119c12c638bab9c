package node

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// The state store records how far views have read the logs in the log store. If only one of the two stores is lost, copied or restored, those
// positions are wrong, and views would skip new records. The state store therefore carries a stamp: the node's ID, and a Raft index that the
// log store contained when the stamp was written.

// stampKey is the key of the stamp. Its value is the index in 8 bytes, followed by the node's ID.
const stampKey = "stamp"

// stampEvery is how often the stamp is written. A log store that is rolled back by less than that goes unnoticed.
const stampEvery = 10 * time.Second

type stamp struct {
	node  ids.NodeID
	index uint64
}

func readStamp(state *storage.Store) (s stamp, there bool, err error) {
	b, closer, err := state.Get(storage.MetaKey(stampKey))
	if fault.KindOf(err) == fault.NotFound {
		return s, false, nil
	}
	if err != nil {
		return s, false, err
	}
	if len(b) > 8 {
		s, there = stamp{ids.NodeID(b[8:]), binary.LittleEndian.Uint64(b)}, true
	}
	return s, there, closer.Close()
}

func (s stamp) write(state *storage.Store) error {
	b := state.NewBatch()
	defer b.Close()
	b.Set(storage.MetaKey(stampKey), append(binary.LittleEndian.AppendUint64(nil, s.index), s.node...))
	return state.Commit(b, false)
}

// mismatched reports whether a state store belongs to another log store. A store without a readable stamp is accepted.
func mismatched(state, log *storage.Store) (bool, error) {
	s, there, err := readStamp(state)
	if storage.IsStateDamage(err) {
		return false, nil
	}
	if err != nil || !there {
		return false, err
	}
	node, last, err := coordinator.Extent(log)
	if err != nil {
		return false, nil // the coordinator reports this error when it opens the log
	}
	return s.node != node || last > 0 && s.index > last, nil
}

// writeStamp writes the first stamp, before anything else changes the state.
func (s *stores) writeStamp(node ids.NodeID) error {
	_, last, err := coordinator.Extent(s.log)
	if err != nil {
		return err
	}
	return stamp{node, last}.write(s.state)
}

// refreshStamp updates the stamp until ctx ends. Every start adds to the Raft log, so stamping soon after the start and again at shutdown
// distinguishes the log from any older copy.
func (s *stores) refreshStamp(ctx context.Context, node ids.NodeID, applied func() uint64) error {
	every := time.NewTicker(time.Second)
	defer every.Stop()
	for last := uint64(0); ; {
		select {
		case <-every.C:
		case <-ctx.Done():
		}
		if at := applied(); at != last {
			every.Reset(stampEvery)
			if err := (stamp{node, at}).write(s.state); err == nil { // else watch sees to it
				last = at
			}
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}
