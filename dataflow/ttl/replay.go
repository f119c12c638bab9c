package ttl

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Spaces of the state of an operator with a TTL. They are above the first byte of every key that the wrapped operator writes.
const (
	spaceBacklog = 0xf0 + iota
	spaceBacklogCount
	spaceLastArrival
	spaceKeyTimers
)

// replay gives an operator with a TTL its rows in the order of their ticks. Live ticks arrive in that order. A backfill does
// not, so its rows are stored, and replayed once all of them are known. A view that is created later therefore has the same rows.
//
// State, during the backfill only: (op, spaceBacklog, tick, mixed, number) is the index of an input followed by rows of that
// tick, each after its weight and length. Mixed is 0 if all of them arrived exactly at the tick, as the rows of a view do.
// (op, spaceBacklogCount) is the next number.
type replay struct {
	index           byte
	state           opstate.State
	to              expiring
	wholeTicks      bool // the operator compares all rows of a tick with each other
	stamps          []plan.Stamp
	inputs          []*batch.Buffer
	phase           *operator.Phase
	stepPhase       operator.Phase // of the wrapped operator, to which the steps of a backfill are pieces
	stored          timeindex.Queue
	key, value, row []byte
}

// expiring is an operator whose state expires by arrival time.
type expiring interface {
	// step processes rows, by input, none of which has a lower tick than a row of an earlier step. It then discards the state
	// that has expired at now. No later row arrives before now.
	step(tick ids.Tick, rows []*batch.Buffer, now int64) error
	// nextExpiry returns the lowest time at which state may expire, if there is one.
	nextExpiry() (at int64, ok bool)
}

// BuildFunc builds the operator for a plan without a TTL.
type BuildFunc func(*operator.Builder) (operator.Operator, error)

// New builds an operator whose plan has a TTL. It uses build for a wrapped aggregate, DISTINCT or top-N.
func New(b *operator.Builder, build BuildFunc) (operator.Operator, error) {
	ttl := b.Op.TTL
	if len(ttl.Stamps) != len(b.Inputs) || ttl.Duration < 0 {
		return nil, operator.Defect("operator %d has a TTL of %d with %d stamps for %d inputs", b.Index, ttl.Duration, len(ttl.Stamps), len(b.Inputs))
	}
	r := &replay{
		index: b.Index, state: b.Env.State, stamps: ttl.Stamps, phase: b.Phase,
		stored: timeindex.NewQueue(b, spaceBacklog), wholeTicks: b.Op.Kind == plan.OpDeduplicate,
	}
	for i, in := range b.Inputs {
		side := *b
		side.In = in
		if err := cmp.Or(side.CheckColumn(ttl.Stamps[i].Tick, record.BigInt), side.CheckTimeColumn(ttl.Stamps[i].Time)); err != nil {
			return nil, err
		}
		r.inputs = append(r.inputs, batch.NewBuffer(b.Env.Room, in.Schema, batch.AllNeeded(in.Schema)))
	}
	var err error
	if b.Op.Kind == plan.OpJoin && b.Op.Join != nil {
		r.to, err = newExpiringJoin(b)
	} else {
		keys := *b
		keys.Phase = &r.stepPhase
		r.to, err = newExpiringKeys(&keys, build)
	}
	if err != nil {
		return nil, err
	}
	return r, r.stored.Load()
}

func (r *replay) Port(i int) operator.Port { return r.inputs[i] }

func (r *replay) Push(in *record.Delta) error { return r.inputs[0].Push(in) }

func (r *replay) Backlog() bool { return r.stored.HasDue() || operator.HasBacklog(r.to) }

func (r *replay) NextTick() (ids.Tick, bool) { return operator.TickOf(r.to.nextExpiry()) }

func (r *replay) EndTick(tick ids.Tick, _ operator.Marks) error {
	now := int64(tick)
	r.stepPhase = *r.phase
	if *r.phase == operator.PhasePiece || r.stored.HasDue() {
		if err := r.store(); err != nil || *r.phase == operator.PhasePiece {
			return err
		}
		if err := r.load(); err != nil {
			return err
		}
		if r.stored.HasDue() {
			now, r.stepPhase = min(now, r.stored.Due()), operator.PhasePiece
		}
	}
	err := r.to.step(tick, r.inputs, plan.NowAt(now))
	for _, in := range r.inputs {
		in.Reset()
	}
	return err
}

