package join

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// New builds the operator for a plan.Join.
func New(b *operator.Builder) (*Operator, error) {
	p := b.Op.Join
	j := &Operator{
		index: b.Index, usage: b.Env.Keys, keep: b.Persistent, state: b.Env.State, out: b.Out, passed: timeindex.LastExpiredBucket(operator.NoWatermark),
		limit: maxSegment, hashed: maxHashed, pairs: true, matched: p.Kind == plan.JoinSemi,
	}
	j.appender, _ = b.Env.State.(opstate.Appender)
	j.warmer, _ = b.Env.State.(opstate.Warmer)
	if b.Op.Probe != nil && b.Env.Probing {
		j.probed = &probedState{State: j.state, cache: &cachedGroups{}}
		j.state = j.probed
	}
	residual := p.Residual
	leftKeys, rightKeys, nullsEqual := p.LeftKeys, p.RightKeys, p.NullsEqual
	switch p.Kind {
	case plan.JoinInner, plan.JoinLeft, plan.JoinRight, plan.JoinFull:
	case plan.JoinSemi, plan.JoinAnti:
		j.pairs = false
	case plan.JoinNotIn:
		j.pairs = false
		if len(leftKeys) != 1 || len(rightKeys) != 1 {
			return nil, operator.Defect("operator %d is a NOT IN over %d keys", b.Index, len(leftKeys))
		}
		if p.Dense {
			return nil, operator.Defect("operator %d is a NOT IN with dense keys", b.Index)
		}
		if residual != nil { // which rows are compared depends on both: no key and no sum tells, every pair is looked at
			residual = notInResidual(p, b.Inputs[0].Schema, b.Inputs[1].Schema)
			leftKeys, rightKeys = nil, nil
		} else {
			j.not, nullsEqual = &notIn{}, true
		}
	default:
		return nil, operator.Defect("operator %d has unknown join kind %q", b.Index, p.Kind)
	}
	if len(leftKeys) != len(rightKeys) {
		return nil, operator.Defect("operator %d joins %d keys with %d", b.Index, len(leftKeys), len(rightKeys))
	}
	if err := j.checkPlan(b, leftKeys, rightKeys); err != nil {
		return nil, err
	}
	j.sides[0] = joinSide{keys: leftKeys, appendOnly: p.LeftAppendOnly, expire: p.LeftExpire,
		watched: p.Kind != plan.JoinInner && p.Kind != plan.JoinRight}
	j.sides[1] = joinSide{index: 1, keys: rightKeys, appendOnly: p.RightAppendOnly, expire: p.RightExpire, first: len(b.Inputs[0].Schema),
		watched: p.Kind == plan.JoinRight || p.Kind == plan.JoinFull}
	if p.Kind == plan.JoinNotIn {
		j.sides[0].expire, j.sides[1].expire = nil, nil
	}
	if err := j.compileResidual(b, residual); err != nil {
		return nil, err
	}
	if err := j.compileWhile(b); err != nil {
		return nil, err
	}
	var err error
	if j.late, err = newLateRows(b); err != nil {
		return nil, err
	}
	// Last, as what is kept of a side depends on the other one and on both conditions.
	for s := range j.sides {
		j.sides[s].nullsEqual = nullsEqual
		j.prepareSide(b, s, [2]bool{p.LeftUnique, p.RightUnique})
	}
	j.lists[0].from = [2]*joinSource{&j.sides[0].now, &j.sides[1].now}
	j.lists[1].from = [2]*joinSource{&j.sides[0].now, &j.sides[1].old}
	j.lists[2].from = [2]*joinSource{&j.sides[0].old, &j.sides[1].now}
	j.rows.Cols = make([]record.Column, len(b.Out.Schema))
	if j.probed != nil && b.Op.ProbeIndex != nil {
		return j, j.probeByIndex(*b)
	}
	return j, nil
}

