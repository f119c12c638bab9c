package views

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// readArrivals reads an append-only view on a partition's primary, with the two columns of plan.Scan.Arrivals after the view's own.
func (rt *Runtime) readArrivals(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, fn func(*record.Delta) error) error {
	t, err := rt.find(view, p)
	if err == errOutside {
		return nil
	}
	if err != nil {
		return err
	}
	if !t.view.Codec.Appended() {
		return fault.New(fault.Internal, "view %q does not store when its rows appeared", t.view.Name)
	}
	if _, err := t.await(ctx, tick); err != nil {
		return err
	}
	s, err := t.open(ctx, tick, store.Keys{}, nil)
	if err != nil {
		return err
	}
	s.Stamped = true
	place := int64(p) << 40
	return drain(ctx, s, func(d *record.Delta) error {
		ticks, places := record.NewColumn(record.BigInt, d.N), record.NewColumn(record.BigInt, d.N)
		for _, at := range s.Ticks {
			ticks.AppendInt(at)
			places.AppendInt(place)
			place++
		}
		return fn(&record.Delta{N: d.N, Weights: d.Weights, Cols: append(slices.Clip(d.Cols), ticks, places)})
	})
}