func (r *replay) countKey() []byte { return []byte{r.index, spaceBacklogCount} }

// store moves the rows that were pushed to the state.
func (r *replay) store() error {
	var number int64
	if _, err := opstate.LoadInts(r.state, r.countKey(), &number); err != nil {
		return err
	}
	first := number
	for i, in := range r.inputs {
		ticks := in.Rows.Cols[r.stamps[i].Tick].Ints
		order := make([]int32, in.Rows.N)
		for k := range order {
			order[k] = int32(k)
		}
		slices.SortFunc(order, func(a, b int32) int { return cmp.Compare(ticks[a], ticks[b]) })
		for ; len(order) > 0; number++ {
			n, err := r.storeRun(i, order, number)
			if err != nil {
				return err
			}
			order = order[n:]
		}
		in.Reset()
	}
	if number == first {
		return nil
	}
	return opstate.StoreInts(r.state, r.countKey(), number)
}

// storeRun stores the first of the given rows of an input that share a tick and fit into one entry, and returns their number.
func (r *replay) storeRun(input int, order []int32, number int64) (n int, err error) {
	rows, stamp := &r.inputs[input].Rows, r.stamps[input]
	ticks, cols := rows.Cols[stamp.Tick].Ints, batch.AllColumns(len(rows.Cols))
	tick, mixed := ticks[order[0]], byte(0)
	r.value = append(r.value[:0], byte(input))
	for ; n < len(order) && ticks[order[n]] == tick && len(r.value) < timeindex.ListBytes; n++ {
		i := int(order[n])
		if rows.Cols[stamp.Time].Ints[i] != tick {
			mixed = 1
		}
		r.row = record.AppendRow(r.row[:0], rows, cols, i)
		r.value = opstate.AppendBytes(binary.AppendVarint(r.value, rows.Weights[i]), r.row)
	}
	r.key = binary.BigEndian.AppendUint64(append(r.stored.AppendKey(r.key[:0], tick), mixed), uint64(number))
	r.stored.Note(tick)
	return n, r.state.Set(r.key, r.value)
}

// load moves the earliest stored rows to the inputs.
//
// It ends within a tick only after rows that are not mixed, which are the first of their tick in any case. That matters for
// the backfill of another view, whose rows all have one tick and need not fit into memory.
func (r *replay) load() error {
	size, tick, split := 0, int64(0), false
	err := r.stored.Pop(math.MaxInt64, func(key, value []byte) (bool, error) {
		size += len(key) + len(value)
		tick, split = timeindex.KeyTime(key), !r.wholeTicks && len(key) > timeindex.KeyBytes && key[timeindex.KeyBytes] == 0
		return size < operator.BacklogBytes, r.decode(value)
	})
	if err == nil && !split && r.stored.HasDue() && r.stored.Due() == tick {
		err = r.stored.Pop(tick, func(_, value []byte) (bool, error) { return true, r.decode(value) })
	}
	if err != nil || r.stored.HasDue() {
		return err
	}
	return r.state.Delete(r.countKey())
}

// decode adds the rows of an entry to their input.
func (r *replay) decode(value []byte) error {
	bad := func() error { return opstate.Corrupted("the backfill rows of operator %d cannot be decoded", r.index) }
	if len(value) == 0 || int(value[0]) >= len(r.inputs) {
		return bad()
	}
	rows := &r.inputs[value[0]].Rows
	cols := batch.AllColumns(len(rows.Cols))
	for value = value[1:]; len(value) > 0; {
		weight, rest, ok := opstate.ReadInt(value)
		if !ok {
			return bad()
		}
		var row []byte
		if row, value, ok = opstate.ReadBytes(rest); !ok {
			return bad()
		}
		if err := record.DecodeRow(row, rows, cols); err != nil {
			return err
		}
		rows.Weights = append(rows.Weights, weight)
		rows.N++
	}
	return nil
}
