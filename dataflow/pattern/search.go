package pattern

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
)

// matchSearch runs the automaton over the rows of one key. It follows all partial matches at once, in the order in
// which a backtracking search would try them, as Pike's regular expression machine does. It therefore finds the match
// that SQL prefers without ever returning to an earlier row.
type matchSearch struct {
	plan      *plan.Match
	automaton automaton
	refs      *matchRefs
	errs      *kernel.Faults
	found     func(a *matchAttempt) error
	// overlap says that an attempt makes the equal threads of later attempts redundant: whenever those would match, it
	// matches too and skips past their first rows.
	overlap bool

	attempts []matchAttempt // by their first row
	threads  []matchThread  // those of each attempt in turn, the preferred ones first
	spare    []matchThread
	runs     int // an upper bound of the runs that are in use
	numbered []*matchRun

	entered    []stateVisit // by state
	generation uint64
	contexts   map[string]bool
	buf        []byte
}

// matchAttempt is the search for a match that starts at one row.
type matchAttempt struct {
	start    int64
	deadline int64 // the latest time of a row of the match
	threads  int
	// The best match so far, which stands unless one of the threads leads to another.
	matched bool
	best    *matchRun
	end     int64 // the row after it
}

// matchThread is a partial match.
type matchThread struct {
	state int32
	run   *matchRun
	folds []byte // the values of the plan's folds, as an encoded row; empty at the start
}

// matchRun is consecutive rows that are mapped to one variable. It ends where the next run, or the match, does. Threads
// share the runs that they have in common.
type matchRun struct {
	before   *matchRun
	from     int64
	variable int
	number   int64 // from 1, between numberRuns and releaseRuns
}

// stateVisit records that a thread has entered a state with the current row.
type stateVisit struct {
	generation uint64
	thread     int // index into the new threads; -1 once its context is recorded
}

var errSkipTarget = fault.SQL(fault.Invalid, "22000", "AFTER MATCH SKIP cannot resume at a variable that has no row in the match, or at the match's first row")

// advance processes row n, whose time is at. A match that starts with it can have no row after deadline.
func (s *matchSearch) advance(n, at, deadline int64) error {
	if len(s.attempts) > 0 && s.attempts[0].deadline < at {
		s.expire(at - 1)
	}
	s.attempts = append(s.attempts, matchAttempt{start: n, deadline: deadline, threads: 1, matched: s.automaton[0].accepts, end: n})
	old := append(s.threads, matchThread{})
	s.threads, s.spare = s.spare[:0], old
	s.refs.nextRow()
	s.generation++
	overlap, kept := s.overlap, s.attempts[:0]
	for _, a := range s.attempts {
		if !overlap {
			s.generation++
		}
		mine, before := old[:a.threads], len(s.threads)
		old = old[a.threads:]
		if err := s.step(&a, mine, n); err != nil {
			return err
		}
		// This attempt's match may skip past a later attempt and not past one that is later still.
		overlap = overlap && !a.matched
		if a.threads = len(s.threads) - before; a.threads > 0 || a.matched {
			kept = append(kept, a)
		}
	}
	s.attempts = kept
	if err := s.resolve(); err != nil || len(s.attempts) == 0 {
		return err
	}
	return s.checkLimits(n)
}

// checkLimits bounds the memory of a key whose last row is n.
func (s *matchSearch) checkLimits(n int64) error {
	if len(s.attempts) > plan.MaxPartialMatches {
		return errPartialMatches()
	}
	// Each run has at least one row. They are counted rarely, because that takes a pass over all of them.
	tooMany := false
	if s.runs > 2*plan.MaxMatchRows {
		runs := s.numberRuns()
		s.runs, tooMany = len(runs), len(runs) > plan.MaxMatchRows
		s.releaseRuns(runs)
	}
	if tooMany || n-s.attempts[0].start >= plan.MaxMatchRows {
		return fault.SQL(fault.TooLarge, "54000", "the partial matches of MATCH_RECOGNIZE for one key have more than %d rows; add or shorten WITHIN, or make the conditions in DEFINE stricter", plan.MaxMatchRows).
			WithReason(operator.ReasonKeyLimit)
	}
	return nil
}

