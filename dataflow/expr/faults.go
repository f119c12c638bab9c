package expr

import "github.com/millrace/millrace/internal/fault"

// Mode says how an expression that fails is handled.
type Mode uint8

const (
	// Live: a failing call gives NULL, its row stays, and Counts tells of it.
	Live Mode = iota
	// AdHoc: the first failing call ends the fragment with its error. An ad-hoc fragment without a State keeps no
	// groups between ticks: a stage with an aggregate of phase single or final ends one tick only.
	AdHoc
)

// Counts tells what went wrong with rows, without ending anything.
type Counts struct {
	Late      int64  // rows that came after their window was closed
	Errors    int64  // failed calls, and rows without the time that their window needs
	LastError string // the latest of Errors or of the reasons given to Overtaken, "" if none
}

// Faults is where the expressions and operators of one fragment tell what went wrong, and the budget for the texts that they make.
type Faults struct {
	mode   Mode
	sum    Counts
	last   error // its text is only made when somebody asks
	err    error // ends the fragment: the first failed call in AdHoc mode, or the cause of Abort
	abort  bool  // err is from Abort
	held   int   // bytes of the varlen values that the fragment's calls have given last
	most   int   // what held may be; 0: maxResultBytes
	parted bool  // rows can go in smaller parts
	full   bool  // and they must, as held came to most
}

// NewFaults returns the Faults of a fragment without any.
func NewFaults(mode Mode) *Faults { return &Faults{mode: mode} }

// Failed returns the error that ends the fragment.
func (f *Faults) Failed() error { return f.err }

// Abort ends the fragment in either mode. It is for a failure that might not occur again, such as a timeout: a NULL in its place would
// make a view's state depend on more than the logs.
func (f *Faults) Abort(err error) {
	if f.err == nil {
		f.err, f.abort = err, true
	}
}

// Transfer returns and clears the failure of expressions that are evaluated apart from their fragment. An Abort is passed on to the fragment.
func (f *Faults) Transfer(fragment *Faults) error {
	err := f.err
	if f.abort {
		fragment.Abort(err)
	}
	f.err, f.abort = nil, false
	return err
}

// Fail tells of n failed calls with the same error; n is zero for rows that are being taken back.
func (f *Faults) Fail(err error, n int64) {
	if f.mode == AdHoc {
		if f.err == nil {
			f.err = err
		}
		return
	}
	f.LeaveOut(err, n)
}

// LeaveOut tells of n rows that take no part, in either mode: what they lack isn't the fault of a call, and one such row
// must not make every statement over its stream fail.
func (f *Faults) LeaveOut(err error, n int64) {
	if n > 0 {
		f.sum.Errors += n
		f.last = err
	}
}

// Late tells of n rows that came too late.
func (f *Faults) Late(n int64) { f.sum.Late += n }

// Overtaken counts n late rows that late_records cannot return, and reports the reason as the last error instead.
func (f *Faults) Overtaken(reason error, n int64) {
	if n > 0 {
		f.sum.Late += n
		f.last = reason
	}
}

// Counts returns what was told since the beginning, or since Forget.
func (f *Faults) Counts() Counts {
	c := f.sum
	if f.last != nil {
		c.LastError = f.last.Error()
	}
	return c
}

// Forget makes the counts begin anew.
func (f *Faults) Forget() { f.sum, f.last = Counts{}, nil }

// Errors of calls that are common enough to be made once.
var (
	errManyRows   = fault.SQL(fault.Invalid, "21000", "more than one row returned by a subquery used as an expression")
	ErrTextLength = fault.SQL(fault.TooLarge, "54000", "requested length too large; a text value is limited to 16 MiB")
	errChunkBytes = fault.SQL(fault.TooLarge, "54000", "function results for one row exceed the limit of %d MiB", maxRowBytes>>20)
)

// badPlan is an error that only a wrong plan can cause.
func badPlan(format string, args ...any) error {
	return fault.New(fault.Internal, "internal error: invalid expression in the plan: "+format, args...)
}
