package operator

import (
	"errors"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// ReasonKeyLimit is the reason of an error that Env.SetAside would avoid.
const ReasonKeyLimit = "KEY_LIMIT"

// Env is what a fragment needs besides its plan.
type Env struct {
	// Mode determines the effect of a failed call.
	Mode kernel.Mode
	// State holds the stage's state. If it is nil, the state is kept in memory.
	State opstate.State
	// NowTick is the tick that an ad-hoc statement reads, for current_tick() and now().
	NowTick ids.Tick
	// Partition is the fragment's partition. It is 0 on the gateway of an ad-hoc statement.
	Partition ids.PartitionID
	// AppendOnly promises that the stage retracts no rows. Its output is then not consolidated.
	AppendOnly bool
	// Withhold lets aggregates keep large results back until the end of a backfill.
	Withhold bool
	// Holds has the hold of each operator of a view's stage; see package timing. It is nil if none has one.
	Holds []plan.Hold
	// Suspended lists operators that receive neither rows nor the end of a tick, because they already have their state; see package inherit.
	Suspended []int
	// Filling lists, by operator, the only aggregates that incoming rows are added to. The others have counted those rows before.
	Filling map[int][]int
	// Filters restrict the rows that some operators receive; see package inherit.
	Filters []InputFilter
	// Watch is called frequently, if set, with the approximate number of additional bytes that are held until the tick ends. Its
	// error ends the fragment, so it can enforce both memory and time limits. With Spill, a negative number releases bytes.
	Watch func(more int64) error
	// Meter, if set, returns the meter of the calling task. JavaScript calls wait for a worker in its name, and end with it.
	Meter func() *resource.Meter
	// Clock, if set, returns the CPU time of the calling task in nanoseconds, by which the operators are measured.
	Clock func() int64
	// Probing promises that the caller supplies the right rows of each join with plan.Op.Probe; see Prober. Otherwise such a join stores them.
	Probing bool
	// PartBytes, if not 0, lowers the size of the function results at which a filter or projection takes fewer rows at a time.
	PartBytes int
	// SetAside lets MATCH_RECOGNIZE continue without a key that exceeds one of its limits. Otherwise it fails with ReasonKeyLimit.
	SetAside bool
	// Keys, if set, is notified of the key that a Keyed operator is processing.
	Keys *KeyUsage
	// Room is an optional pool for the variable-length values of a tick.
	Room *buffer.Pool
	// System resolves the functions of plan.ExprSystem. It may be nil.
	System expr.SystemFunctions
	// Spill optionally stores the rows of an ad hoc query that exceed SpillAfter. The fragment then has a single tick.
	Spill Spill
	// SpillAfter is the number of bytes that a sort keeps in memory before it spills. For the other operators, see spill.Pool.
	SpillAfter int64
	// Pass optionally receives sorted output in chunks during EndTick, which then returns no rows. With AppendOnly, it also receives the output so
	// far whenever that is large. It must not retain the rows.
	Pass func(*record.Delta) error
	// PassAfter, if not 0, makes Pass receive the output so far whenever it has that many bytes, also without AppendOnly. Equal rows may then be
	// passed more than once. The stage must not retract rows.
	PassAfter int64
	// CombineBytes, if not 0, makes the last operator emit its result and restart whenever it holds that many bytes. All other operators must be
	// linear, and the fragment has a single tick.
	CombineBytes int64
}

// InputFilter removes rows from one input of an operator.
type InputFilter struct {
	Op    int
	Input int // ignored for a leaf
	// Pick returns the indexes of the rows to keep, which are valid until the next call.
	Pick func(*record.Delta) ([]int32, error)
}

// Statement returns the context for compiling expressions.
func (e *Env) Statement() expr.Statement { return expr.Statement{Now: e.NowTick, System: e.System} }

// NestedEnv returns the environment of a fragment that an operator runs as a part of itself.
func NestedEnv(env Env, state opstate.State) Env {
	env.State, env.AppendOnly, env.Spill, env.Pass, env.PassAfter, env.Keys = state, false, nil, nil, 0, nil
	env.Clock = nil
	return env
}

// AdoptCounts adds the errors that a nested fragment has counted to those of the enclosing fragment.
func AdoptCounts(to *kernel.Faults, c kernel.Counts) {
	if c.Errors > 0 {
		to.LeaveOut(errors.New(c.LastError), c.Errors)
	}
}

// Spill stores runs outside of memory. Its creator is responsible for removing them.
type Spill interface {
	// NewRun begins another run.
	NewRun() (SpillRun, error)
}

// SpillRun is a sequence of blocks that is written completely and then read.
type SpillRun interface {
	// Append writes a block.
	Append(block []byte) error
	// Next returns the next block, which is valid until the next call; nil after the last one.
	Next() ([]byte, error)
	// End returns the position of the block that is appended next. That of the first block is 0.
	End() int64
	// SeekTo makes Next continue at the block with a position.
	SeekTo(position int64)
	// Close frees the run's storage.
	Close() error
}
