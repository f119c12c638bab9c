package dataflow

import (
	"math"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// seriesRows is how many rows a series emits at a time in a backfill.
const seriesRows = 16 * batch.ChunkRows

// series implements plan.Series.
//
// State: (op) is the next element and the number of those before it.
type series struct {
	step          record.Interval
	next, emitted int64 // next is math.MaxInt64 if no element follows
	now           int64
	phase         *operator.Phase
	state         opstate.State
	key           []byte
	out           *operator.Link
}

func newSeries(b *operator.Builder) (operator.Operator, error) {
	p, schema := b.Op.Series, b.Out.Schema
	columns := 1
	if p.Ordinality {
		columns++
	}
	if len(schema) != columns || schema[0].Type != record.TimestampTZ || p.Ordinality && schema[1].Type != record.BigInt {
		return nil, operator.Defect("operator %d is a series with the columns %v", b.Index, schema)
	}
	s := &series{step: p.Step, next: p.Start, now: math.MinInt64, phase: b.Phase, state: b.Env.State, key: []byte{b.Index}, out: b.Out}
	if b.Env.Partition != 0 {
		s.next = math.MaxInt64
	}
	_, err := opstate.LoadInts(s.state, s.key, &s.next, &s.emitted)
	return s, err
}

func (s *series) Push(*record.Delta) error { return operator.Defect("a series received input rows") }

func (s *series) NextTick() (ids.Tick, bool) { return operator.TickOf(s.next, true) }

func (s *series) Backlog() bool { return s.next <= s.now }

func (s *series) EndTick(tick ids.Tick, _ operator.Marks) error {
	if s.now = plan.NowAt(int64(tick)); *s.phase == operator.PhasePiece || !s.Backlog() {
		return nil
	}
	rows := record.NewDelta(s.out.Schema, 0)
	for first := s.emitted; s.Backlog() && (*s.phase == operator.PhaseLive || s.emitted-first < seriesRows); {
		rows.Reset()
		for s.Backlog() && rows.N < batch.ChunkRows {
			s.appendNext(rows)
		}
		if err := s.out.Emit(rows); err != nil {
			return err
		}
	}
	return opstate.StoreInts(s.state, s.key, s.next, s.emitted)
}

func (s *series) appendNext(rows *record.Delta) {
	s.emitted++
	rows.Cols[0].AppendInt(s.next)
	if len(rows.Cols) > 1 {
		rows.Cols[1].AppendInt(s.emitted)
	}
	rows.N++
	next, err := number.AddInterval(s.next, s.step, 1)
	if err != nil || next <= s.next { // beyond the range of times
		next = math.MaxInt64
	}
	s.next = next
}