func errPartialMatches() error {
	return fault.SQL(fault.TooLarge, "54000", "MATCH_RECOGNIZE has more than %d partial matches for one key; add or shorten WITHIN, or make the conditions in DEFINE stricter", plan.MaxPartialMatches).
		WithReason(operator.ReasonKeyLimit)
}

// step appends the threads that row n makes of an attempt's threads.
func (s *matchSearch) step(a *matchAttempt, threads []matchThread, n int64) error {
	if len(s.contexts) > 0 {
		s.contexts = nil
	}
	for _, from := range threads {
		for _, to := range s.automaton[from.state].next {
			state, visit := &s.automaton[to], &s.entered[to]
			again := visit.generation == s.generation
			if again && len(s.refs.context) == 0 {
				continue
			}
			t, ok, err := s.refs.test(from, state.variable, n)
			if err != nil {
				return err
			}
			if t.state = to; !ok || again && s.redundant(visit, t, n) {
				continue
			}
			if t.run != from.run {
				s.runs++
			}
			if len(state.next) > 0 {
				if !again {
					*visit = stateVisit{s.generation, len(s.threads)}
				}
				if s.threads = append(s.threads, t); len(s.threads) > plan.MaxPartialMatches {
					return errPartialMatches()
				}
			}
			if state.accepts { // all remaining choices rank below this match
				a.matched, a.best, a.end = true, t.run, n+1
				return nil
			}
		}
	}
	return nil
}

// redundant reports whether a preferred thread in the same state will evaluate every later condition as t does.
func (s *matchSearch) redundant(visit *stateVisit, t matchThread, n int64) bool {
	if s.contexts == nil {
		s.contexts = map[string]bool{}
	}
	if visit.thread >= 0 {
		s.buf = s.refs.appendContext(s.buf[:0], s.threads[visit.thread], n+1)
		s.contexts[string(s.buf)], visit.thread = true, -1
	}
	s.buf = s.refs.appendContext(s.buf[:0], t, n+1)
	if s.contexts[string(s.buf)] {
		return true
	}
	s.contexts[string(s.buf)] = true
	return false
}

// expire ends the threads that cannot take a row after a time.
func (s *matchSearch) expire(time int64) {
	n := 0
	for i := 0; i < len(s.attempts) && s.attempts[i].deadline <= time; i++ {
		n, s.attempts[i].threads = n+s.attempts[i].threads, 0
	}
	s.threads = slices.Delete(s.threads, 0, n)
}

// resolve emits the matches that are final, and drops the attempts that they skip.
func (s *matchSearch) resolve() error {
	attempts, threads, resume := 0, 0, int64(0)
	for ; attempts < len(s.attempts); attempts++ {
		a := &s.attempts[attempts]
		if a.start >= resume && a.threads > 0 {
			break
		}
		if threads += a.threads; a.start < resume || !a.matched {
			continue
		}
		if err := s.found(a); err != nil {
			return err
		}
		resume = s.resumeAfter(a)
	}
	s.attempts, s.threads = slices.Delete(s.attempts, 0, attempts), slices.Delete(s.threads, 0, threads)
	if len(s.attempts) < 2 || !s.attempts[0].matched || s.plan.Skip != plan.SkipPastLastRow {
		return nil
	}
	// The first attempt will match, and its match can only grow.
	first := s.attempts[0]
	for attempts, threads = 1, first.threads; attempts < len(s.attempts) && s.attempts[attempts].start < first.end; attempts++ {
		threads += s.attempts[attempts].threads
	}
	s.attempts, s.threads = slices.Delete(s.attempts, 1, attempts), slices.Delete(s.threads, first.threads, threads)
	return nil
}

// resumeAfter returns the row at which the search resumes after an attempt's match.
func (s *matchSearch) resumeAfter(a *matchAttempt) int64 {
	row := a.end
	switch {
	case s.plan.Skip == plan.SkipToNextRow || a.best == nil:
		return a.start + 1
	case s.plan.Skip == plan.SkipToFirst:
		row = a.best.first(a.end, s.plan.SkipTo, 0)
	case s.plan.Skip == plan.SkipToLast:
		row = a.best.last(a.end, s.plan.SkipTo, 0)
	}
	if row <= a.start {
		s.errs.Fail(errSkipTarget, 1)
		return a.start + 1
	}
	return row
}

