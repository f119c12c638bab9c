package views

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// output tracks who reads one target's output, and decides for how long its deltas and rows are retained. The atomic fields and tellReaders
// need no lock; target.mu guards the rest.
type output struct {
	// immutable
	*published
	cfg        *Config
	durability *Durability
	advanced   wakeup // loopEvents.output
	view       *view
	plan       *graph.Target
	p          ids.PartitionID
	since      time.Time // when the target was loaded

	base    bool     // the target is an earlier stage, and still has the rows of its backfill
	partial bool     // those rows lack what their readers inherit, and serve only the pending replacement; see inherit.Stage.PartialOutput
	subTick ids.Tick // the last sub-tick with input; see source/bulk.go

	readers  atomic.Pointer[[]*source.Source] // on this node
	last     atomic.Uint64                    // the last tick with output; stored after the output, and before the tick counts as done
	forSinks atomic.Int64                     // bytes of output deltas that are kept only for sinks
}

// tellReaders wakes the sources on this node that read the output.
func (o *output) tellReaders() {
	outs := *o.readers.Load()
	for _, s := range outs {
		s.PollUpstream()
	}
	if len(outs) > 0 {
		o.advanced.notify()
	}
}

// trim adds the newest output deltas to a batch, and deletes those that are no longer needed. low is the result of needed. The last stage also
// keeps the deltas within its history.
func (o *output) trim(b *storage.Batch, data *store.Partition, applied, low ids.Tick) {
	if o.plan.Last {
		data.KeepDeltas(o.neededByIrreplaceable)
		low = o.withSinks(low)
		maxBytes := int64(o.all.Load().share(o.cfg.RetainBytes))
		if o.view.hasSubTicks() && low < o.subTick && applied < o.subTick+bulkRetention {
			maxBytes = math.MaxInt64 // a dependent view would have to be recomputed, and a sink to start over
		}
		o.forSinks.Store(data.Trim(b, applied, o.history(), maxBytes, low))
		return
	}
	// An earlier stage has no size limit, because dropping its output early would recompute it repeatedly. Only free disk space bounds it.
	data.Trim(b, applied, 0, math.MaxInt64, low)
	if o.base && applied >= o.view.Created && low >= o.view.Created {
		o.base = false
		data.DropRows(b)
	}
}

// neededByIrreplaceable returns the tick after which an irreplaceable view may have yet to read the output of a last stage.
func (o *output) neededByIrreplaceable() ids.Tick {
	inv, after := o.all.Load(), maxTick
	if inv.views == nil { // the node is starting or stopping
		return 0
	}
	for id := range inv.irreplaceable {
		v := inv.views[id]
		if v == nil || !slices.Contains(v.Uses, o.view.ID) || v.Failed() || v.pause.def.GetReleased() {
			continue
		}
		for _, plan := range v.Sources {
			if plan.InputView != o.view.ID {
				continue
			}
			s := inv.source(sourceKey{id, plan.Index, o.p})
			if s == nil {
				return 0
			}
			after = min(after, ids.Tick(s.LowWater()))
		}
	}
	return after
}
