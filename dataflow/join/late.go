package join

import (
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// lateRows drops the rows whose matches a join may have discarded; see plan.Join.LeftLate.
type lateRows struct {
	rules [2]*plan.Expire
	state opstate.State
	key   []byte
	phase *operator.Phase
	errs  *kernel.Faults

	horizon  int64 // that the join has applied
	received bool  // rows in this tick
	pick     []int32
	kept     record.Delta
}

// newLateRows returns nil if the join drops no rows.
func newLateRows(b *operator.Builder) (*lateRows, error) {
	p := b.Op.Join
	if p.LeftLate == nil && p.RightLate == nil {
		return nil, nil
	}
	l := &lateRows{
		rules: [2]*plan.Expire{p.LeftLate, p.RightLate}, state: b.Env.State, key: []byte{b.Index, 0}, phase: b.Phase, errs: b.Faults, horizon: operator.NoWatermark,
	}
	_, err := opstate.LoadInts(l.state, l.key, &l.horizon)
	return l, err
}

// filter returns the rows of a side that are not late. They are valid until the next call.
func (l *lateRows) filter(side *joinSide, in *record.Delta) *record.Delta {
	rule := l.rules[side.index]
	if l.received = l.received || in.N > 0; rule == nil {
		return in
	}
	times := &in.Cols[rule.Col]
	l.pick = l.pick[:0]
	for i := range in.N {
		if times.Null(i) || operator.Later(times.Ints[i], rule.Delay) > l.horizon {
			l.pick = append(l.pick, int32(i))
		} else {
			l.errs.Overtaken(eventtime.OvertakenError{Time: times.Ints[i], Reason: "the interval join had already discarded the rows that it could match"}, in.Weight(i))
		}
	}
	if len(l.pick) == in.N {
		return in
	}
	l.kept.Gather(in, l.pick, side.need)
	return &l.kept
}

// advance returns the horizon by which the join discards rows at the end of this tick. Whether the join is called in a tick without rows can differ
// between replicas, so such a tick must not make a later row late.
func (l *lateRows) advance(horizon int64) (int64, error) {
	applies := l.received || *l.phase == operator.PhaseLast
	if l.received = false; !applies || horizon <= l.horizon {
		return l.horizon, nil
	}
	l.horizon = horizon
	return horizon, opstate.StoreInts(l.state, l.key, horizon)
}
