package pattern

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// matcher implements plan.Match. Rows wait in blocks until the watermark reaches them. They are then sorted by key and
// order, and each key's search is loaded, advanced over its rows and stored again.
//
// State:
//   - (op, matchPassed) is the time up to which the operator has advanced for all keys.
//   - (op, matchWaiting, ...) is the rows that wait, under the lowest time of each block; see timeindex.Blocks.
//   - (op, matchTimers, time, keys) says that a partial match of the key may expire at that time.
//   - (op, matchCleanups, time, keys) is such a timer that waits for the horizon instead of the watermark.
//   - (op, matchKeys, keys) is the time of the key's timer, with PerKey the timer's space and closed, then its matchSearch, and the tail of its matchRows.
//   - (op, matchSegments, ...) belongs to matchRows.
//   - (op, matchAside, keys) marks a key that has been set aside.
type matcher struct {
	plan   *plan.Match
	index  byte
	keep   bool
	asides bool // see Env.SetAside
	state  opstate.State
	errs   *kernel.Faults
	time   int // input column, or -1
	search matchSearch
	rows   matchRows
	output *matchOutput

	pending      *batch.Buffer // the tick's rows, and waiting rows that were read
	waiting      timeindex.Blocks
	timers       timeindex.Queue
	cleanups     timeindex.Queue
	limit, floor int64 // of the tick; see Marks.forOrdering
	advanced     bool  // some key has advanced in the tick

	// These describe the current key.
	timer  matchTimer
	closed int64 // with PerKey, the time up to which it has advanced
	stored bool  // it has an entry

	// passed is the time of the latest row or expiry, but at most floor. The marks cannot serve instead: the operator is not
	// called in every tick in which they rise.
	passed     int64
	phase      *operator.Phase
	unfinished bool // the last tick has left rows of the backfill that are due

	table        *batch.GroupTable
	slots        batch.SlotOrder
	order        []plan.SortKey // the plan's, then all columns
	picked, rest []int32
	key, buf     []byte
	entry        []byte
}

const (
	matchPassed = iota
	matchWaiting
	matchTimers
	matchKeys
	matchSegments
	matchCleanups
	matchAside
)

// Layout describes the state of a MATCH_RECOGNIZE.
func Layout(p *plan.Match) opstate.Layout {
	return opstate.Layout{Keys: [][]int{p.Keys}, Spaces: map[byte]opstate.Space{
		matchPassed: {}, matchWaiting: {Content: opstate.HeldBlocks}, matchTimers: opstate.AfterTime, matchCleanups: opstate.AfterTime,
		matchKeys: {Content: opstate.Keyed}, matchSegments: {Content: opstate.Keyed}, matchAside: {Content: opstate.AsideKey},
	}}
}

const (
	noDeadline = math.MaxInt64
	// matchBlockRows is the size of a block of waiting rows. The block that contains the watermark is rewritten in each tick.
	matchBlockRows = 256
	// matchBatchRows is how many waiting rows are read before they are processed, so that a backfill need not fit in memory.
	matchBatchRows = 16 * batch.ChunkRows
)

var errNoMatchTime = fault.SQL(fault.Invalid, "22004", "the row's time is NULL, so MATCH_RECOGNIZE cannot order it")

// New builds the operator for a plan.Match.
func New(b *operator.Builder, compile CompileFunc) (operator.Operator, error) {
	p := b.Op.Match
	if err := checkMatch(b); err != nil {
		return nil, err
	}
	schema := b.In.Schema
	m := &matcher{
		plan: p, index: b.Index, keep: b.Persistent, asides: b.Env.SetAside, state: b.Env.State, errs: b.Faults, phase: b.Phase, time: -1, passed: operator.NoWatermark, order: slices.Clone(p.Order),
		pending: batch.NewBuffer(b.Env.Room, schema, batch.AllNeeded(schema)), waiting: timeindex.NewBlocks(b, matchWaiting, schema), timers: timeindex.NewQueue(b, matchTimers),
		cleanups: timeindex.NewQueue(b, matchCleanups),
		rows:     matchRows{state: b.Env.State, cols: slices.Concat(p.Keys, p.AggregateColumns), old: record.NewDelta(schema, 0)},
	}
	if p.Timed {
		m.time = p.Order[0].Col
	}
	for c := range schema {
		m.order = append(m.order, plan.SortKey{Col: c})
	}
	var keys record.Schema
	for _, c := range p.Keys {
		keys = append(keys, schema[c])
	}
	m.table = batch.NewGroupTable(keys, false)
	for _, r := range p.Refs {
		if r.Col >= 0 {
			m.rows.cols = append(m.rows.cols, r.Col)
		}
	}
	slices.Sort(m.rows.cols)
	m.rows.cols = slices.Compact(m.rows.cols)

	states, err := compilePattern(&p.Pattern, len(p.Variables))
	if err != nil {
		return nil, err
	}
	refs, err := newMatchRefs(b, &m.rows, states)
	if err != nil {
		return nil, err
	}
	if m.output, err = newMatchOutput(b, compile, refs); err != nil {
		return nil, err
	}
	m.search = matchSearch{
		plan: p, automaton: states, refs: refs, errs: b.Faults, found: m.output.add, entered: make([]stateVisit, len(states)),
		overlap: p.Skip == plan.SkipPastLastRow && p.Within == 0 && len(refs.context) == 0,
	}
	return m, m.recover()
}

