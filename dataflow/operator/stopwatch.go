package operator

// Stopwatch divides the CPU time of a fragment among its operators. A nil Stopwatch measures nothing.
type Stopwatch struct {
	clock   func() int64
	spent   []uint64 // nanoseconds by operator
	running int
	since   int64
}

// NoOperator is the argument of Stopwatch.Switch when the fragment returns to its caller.
const NoOperator = -1

// NewStopwatch returns a stopwatch for a number of operators, or nil without a clock.
func NewStopwatch(clock func() int64, ops int) *Stopwatch {
	if clock == nil {
		return nil
	}
	return &Stopwatch{clock: clock, spent: make([]uint64, ops), running: NoOperator}
}

// Switch charges the time from now on to an operator, and returns the one that was running.
func (s *Stopwatch) Switch(op int) (previous int) {
	if s == nil || s.running == op {
		return op
	}
	now := s.clock()
	if s.running != NoOperator {
		s.spent[s.running] += uint64(max(now-s.since, 0))
	}
	previous, s.running, s.since = s.running, op, now
	return previous
}

// AddTo adds each operator's nanoseconds since the last call to sums, which it allocates if it is nil.
func (s *Stopwatch) AddTo(sums []uint64) []uint64 {
	if s == nil {
		return sums
	}
	if sums == nil {
		sums = make([]uint64, len(s.spent))
	}
	for op, spent := range s.spent {
		sums[op] += spent
	}
	clear(s.spent)
	return sums
}
