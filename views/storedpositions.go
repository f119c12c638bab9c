package views

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/shipping"
)

// PositionFunc receives the offset up to which a view has read a log, and the tick of the batch that ends there.
type PositionFunc func(p ids.PartitionID, log ids.StreamID, offset ids.Offset, tick ids.Tick)

// StoredPositions reports the positions in a stopped node's state store. A log that has lost its end must not assign these offsets again, because
// the views would skip the new records. It ignores the state that a runtime could not load either.
func StoredPositions(state storage.Reader, st *internalv1.ClusterState, visit PositionFunc) error {
	streams, compiled := graph.StreamsByID(st), map[ids.StreamID]*graph.View{}
	lookup := func(id ids.StreamID) (*graph.View, *string) { return compiled[id], nil }
	for _, def := range graph.InputsFirst(st, st.Views) {
		v, err := graph.Compile(def, streams, lookup, st)
		if err != nil {
			continue
		}
		compiled[v.ID] = v
		for _, t := range v.Targets {
			for _, p := range v.Slots {
				if err := visitPositions(state, t, p, visit); err != nil && fault.KindOf(err) != fault.Corrupted {
					return err
				}
			}
		}
	}
	return nil
}

func visitPositions(state storage.Reader, t *graph.Target, p ids.PartitionID, visit PositionFunc) error {
	stored, err := storedProgress(state, shipping.KeyOf(t, p))
	if stored == nil {
		return err
	}
	positions, ok := t.RestorePositions(p, stored)
	if !ok {
		return nil
	}
	for i, in := range t.Inflows(p) {
		if log := t.Inputs[in.Input].Source.Log; log != nil && log.ID != 0 && positions[i].Offset > 0 {
			visit(in.Partition, log.StoredIn(), positions[i].Offset, positions[i].LastTick)
		}
	}
	return nil
}
