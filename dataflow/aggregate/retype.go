package aggregate

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A retyping adds slot 0 of an accumulator to the empty slot 0 of one for a wider type of argument.
type retyping func() error

// newRetyping returns nil if is cannot take over the state of was.
func newRetyping(was, is accumulator) retyping {
	switch was := was.(type) {
	case *intSum:
		switch is := is.(type) {
		case *numericSum:
			return func() error {
				if !was.empty(0) {
					is.part(0, scaleZero).addPart(&numericPart{scale: scaleZero, n: was.n[0], sum: was.sums[0]})
				}
				return nil
			}
		case *floatSum:
			return func() error {
				sum := was.sums[0]
				is.sums.Add(0, 1<<64, sum.Hi)
				is.sums.Add(0, 1<<32, int64(sum.Lo>>32))
				is.sums.Add(0, 1, int64(sum.Lo&math.MaxUint32))
				is.n[0] = was.n[0]
				return nil
			}
		}
	case *extremes:
		if is, ok := is.(*extremes); ok && keepsOrder(was.typ, is.typ) {
			return func() error { return is.takeCast(was) }
		}
	}
	return nil
}

func keepsOrder(from, to record.Type) bool {
	return from == record.BigInt && (to == record.Numeric || to == record.Double) || from == record.Date && to == record.Timestamp
}

// takeCast offers the value in slot 0 of an accumulator of integers or dates to slot 0.
func (e *extremes) takeCast(from *extremes) error {
	if !from.seen[0] {
		return nil
	}
	v, err := castValue(record.Value{Type: from.typ, Int: from.ints[0]}, e.typ)
	if err != nil {
		return err
	}
	c := &e.one.Cols[0]
	c.Reset()
	c.AppendValue(v)
	e.offer(0, c, 0)
	return nil
}

func castValue(v record.Value, to record.Type) (record.Value, error) {
	return expr.Evaluate(&plan.Expr{Kind: plan.ExprCast, Type: to, Args: []plan.Expr{{Kind: plan.ExprConst, Type: v.Type, Const: &v}}})
}

// pairKeys sets c.retypedKeys. Panes, sessions and TTLs also store keys outside their groups, and cannot be converted.
func (c *Conversion) pairKeys(from, to *plan.Op) error {
	c.retypedKeys = map[int]record.Type{}
	for k, f := range to.Schema[:len(to.Aggregate.Keys)] {
		if f.Type == from.Schema[k].Type {
			continue
		}
		if c.old.whole || from.HasTTL() {
			return ErrIncompatible
		}
		c.retypedKeys[k] = f.Type
	}
	return nil
}

// retypeKeys encodes the key that was split last with its new types.
func (c *Conversion) retypeKeys() error {
	for k, typ := range c.retypedKeys {
		v, err := castValue(c.keys.cols[k].Value(0), typ)
		if err != nil {
			return err
		}
		c.keys.encoded[k] = record.AppendOrderedValue(nil, v)
	}
	return nil
}

// ResultIsCast reports whether an aggregate that continues one with a narrower type of argument has the old result, cast to its own type. An
// average of doubles is rounded once, but the cast of a numeric average twice.
func ResultIsCast(g plan.Agg) bool { return g.Func != plan.AggAvg || g.Type != record.Double }
