package views

import (
	"time"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// LargeKey is a key for which a view has run out of memory, and without which it could continue.
type LargeKey struct {
	Key   *internalv1.AsideKey
	Epoch ids.Epoch // of the key's partition at the failure
}

// openTick returns a tick that no node has computed yet.
func (rt *Runtime) openTick() ids.Tick {
	if rt.newestTick != nil {
		if tick := rt.newestTick(); tick != 0 {
			return tick
		}
	}
	return ids.Tick(time.Now().UnixMicro())
}

// lastSetAside returns the tick at which the view's newest key was set aside, or 0.
func (v *view) lastSetAside() ids.Tick {
	if keys := v.Def.AsideKeys; len(keys) > 0 {
		return ids.Tick(keys[len(keys)-1].RecordedTick)
	}
	return 0
}

// applyAsideKeys makes the operators ignore the keys that are set aside at the current tick. Earlier ticks must be replayed with these keys,
// because later stages may have stored their output.
func (o *operators) applyAsideKeys() {
	for _, k := range o.view.Def.AsideKeys {
		if int(k.Stage) == o.plan.Index && ids.PartitionID(k.Partition) == o.p && ids.Tick(k.FromTick) <= o.tick {
			o.frag.SetAside(operator.Key{Operator: byte(k.Operator), Hash: k.Hash})
		}
	}
}

// blameKey records the key that has caused the error of the current tick, if there is one. A pause loses nothing, so it is preferred in doubt.
func (o *operators) blameKey(err error) {
	// A replay must give the same output. An earlier tick may have been computed with the key, and the pieces of a backfill all have one tick.
	if o.tick < o.firstNew || o.tick <= o.view.Created || !fault.HasReason(err, resource.ReasonViewMemory) {
		return
	}
	limit := o.view.usage.MemoryLimit()
	key, found := o.keys.Dominant(limit / 4)
	if !found || o.account.Held() < limit/2 || !o.frag.CanSetAside(key.Operator) || !o.view.Plan.ReadsOnlyAppends(o.plan.Index, int(key.Operator)) {
		return
	}
	o.view.largeKey.CompareAndSwap(nil, &LargeKey{
		Key:   &internalv1.AsideKey{Stage: uint32(o.plan.Index), Operator: uint32(key.Operator), Partition: uint32(o.p), Hash: key.Hash, FromTick: uint64(o.tick), LimitBytes: limit},
		Epoch: ids.Epoch(o.latest.Load().Partitions[o.p].Epoch),
	})
}