func checkMatch(b *operator.Builder) error {
	p := b.Op.Match
	columns := slices.Concat(p.Keys, p.AggregateColumns)
	for _, k := range p.Order {
		columns = append(columns, k.Col)
	}
	for _, c := range columns {
		if err := b.CheckColumn(c, record.Unknown); err != nil {
			return err
		}
	}
	switch {
	case len(p.Variables) > plan.MaxMatchVariables, p.Within < 0, p.Lag < 0, slices.ContainsFunc(p.Output, func(i int) bool { return i < 0 || i >= len(p.Refs) }):
	case p.Timed && len(p.Order) > 0 && !p.Order[0].Desc:
		return b.CheckTimeColumn(p.Order[0].Col)
	case !p.Timed && !b.Persistent && p.Within == 0:
		return nil
	}
	return operator.Defect("operator %d (%s) is malformed", b.Index, b.Op.Kind)
}

// recover reads from the state what the operator keeps in memory between ticks.
func (m *matcher) recover() error {
	value, ok, err := m.state.Get([]byte{m.index, matchPassed})
	if err != nil {
		return err
	}
	if ok {
		if m.passed, _, ok = opstate.ReadInt(value); !ok {
			return errMatchState()
		}
	}
	return cmp.Or(m.waiting.Load(), m.timers.Load(), m.cleanups.Load())
}

func (m *matcher) Push(in *record.Delta) error {
	copies := int64(0)
	m.picked = m.picked[:0]
	for i := range in.N {
		switch {
		case in.Weight(i) < 0:
			return operator.Defect("MATCH_RECOGNIZE received a retraction")
		case m.time >= 0 && in.Cols[m.time].Null(i):
			m.errs.LeaveOut(errNoMatchTime, in.Weight(i))
		case m.keep && in.Cols[m.time].Ints[i] <= m.passed:
			m.errs.Overtaken(eventtime.OvertakenError{Time: in.Cols[m.time].Ints[i], Reason: overtakenInMatch}, in.Weight(i))
		case in.Weight(i) > plan.MaxMatchRows:
			return fault.SQL(fault.TooLarge, "54000", "the input of MATCH_RECOGNIZE has a row more than %d times; remove duplicates with DISTINCT", plan.MaxMatchRows)
		default:
			m.picked, copies = append(m.picked, int32(i)), copies+in.Weight(i)-1
		}
	}
	if err := m.output.out.Reserve(4 * copies); err != nil { // process lists each copy of a row
		return err
	}
	return m.pending.PushRows(in, m.picked)
}

func (m *matcher) NextDue() (watermark int64, ok bool) {
	watermark = noDeadline
	for _, w := range []*timeindex.Queue{&m.waiting.Queue, &m.timers} {
		if w.HasDue() {
			watermark, ok = min(watermark, w.Due()), true
		}
	}
	return operator.Later(watermark, m.plan.Lag), ok
}

func (m *matcher) Backlog() bool { return m.unfinished }