// checkPlan checks the columns that the join reads and writes, and makes the table of keys.
func (j *Operator) checkPlan(b *operator.Builder, leftKeys, rightKeys []int) error {
	left, right := *b, *b
	left.In, right.In = b.Inputs[0], b.Inputs[1]
	var schema record.Schema
	for i, k := range leftKeys {
		if err := left.CheckColumn(k, record.Unknown); err != nil {
			return err
		}
		schema = append(schema, left.In.Schema[k])
		if err := right.CheckColumn(rightKeys[i], schema[i].Type); err != nil {
			return err
		}
	}
	p, sides := b.Op.Join, [2]*operator.Builder{&left, &right}
	for i, e := range []*plan.Expire{p.LeftExpire, p.RightExpire, p.LeftLate, p.RightLate} {
		if e != nil {
			if err := sides[i%2].CheckTimeColumn(e.Col); err != nil {
				return err
			}
		}
	}
	out := slices.Clone(left.In.Schema)
	if j.pairs {
		out = append(out, right.In.Schema...)
	}
	left.In = &operator.Link{Schema: out}
	j.table, j.keyCols = batch.NewGroupTable(schema, false), record.NewDelta(schema, 0)
	return left.CheckSchema(0)
}

// compileResidual compiles the residual over the columns of both sides.
func (j *Operator) compileResidual(b *operator.Builder, e *plan.Expr) error {
	both := append(slices.Clone(b.Inputs[0].Schema), b.Inputs[1].Schema...)
	j.cand.Cols = make([]record.Column, len(both))
	for c := range both {
		j.cand.Cols[c].Type = both[c].Type
	}
	if e == nil {
		return nil
	}
	var err error
	j.residual, j.reads, err = compilePairs(b, e)
	return err
}

// compilePairs compiles a condition over the columns of both sides, and returns which ones it reads.
func compilePairs(b *operator.Builder, e *plan.Expr) (cond kernel.Expression, reads []int, err error) {
	both := append(slices.Clone(b.Inputs[0].Schema), b.Inputs[1].Schema...)
	if cond, err = expr.Compile(e, both, b.Env.Statement(), b.Faults); err != nil {
		return nil, nil, err
	}
	if cond.Typ() != record.Boolean {
		return nil, nil, operator.Defect("operator %d has a join condition of type %s instead of boolean", b.Index, cond.Typ())
	}
	cond.Columns(func(c int) {
		if !slices.Contains(reads, c) {
			reads = append(reads, c)
		}
	})
	return cond, reads, nil
}

// prepareSide decides what is kept of a side's rows.
func (j *Operator) prepareSide(b *operator.Builder, s int, unique [2]bool) {
	p, side, other := b.Op.Join, &j.sides[s], &j.sides[1-s]
	schema := b.Inputs[s].Schema
	side.need = slices.Clone(b.Inputs[s].Need)
	side.delta = batch.NewBuffer(b.Env.Room, schema, side.need)
	side.counted = side.watched && (j.residual != nil || other.expire != nil)
	otherCounted := other.watched && (j.residual != nil || side.expire != nil)
	side.tallied = side.counted || side.bounded
	side.codec.total = other.watched && !otherCounted
	side.totalOnly = side.codec.total && !j.pairs && !side.watched
	side.codec.dense = p.Dense
	side.codec.matches = side.counted
	side.codec.expires = side.expire != nil
	side.dropped = unique[1-s] && other.appendOnly && !other.watched && !side.codec.total ||
		(p.Kind == plan.JoinSemi || p.Kind == plan.JoinAnti) && s == 0 && other.appendOnly && other.expire == nil
	side.grows = j.appender != nil && side.appendOnly && !side.watched && !side.bounded && !side.codec.total
	read := make([]bool, len(schema)) // by the output or the residual; the rest needn't be stored
	for c := range schema {
		out := c
		if j.pairs {
			out += side.first
		}
		read[c] = (j.pairs || s == 0) && b.Out.Need[out] || j.compares(len(b.Inputs[0].Schema)*s+c)
	}
	for c := range schema {
		if !read[c] {
			continue
		}
		switch k := slices.Index(side.keys, c); {
		case k >= 0 && !schema[c].Type.HasForms():
			side.ofKey = append(side.ofKey, [2]int{c, k})
		case j.residual == nil && !j.sides[0].bounded && !j.sides[1].bounded || j.compares(len(b.Inputs[0].Schema)*s+c):
			side.early = append(side.early, c)
		default:
			side.late = append(side.late, c)
		}
	}
	side.codec.parted = len(side.early) > 0 && len(side.late) > 0
	side.codec.allLate = len(side.early) == 0
	side.stores = slices.Concat(side.early, side.late)
	side.old.rows, side.old.late = record.NewDelta(schema, 0), record.NewDelta(schema, 0)
	side.old.rows.Weights = []int64{}
	side.old.isLate = make([]bool, len(schema))
	for _, c := range side.late {
		side.old.isLate[c] = true
	}
	side.due = timeindex.NewBuckets(b, byte(3+s))
}
