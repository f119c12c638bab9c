package operator

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// Backlogged is an operator that leaves work on a backfill until the last of its rows has arrived. In PhaseLast it does a
// bounded amount of that work at a time.
type Backlogged interface {
	// Backlog reports whether such work remains.
	Backlog() bool
}

// HasBacklog reports whether op is Backlogged and has work left.
func HasBacklog(op any) bool {
	b, ok := op.(Backlogged)
	return ok && b.Backlog()
}

// WatermarkDriven is an operator that may emit rows without input when the watermark advances.
type WatermarkDriven interface {
	// NextDue returns the lowest watermark at which it has rows to emit, if there is one.
	NextDue() (watermark int64, ok bool)
}

// ClockDriven is an operator that may emit rows without input when now() advances.
type ClockDriven interface {
	// NextTick returns the lowest tick at which it may emit rows, if there is one.
	NextTick() (tick ids.Tick, ok bool)
}

// Operator is one step of a stage.
type Operator interface {
	Port
	// EndTick updates the state and emits the tick's remaining rows. All inputs have already ended the tick.
	EndTick(tick ids.Tick, marks Marks) error
}

// Port receives the rows of one input of an operator.
type Port interface {
	// Push accepts up to batch.ChunkRows rows of the current tick, which are valid only during the call. It must not write to
	// the state.
	Push(in *record.Delta) error
}

// PortFunc is a Port that calls a function.
type PortFunc func(in *record.Delta) error

// Push implements Port.
func (f PortFunc) Push(in *record.Delta) error { return f(in) }

// Evictable is an operator whose rows an ad hoc query can move to disk; see package spill.
type Evictable interface {
	Operator
	// Buffered returns the size in bytes of the rows that the operator holds, as far as it does not report them with Link.Reserve.
	Buffered() int64
	// Evict is called instead of EndTick, and the operator is not used afterward. It passes on rows from which a new operator computes the result
	// that this one has yet to emit. They have the columns of the given input, may exceed batch.ChunkRows, and are valid only during the call.
	Evict(to func(input int, rows *record.Delta) error) error
}

// MultiInput is an operator with a separate port for each input. Its own Push is never called. The ports receive their rows
// in any order.
type MultiInput interface {
	// Port returns the port for input i of the plan.
	Port(i int) Port
}

// Prefilter is an operator that discards most rows by a few columns. A join consults it before copying the other columns.
type Prefilter interface {
	// FilterColumns returns those columns, or nil if the operator needs all rows.
	FilterColumns() []int
	// Filter returns the indexes of the wanted rows. Only the FilterColumns of in are valid. Unless the result is empty, the
	// next Push must have exactly these rows.
	Filter(in *record.Delta) ([]int32, error)
}

// Forgetter is an operator whose keys can expire by a TTL.
type Forgetter interface {
	Operator
	// ExpirableKeys returns the input columns of the key, or nil if the operator's plan rules out a TTL.
	ExpirableKeys() []int
	// Forget retracts the rows of the given keys and deletes their state. It is called when no pushed rows are pending.
	Forget(keys *record.Delta) error
}

// Prober is a join that only caches its right rows. Before the caller pushes a left row, it must have supplied the right row of that key if there
// is one. It pushes all changes of the right input, which keep the cache current, but not the rows of the backfill.
type Prober interface {
	// Supply adds right rows as they were before the current tick, or at the tick of the backfill.
	Supply(rows *record.Delta) error
	// CachedBytes returns the approximate size of the cache.
	CachedBytes() int64
	// ClearCache forgets all right rows. It must be called between two ticks.
	ClearCache()
}

// IndexProber is a Prober with plan.Op.ProbeIndex, whose keys can have many right rows. It caches changes only for the keys that it expects. Each
// call of Supply adds its rows with their weights, which must not add up to a negative one.
type IndexProber interface {
	Prober
	// Expect announces that all right rows of a key will be supplied before the tick ends. The key is in its ordered encoding.
	Expect(key []byte)
	// KeysNeeded returns the keys that must be expected before changes of the right input are pushed. It may return nil.
	KeysNeeded(changes *record.Delta) (*record.Delta, error)
}