func (m *matcher) EndTick(tick ids.Tick, marks operator.Marks) error {
	passed := m.passed
	m.limit, m.floor = marks.ForOrdering(m.plan.Lag, m.plan.PerKey)
	if m.advanced = false; !m.keep {
		m.limit = noDeadline
	}
	if err := m.release(m.limit); err != nil {
		return err
	}
	if err := m.hold(tick); err != nil {
		return err
	}
	if err := m.fireTimers(); err != nil {
		return err
	}
	if err := m.output.flush(); err != nil {
		return err
	}
	m.search.refs.trim()
	m.search.reset()
	m.picked, m.rest = buffer.Shrink(m.picked, len(m.picked)), buffer.Shrink(m.rest, len(m.rest))
	if cap(m.buf)+cap(m.entry) > buffer.KeptBytes {
		m.buf, m.entry, m.search.buf = nil, nil, nil
	}
	m.rows.reset(m.index, nil)
	if m.rows.batch = nil; m.passed == passed || !m.keep {
		return nil
	}
	return m.state.Set([]byte{m.index, matchPassed}, binary.AppendVarint(m.buf[:0], m.passed))
}

// release processes the pending and waiting rows up to a time. The later ones that it has read remain pending.
func (m *matcher) release(limit int64) error {
	if m.unfinished = false; limit == operator.NoWatermark {
		return nil
	}
	due := func() bool { return m.waiting.HasDue() && m.waiting.Due() <= limit }
	for {
		for enough := 2*m.pending.Rows.N + matchBatchRows; due() && m.pending.Rows.N < enough; {
			if err := m.waiting.Release(m.waiting.Due(), m.pending.Push); err != nil {
				return err
			}
		}
		if !due() {
			return m.process(limit)
		}
		// Blocks overlap, so only the rows before the next block's first are complete.
		m.unfinished = *m.phase == operator.PhaseLast // lets the caller store the matches so far
		if err := m.process(m.waiting.Due() - 1); err != nil || m.unfinished {
			return err
		}
	}
}

// hold stores the pending rows.
func (m *matcher) hold(tick ids.Tick) error {
	in := &m.pending.Rows
	if in.N == 0 {
		return nil
	}
	times := in.Cols[m.time].Ints
	m.rest = m.rest[:0]
	for i := range in.N {
		m.rest = append(m.rest, int32(i))
	}
	// Ties are ordered too, so that every replica divides the rows into the same blocks.
	if err := operator.Sort(m.output.out, m.rest, m.compare); err != nil {
		return err
	}
	var block record.Delta
	for rows := range slices.Chunk(m.rest, matchBlockRows) {
		block.Gather(in, rows, nil)
		if err := m.waiting.Add(tick, &block, times[rows[0]]); err != nil {
			return err
		}
	}
	m.pending.Reset()
	return nil
}

// process advances the searches over the pending rows up to a time, and removes those rows.
func (m *matcher) process(limit int64) error {
	in := &m.pending.Rows
	if in.N == 0 {
		return nil
	}
	if err := m.slots.Assign(m.table, in, m.plan.Keys); err != nil {
		return err
	}
	m.slots.Sort(m.table.Len())
	m.rest = m.rest[:0]
	for slot := range m.table.Len() {
		m.picked = m.picked[:0]
		for _, i := range m.slots.Rows(slot) {
			if m.time >= 0 && in.Cols[m.time].Ints[i] > limit {
				m.rest = append(m.rest, i)
				continue
			}
			for range in.Weights[i] {
				m.picked = append(m.picked, i)
			}
		}
		if len(m.picked) == 0 {
			continue
		}
		if err := operator.Sort(m.output.out, m.picked, m.compare); err != nil {
			return err
		}
		if err := m.processKey(m.picked); err != nil {
			return err
		}
	}
	m.table.Reset()
	m.slots.Reset()
	if len(m.rest) == 0 {
		m.pending.Reset()
		return nil
	}
	slices.Sort(m.rest) // back to the order of arrival, which is nearly that of time
	rest := in.Gathered(m.rest)
	m.pending.Reset()
	return m.pending.Push(rest)
}

// compare orders two pending rows.
func (m *matcher) compare(i, j int32) int {
	in := &m.pending.Rows
	if m.time >= 0 {
		if times := in.Cols[m.time].Ints; times[i] != times[j] {
			return cmp.Compare(times[i], times[j])
		}
	}
	for k := range m.order {
		key := &m.order[k]
		m.buf = sortkey.AppendValue(m.buf[:0], &in.Cols[key.Col], int(i), key)
		n := len(m.buf)
		m.buf = sortkey.AppendValue(m.buf, &in.Cols[key.Col], int(j), key)
		if order := bytes.Compare(m.buf[:n], m.buf[n:]); order != 0 {
			return order
		}
	}
	// Equal values can differ in form, as 1.0 and 1.00 do.
	m.buf = record.AppendRow(m.buf[:0], in, m.rows.cols, int(i))
	n := len(m.buf)
	m.buf = record.AppendRow(m.buf, in, m.rows.cols, int(j))
	return bytes.Compare(m.buf[:n], m.buf[n:])
}

