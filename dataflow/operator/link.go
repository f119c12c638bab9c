package operator

import (
	"errors"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Link connects an operator to its readers. The operator's constructor sets Distinct and Ordered.
type Link struct {
	// Schema describes the rows.
	Schema record.Schema
	// Need marks the columns that any reader uses. The operator may omit the values of the others.
	Need []bool
	// Coefficients marks the NUMERIC columns that all readers also accept as coefficients; see record.Column.Scale. It is nil if there is none.
	Coefficients []bool
	// Distinct lists columns that together are unique among a tick's rows. It is nil if there is no such guarantee.
	Distinct []int
	// Ordered is set if the order of the rows is significant.
	Ordered bool

	to     []Port
	keeper string                 // see SetBuffered
	watch  func(more int64) error // see Env
	kept   bool                   // an operator that reads them keeps all rows
	sink   *Sink                  // if nobody else reads them, and it takes them as they are
	rows   uint64

	stopwatch *Stopwatch
	toOps     []int // the operators of the first ports; the sender is charged for any others
}

// AcceptsCoefficients reports whether Coefficients marks a column.
func (l *Link) AcceptsCoefficients(col int) bool { return l.Coefficients != nil && l.Coefficients[col] }

// Readers returns the connected ports.
func (l *Link) Readers() []Port { return l.to }

// DirectSink returns the stage's sink if the operator may write to it without Emit, and otherwise nil.
func (l *Link) DirectSink() *Sink { return l.sink }

// Rows returns the number of rows that the operator has produced.
func (l *Link) Rows() uint64 { return l.rows }

// Emit passes a chunk to all readers.
func (l *Link) Emit(d *record.Delta) error {
	if d.N == 0 {
		return nil
	}
	l.rows += uint64(d.N)
	held := int64(0)
	if l.kept && l.watch != nil {
		held = d.Bytes()
	}
	if err := l.Reserve(held); err != nil {
		return BlameClause(l.keeper, err)
	}
	for reader := range l.to {
		if err := l.push(reader, d); err != nil {
			return err
		}
	}
	return nil
}

func (l *Link) push(reader int, d *record.Delta) error {
	if reader >= len(l.toOps) {
		return l.to[reader].Push(d)
	}
	sender := l.stopwatch.Switch(l.toOps[reader])
	err := l.to[reader].Push(d)
	l.stopwatch.Switch(sender)
	return err
}

// Reserve reports additional bytes to Env.Watch. An operator that works for long without emitting calls it with 0, so that
// it can be canceled.
func (l *Link) Reserve(more int64) error {
	if l.watch == nil {
		return nil
	}
	return l.watch(more)
}

// BlameClause prefixes an out-of-memory error with the SQL clause that needed the memory, unless that is empty. It returns
// other errors unchanged.
func BlameClause(clause string, err error) error {
	if clause == "" || err == nil { // before e, which is on the heap
		return err
	}
	var e *fault.Error
	if !errors.As(err, &e) || e.Kind != fault.Exhausted {
		return err
	}
	out := *e
	out.Message = clause + ": " + e.Message
	return &out
}

// keepers names what ad-hoc queries keep until the end of a tick, as people write it.
var keepers = map[plan.OpKind]string{
	plan.OpAggregate: "GROUP BY or DISTINCT", plan.OpDistinct: "DISTINCT", plan.OpSort: "ORDER BY", plan.OpJoin: "JOIN", plan.OpTemporalJoin: "JOIN",
	plan.OpSetOp: "INTERSECT or EXCEPT", plan.OpTopN: "top-N", plan.OpWindow: "OVER", plan.OpSession: "SESSION", plan.OpRecursive: "WITH RECURSIVE",
	plan.OpMultiJoin: "JOIN", plan.OpAsOfJoin: "ASOF JOIN", plan.OpMatch: "MATCH_RECOGNIZE",
}

// Connect adds a reader.
func (l *Link) Connect(to Port) { l.to = append(l.to, to) }

// ConnectOperator is Connect for a port of an operator, whose time the stopwatch measures. It must precede any Connect.
func (l *Link) ConnectOperator(to Port, op int, s *Stopwatch) {
	if l.Connect(to); s != nil {
		l.stopwatch, l.toOps = s, append(l.toOps, op)
	}
}

// Intercept replaces the reader at a position in Readers, and returns the previous one.
func (l *Link) Intercept(reader int, by Port) Port {
	was := l.to[reader]
	l.to[reader] = by
	return was
}

// Count adds to Rows the rows that the operator has produced without calling Emit.
func (l *Link) Count(rows uint64) { l.rows += rows }

// SetWatch sets the function that Reserve calls; see Env.Watch.
func (l *Link) SetWatch(watch func(more int64) error) { l.watch = watch }

// Watched reports whether Reserve has any effect. If not, an operator need not measure its memory.
func (l *Link) Watched() bool { return l.watch != nil }

// SetBuffered declares that a reader keeps all rows until the tick ends, so that Emit reserves their memory. If clause is
// not empty, an out-of-memory error names it.
func (l *Link) SetBuffered(clause string) { l.kept, l.keeper = true, clause }

// Clause returns the SQL clause by which an out-of-memory error refers to an operator, or "" if there is none.
func Clause(kind plan.OpKind) string { return keepers[kind] }