// last returns the row of the variables that has offset such rows after it, or -1. end is the row after r.
func (r *matchRun) last(end int64, variables plan.VariableSet, offset int64) int64 {
	for ; r != nil; r, end = r.before, r.from {
		if !variables.Has(r.variable) {
			continue
		}
		if offset < end-r.from {
			return end - 1 - offset
		}
		offset -= end - r.from
	}
	return -1
}

// count returns the number of rows of the variables.
func (r *matchRun) count(end int64, variables plan.VariableSet) (n int64) {
	for ; r != nil; r, end = r.before, r.from {
		if variables.Has(r.variable) {
			n += end - r.from
		}
	}
	return n
}

// first returns the row of the variables that has offset such rows before it, or -1.
func (r *matchRun) first(end int64, variables plan.VariableSet, offset int64) int64 {
	n := r.count(end, variables)
	if offset >= n {
		return -1
	}
	return r.last(end, variables, n-1-offset)
}

// numberRuns returns the runs that are in use, each after the one before it, and sets their numbers.
func (s *matchSearch) numberRuns() []*matchRun {
	runs := s.numbered[:0]
	add := func(last *matchRun) {
		known := len(runs)
		for r := last; r != nil && r.number == 0; r = r.before {
			runs = append(runs, r)
		}
		slices.Reverse(runs[known:])
		for i := known; i < len(runs); i++ {
			runs[i].number = int64(i + 1)
		}
	}
	for i := range s.attempts {
		add(s.attempts[i].best)
	}
	for i := range s.threads {
		add(s.threads[i].run)
	}
	return runs
}

// releaseRuns undoes numberRuns.
func (s *matchSearch) releaseRuns(runs []*matchRun) {
	for _, r := range runs {
		r.number = 0
	}
	clear(runs)
	s.numbered = buffer.Shrink(runs, len(runs))
}

func (r *matchRun) id() int64 {
	if r == nil {
		return 0
	}
	return r.number
}

// encode appends the runs, the attempts and their threads.
func (s *matchSearch) encode(dst []byte) []byte {
	runs := s.numberRuns()
	defer s.releaseRuns(runs)
	dst = binary.AppendVarint(dst, int64(len(runs)))
	for _, r := range runs {
		dst = appendVarints(dst, r.before.id(), r.from, int64(r.variable))
	}
	dst = binary.AppendVarint(dst, int64(len(s.attempts)))
	threads := s.threads
	for _, a := range s.attempts {
		end := int64(-1)
		if a.matched {
			end = a.end
		}
		dst = appendVarints(dst, a.start, a.deadline, end, a.best.id(), int64(a.threads))
		for _, t := range threads[:a.threads] {
			dst = appendSized(appendVarints(dst, int64(t.state), t.run.id()), t.folds)
		}
		threads = threads[a.threads:]
	}
	return dst
}

func appendVarints(dst []byte, values ...int64) []byte {
	for _, v := range values {
		dst = binary.AppendVarint(dst, v)
	}
	return dst
}

// reset prepares for another key, which has no attempts yet.
func (s *matchSearch) reset() {
	clear(s.attempts)
	clear(s.threads)
	clear(s.spare)
	s.attempts, s.threads, s.spare, s.runs = s.attempts[:0], s.threads[:0], s.spare[:0], 0
}

// decode reads what encode has appended. It keeps the reader's bytes.
func (s *matchSearch) decode(in *opstate.Reader) {
	runs := make([]matchRun, in.Below(len(in.Rest())))
	s.runs = len(runs)
	run := func(known int) *matchRun {
		if i := in.Below(known + 1); i > 0 {
			return &runs[i-1]
		}
		return nil
	}
	for i := range runs {
		runs[i] = matchRun{before: run(i), from: in.Int(), variable: in.Below(len(s.plan.Variables))}
	}
	for range in.Below(len(in.Rest())) {
		a := matchAttempt{start: in.Int(), deadline: in.Int(), end: in.Int(), best: run(len(runs)), threads: in.Below(len(in.Rest()))}
		a.matched = a.end >= 0
		for range a.threads {
			s.threads = append(s.threads, matchThread{state: int32(in.Below(len(s.automaton))), run: run(len(runs)), folds: in.Bytes()})
		}
		s.attempts = append(s.attempts, a)
	}
}
