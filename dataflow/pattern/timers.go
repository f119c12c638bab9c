package pattern

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/timeindex"
)

// A partial match expires at the watermark only if that lets a match appear. Otherwise it stays until the horizon passes it,
// because an idle partition may still continue it. Without plan.Match's PerKey, the watermark serves as the horizon.

// matchTimer says when a matcher examines a key again. A key has at most one.
type matchTimer struct {
	space int64 // matchTimers or matchCleanups
	at    int64
}

var noMatchTimer = matchTimer{matchTimers, noDeadline}

// nextTimer returns the timer that the current key needs.
func (m *matcher) nextTimer() matchTimer {
	attempts := m.search.attempts
	if len(attempts) == 0 {
		if m.closed > m.floor {
			return matchTimer{matchCleanups, m.closed}
		}
		return noMatchTimer
	}
	at := attempts[0].deadline
	if m.floor < at && at <= m.limit && !slices.ContainsFunc(attempts, func(a matchAttempt) bool { return a.matched }) {
		return matchTimer{matchCleanups, at}
	}
	return matchTimer{matchTimers, at}
}

// setTimer replaces the current key's timer. Deadlines only rise, so one of the same space is kept, and is renewed when it fires.
func (m *matcher) setTimer(next matchTimer) error {
	old := m.timer
	if old.space == next.space && (old == noMatchTimer) == (next == noMatchTimer) {
		return nil
	}
	if m.timer = next; old != noMatchTimer {
		if err := m.state.Delete(m.timerKey(old)); err != nil {
			return err
		}
	}
	if next == noMatchTimer {
		return nil
	}
	m.queueOf(next).Note(next.at)
	return m.state.Set(m.timerKey(next), nil)
}

func (m *matcher) queueOf(t matchTimer) *timeindex.Queue {
	if t.space == matchCleanups {
		return &m.cleanups
	}
	return &m.timers
}

func (m *matcher) timerKey(t matchTimer) []byte {
	m.buf = append(m.queueOf(t).AppendKey(m.buf[:0], t.at), m.key[2:]...)
	return m.buf
}

// fireTimers ends the partial matches that can take no more rows.
func (m *matcher) fireTimers() error {
	// Cleanups wait for a tick with other work. Whether the operator is called in any other tick can differ between replicas.
	if err := m.fire(&m.timers, m.limit); err != nil || !m.advanced {
		return err
	}
	return m.fire(&m.cleanups, m.floor)
}

func (m *matcher) fire(queue *timeindex.Queue, through int64) error {
	for !m.unfinished && queue.HasDue() && queue.Due() <= through {
		var keys [][]byte
		err := queue.Pop(through, func(key, _ []byte) (bool, error) {
			keys = append(keys, bytes.Clone(key[min(timeindex.KeyBytes, len(key)):]))
			return len(keys) < batch.ChunkRows, nil
		})
		if err != nil {
			return err
		}
		for _, key := range keys {
			if err := m.expireKey(key); err != nil {
				return err
			}
		}
	}
	return nil
}

// expireKey handles a key whose timer has fired.
func (m *matcher) expireKey(key []byte) error {
	if err := m.load(key); err != nil {
		return err
	}
	m.timer = noMatchTimer
	until, due := m.floor, m.floor
	for _, a := range m.search.attempts {
		if a.threads > 0 && a.deadline <= m.limit {
			due = max(due, a.deadline)
		}
		if a.matched { // it waits for itself and for all earlier attempts
			until = due
		}
	}
	m.advanceTo(until)
	m.search.expire(until)
	if err := m.search.resolve(); err != nil {
		return err
	}
	return m.save()
}