// processKey advances the search of one key over its pending rows, which are in order.
func (m *matcher) processKey(rows []int32) error {
	in := &m.pending.Rows
	m.buf = m.buf[:0]
	for _, c := range m.plan.Keys {
		m.buf = record.AppendOrdered(m.buf, &in.Cols[c], int(rows[0]))
	}
	if err := m.load(m.buf); err != nil {
		return err
	}
	for ; m.stored && len(rows) > 0 && in.Cols[m.time].Ints[rows[0]] <= m.closed; rows = rows[1:] {
		m.errs.Overtaken(eventtime.OvertakenError{Time: in.Cols[m.time].Ints[rows[0]], Reason: overtakenInMatch}, 1)
	}
	m.rows.batch, m.rows.fresh = in, rows
	if aside, err := m.isAside(); aside || err != nil {
		return cmp.Or(err, m.leaveOut(rows))
	}
	work := 0
	for k, i := range rows {
		at, deadline := int64(0), int64(noDeadline)
		if m.time >= 0 {
			at = in.Cols[m.time].Ints[i]
		}
		if m.plan.Within > 0 {
			deadline = operator.Later(at, m.plan.Within)
		}
		if err := m.search.advance(m.rows.base+int64(k), at, deadline); err != nil {
			if m.asides && fault.HasReason(err, operator.ReasonKeyLimit) {
				return m.setAside(rows[k:])
			}
			return err
		}
		m.advanceTo(at)
		if work += 1 + len(m.search.threads); work >= batch.ChunkRows { // lets the caller cancel
			if work = 0; m.errs.Failed() != nil {
				return m.errs.Failed()
			}
			if err := m.output.out.Reserve(0); err != nil {
				return err
			}
		}
	}
	if m.keep {
		return m.save()
	}
	m.search.expire(noDeadline)
	return m.search.resolve()
}

// advanceTo records that the current key can take no more rows up to a time.
func (m *matcher) advanceTo(at int64) {
	m.closed, m.passed, m.advanced = max(m.closed, at), max(m.passed, min(at, m.floor)), true
}

// load makes a key the current one.
func (m *matcher) load(key []byte) error {
	m.key = append(append(m.key[:0], m.index, matchKeys), key...)
	m.search.reset()
	m.rows.reset(m.index, key)
	value, ok, err := m.state.Get(m.key)
	if m.timer, m.closed, m.stored = noMatchTimer, operator.NoWatermark, ok; err != nil || !ok {
		return err
	}
	m.entry = append(m.entry[:0], value...)
	in := opstate.NewReader(m.entry)
	if m.timer.at = in.Int(); m.plan.PerKey {
		m.timer.space, m.closed = in.Int(), in.Int()
	}
	if m.search.decode(&in); in.Failed() {
		return errMatchState()
	}
	return m.rows.decode(in.Rest())
}

// save stores the current key, or deletes it if nothing of it is needed any more.
func (m *matcher) save() (err error) {
	keep := m.rows.end()
	if len(m.search.attempts) > 0 {
		keep = m.search.attempts[0].start
	}
	keep -= m.search.refs.behind
	if err := m.setTimer(m.nextTimer()); err != nil {
		return err
	}
	if m.buf = binary.AppendVarint(m.buf[:0], m.timer.at); m.plan.PerKey {
		m.buf = binary.AppendVarint(binary.AppendVarint(m.buf, m.timer.space), m.closed)
	}
	if m.buf, err = m.rows.save(m.search.encode(m.buf), keep); err != nil {
		return err
	}
	switch {
	case keep < m.rows.end() || m.timer != noMatchTimer:
		return m.state.Set(m.key, m.buf)
	case m.stored:
		return m.state.Delete(m.key)
	}
	return nil
}

// overtakenInMatch is the reason for an eventtime.OvertakenError.
const overtakenInMatch = "MATCH_RECOGNIZE had already advanced past it"
