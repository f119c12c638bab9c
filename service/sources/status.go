package sources

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connect"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// shownBytes bounds the text that shows a source's positions.
	shownBytes = 400
	// deadLetterProblem is how long a stream's dead letters count as a problem after the latest one. Those of a table count until the rows are repaired.
	deadLetterProblem = 24 * time.Hour
)

// status is what SHOW SOURCES reports about a job. Its methods are safe for concurrent use.
type status struct {
	mu      sync.Mutex
	splits  connect.Positions // committed
	lags    map[string]lag    // by split
	targets []targetStatus
}

type lag struct {
	records int64 // -1: unknown
	time    time.Duration
}

// notice is an error message with its time.
type notice struct {
	text string
	at   time.Time
}

type targetStatus struct {
	def      *internalv1.StreamDef
	stored   targetState
	position string
	rows     uint64 // since the task started
	refused  uint64 // likewise
	failed   bool   // by TableIntake.Fail
	failure  notice // the latest one, which remains after the table has recovered
}

func newStatus(j *Job) *status {
	s := &status{lags: map[string]lag{}}
	for _, def := range j.Targets {
		s.targets = append(s.targets, targetStatus{def: def})
	}
	return s
}

// inherit keeps the failures and counters of the previous task, so that a change to one table does not make the other tables look healthy for a moment.
func (s *status) inherit(old *status) {
	old.mu.Lock()
	defer old.mu.Unlock()
	byID := map[uint64]targetStatus{}
	for _, t := range old.targets {
		byID[t.def.Stream.Id] = t
	}
	for i, t := range s.targets {
		if was, ok := byID[t.def.Stream.Id]; ok && was.def.Connector.GetRound() == t.def.Connector.GetRound() {
			s.targets[i], s.targets[i].def = was, t.def
		}
	}
}

// load sets the status from the checkpoint at which a run starts.
func (s *status) load(at *checkpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.splits = at.copySplits()
	clear(s.lags)
	for i := range s.targets {
		t := &s.targets[i]
		t.stored, t.position = at.targets[t.def.Stream.Id], at.positions[t.def.Stream.Id]
	}
}

// committed updates the status after a commit that changed the given splits.
func (s *status) committed(at *checkpoint, splits connect.Positions, encoders []*encoder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(s.splits, splits)
	for i := range s.targets {
		t := &s.targets[i]
		id := t.def.Stream.Id
		t.failed = t.failed && (encoders[i].rows == 0 || encoders[i].failed)
		t.stored, t.position = at.targets[id], at.positions[id]
		t.rows, t.refused = t.rows+encoders[i].rows, t.refused+encoders[i].refused
	}
}

func (s *status) setLag(split string, l lag) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lags[split] = l
}

func (s *status) fail(target int, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.targets[target].failed, s.targets[target].failure = true, notice{text, time.Now()}
}

// recovered clears the failure of each target for which ok returns true.
func (s *status) recovered(ok func(target int) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.targets {
		s.targets[i].failed = s.targets[i].failed && !ok(i)
	}
}

func (s *status) hasFailed(target int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.targets[target].failed
}

// retryIsDue reports whether a table has failed, and reopening the capture would not interrupt the snapshot of another table.
func (s *status) retryIsDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	active := func(t targetStatus) bool { return !t.def.Connector.GetPaused() && t.stored.Stopped == "" }
	return slices.ContainsFunc(s.targets, func(t targetStatus) bool { return active(t) && t.failed }) &&
		!slices.ContainsFunc(s.targets, func(t targetStatus) bool { return active(t) && !t.failed && t.stored.Snapshot })
}

// report combines the state and the last error of the whole job with those of each target.
func (s *status) report(state string, last notice, retries uint64) []*internalv1.ConnectorStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	records, micros := s.totalLag()
	var out []*internalv1.ConnectorStatus
	for _, t := range s.targets {
		status := &internalv1.ConnectorStatus{
			Object: t.def.Stream.Id, State: state, Retries: retries, Rows: t.rows, Refused: t.refused, DeadLetters: t.deadLetters(),
			Position: cmp.Or(shorten(t.position, shownBytes), showPositions(s.splits)), Behind: -1, BehindUs: -1,
		}
		shown := last
		switch {
		case t.stored.Stopped != "":
			remedy := "; to take a new snapshot, run ALTER TABLE " + syntax.NameText(t.def.Stream.Name) + " RESYNC"
			status.State, shown = connect.Failed, notice{t.stored.Stopped + remedy, t.stored.StoppedAt}
		case state == connect.Away || state == connect.Failed:
		case t.failed:
			status.State, shown = connect.Failed, t.failure
		case state == connect.Running && t.stored.Snapshot:
			status.State, shown = connect.Snapshot, t.latest(last)
		case t.def.Connector.GetPaused():
			shown = t.latest(last)
		case state == connect.Running && t.position == "" && t.def.Connector.GetCapture() != "": // its changes are not captured yet
			status.State, shown = connect.Starting, t.latest(last)
		default:
			status.Behind, status.BehindUs, shown = records, micros, t.latest(last)
		}
		if t.def.Connector.GetPaused() {
			status.State = connect.Paused
		}
		if status.Error = shown.text; shown.text != "" {
			status.ErrorUs = shown.at.UnixMicro()
		}
		out = append(out, status)
	}
	return out
}

// deadLetters returns the number of dead letters that count as a problem now.
func (t *targetStatus) deadLetters() uint64 {
	if len(t.def.Stream.PrimaryKey) == 0 && time.Since(t.stored.Dead.At) > deadLetterProblem {
		return 0
	}
	return t.stored.Dead.count()
}

// latest returns the last error of a target that is running. Rows that are still missing take precedence over failures from which it has recovered.
func (t *targetStatus) latest(ofJob notice) notice {
	dead := notice{at: t.stored.Dead.At}
	if t.stored.Dead.Reason != "" {
		dead.text = fmt.Sprintf("a record was stored in dead_letters(%s): %s", syntax.Literal(t.def.Stream.Name), t.stored.Dead.Reason)
	}
	if t.deadLetters() > 0 && len(t.def.Stream.PrimaryKey) > 0 {
		return dead
	}
	return slices.MaxFunc([]notice{ofJob, t.failure, dead}, func(a, b notice) int { return a.at.Compare(b.at) })
}

// totalLag returns the sum of the splits' records and the longest time. A value of -1 is unknown.
func (s *status) totalLag() (records, micros int64) {
	if len(s.lags) == 0 {
		return -1, -1
	}
	for _, l := range s.lags {
		if l.records < 0 || records < 0 {
			records = -1
		} else {
			records += l.records
		}
		micros = max(micros, l.time.Microseconds())
	}
	return records, micros
}

// showPositions returns the position of a single split, or "split: position" for as many splits as fit.
func showPositions(positions connect.Positions) string {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(positions)), func(split string) bool { return strings.HasPrefix(split, connect.HiddenSplit) })
	if len(names) == 1 {
		return shorten(positions[names[0]], shownBytes)
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) }) // keeps numbers in order
	var out strings.Builder
	for i, split := range names {
		part := split + ": " + positions[split]
		if i > 0 {
			part = ", " + part
		}
		if out.Len()+len(part) > shownBytes {
			out.WriteString(", ...")
			break
		}
		out.WriteString(part)
	}
	return connect.ValidText(out.String())
}

// shorten returns valid text of about the given number of bytes at most.
func shorten(text string, limit int) string {
	if len(text) > limit {
		text = text[:limit] + "..."
	}
	return connect.ValidText(text)
}
