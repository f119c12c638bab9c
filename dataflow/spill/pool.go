package spill

import (
	"github.com/millrace/millrace/dataflow/operator"
)

// Constructor builds the operator for b.Op.
type Constructor func(b *operator.Builder) (operator.Operator, error)

// Pool is the memory that the spilling operators of one fragment share while they receive rows. Its limit is Env.SpillAfter. The one operator
// that is ending its tick has left the pool, and may hold as much again. The zero value is ready to use.
type Pool struct {
	members []*wrapper
}

// Wrap builds the operator for b.Op, and makes it spill if its kind and its environment allow that.
func (p *Pool) Wrap(b *operator.Builder, build Constructor) (operator.Operator, error) {
	if b.Env.CombineBytes > 0 && !b.Op.Linear() {
		return newCombiner(b, build)
	}
	if b.Env.Spill == nil || b.Persistent {
		return build(b)
	}
	keys := partitionKeys(b.Op)
	if keys == nil {
		return build(b)
	}
	if b.Op.TemporalJoin != nil || b.Op.AsOfJoin != nil || b.Op.Match != nil {
		build = deferring(build)
	}
	w := &wrapper{pool: p, base: *b, build: build, keys: keys, limit: b.Env.SpillAfter}
	for _, in := range b.Inputs {
		w.inputs = append(w.inputs, newLayout(in.Schema, in.Need))
	}
	var err error
	if w.collector, err = w.newInstance(b.Op, b.Inputs, b.Out.Emit); err != nil {
		return nil, err
	}
	b.Out.Distinct = w.collector.out.Distinct
	p.members = append(p.members, w)
	return w, nil
}

// Spills reports whether Wrap has limited the memory of op. Such an operator reports the memory of its input rows itself.
func Spills(op operator.Operator) bool {
	switch op.(type) {
	case *wrapper, *combiner:
		return true
	}
	return false
}

// enforce evicts the largest operators until the pool is within its limit.
func (p *Pool) enforce(limit int64) error {
	for {
		var total int64
		var largest *instance
		for _, w := range p.members {
			if c := w.collector; c != nil {
				if total += c.held; largest == nil || c.held > largest.held {
					largest = c
				}
			}
		}
		// An operator can emit rows while it receives some. It enforces the limit itself when its Push has returned.
		if total <= limit || largest.pushing {
			return nil
		}
		if err := largest.of.evictCollector(); err != nil {
			return err
		}
	}
}
