package kernel

// Mode determines the effect of a failed call.
type Mode uint8

const (
	// Live is the mode of views: a failed call evaluates to NULL and is counted.
	Live Mode = iota
	// AdHoc is the mode of statements: the first failed call ends the fragment. An ad-hoc fragment without a State keeps no
	// groups between ticks, so a stage with a single or final aggregate can end only one tick.
	AdHoc
)

// Counts summarizes the problems that did not end a fragment.
type Counts struct {
	Late      int64  // rows that came after their window was closed
	Errors    int64  // failed calls, and rows without the time that their window needs
	LastError string // the latest of Errors or of the reasons given to Overtaken or Note, "" if none
}

// Faults collects the errors and late rows of one fragment, and limits the total size of its calls' results.
type Faults struct {
	mode    Mode
	lenient bool // see SetLenient
	sum     Counts
	last    error // its text is only made when somebody asks
	err     error // ends the fragment: the first failed call in AdHoc mode, or the cause of Abort
	abort   bool  // err is from Abort
	held    int   // bytes of the varlen values that the fragment's calls have given last
	most    int   // what held may be; 0: MaxResultBytes
	parted  bool  // rows can go in smaller parts
	full    bool  // and they must, as held came to most

	host    *Host // may be nil
	work    int   // since the last report; see Work
	told    int   // bytes of results that the host knows of
	toldAt  int   // in which of its ticks
	refused bool  // the host has ended the fragment
}

// Mode returns the fragment's mode.
func (f *Faults) Mode() Mode { return f.mode }

// Overflowed reports that the results have exceeded their limit. InParts will retry with fewer rows, so a kernel can skip
// its remaining work.
func (f *Faults) Overflowed() bool { return f.full }

// NewFaults returns the Faults for a new fragment.
func NewFaults(mode Mode) *Faults { return &Faults{mode: mode} }

// SetLenient makes failed calls evaluate to NULL in AdHoc mode too.
func (f *Faults) SetLenient() { f.lenient = true }

// Failed returns the error that ends the fragment.
func (f *Faults) Failed() error { return f.err }

// ClearFailure forgets the error of Failed, so that the expressions can be evaluated for another row.
func (f *Faults) ClearFailure() { f.err = nil }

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

// Fail reports n failed calls with the same error. n is zero for retracted rows.
func (f *Faults) Fail(err error, n int64) {
	if f.mode == AdHoc && !f.lenient {
		if f.err == nil {
			f.err = err
		}
		return
	}
	f.LeaveOut(err, n)
}

// LeaveOut counts n rows that are skipped, for example because their time is NULL. It does not end the fragment in either
// mode, because one such row must not make every query of its stream fail.
func (f *Faults) LeaveOut(err error, n int64) {
	if n > 0 {
		f.sum.Errors += n
		f.last = err
	}
}

// Late counts n late rows.
func (f *Faults) Late(n int64) { f.sum.Late += n }

// Overtaken counts n late rows that late_records cannot return, and reports the reason as the last error instead.
func (f *Faults) Overtaken(reason error, n int64) {
	if n > 0 {
		f.sum.Late += n
		f.last = reason
	}
}

// Note reports a problem as the last error, without counting a row.
func (f *Faults) Note(problem error) { f.last = problem }

// Counts returns the counts since NewFaults or the last Forget.
func (f *Faults) Counts() Counts {
	c := f.sum
	if f.last != nil {
		c.LastError = f.last.Error()
	}
	return c
}

// Forget resets the counts.
func (f *Faults) Forget() { f.sum, f.last = Counts{}, nil }
