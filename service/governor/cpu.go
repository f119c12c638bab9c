package governor

import (
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
)

// minCPUPeriod is the shortest period for which the process's CPU time is divided, because the operating system counts it in steps of 10 ms.
const minCPUPeriod = 250 * time.Millisecond

// cpuTime is the time for which a consumer's work has been running, and the part of it in which that work had a processor.
type cpuTime struct{ elapsed, cpu time.Duration }

// advance returns the times at a later elapsed time, of whose increase a share was CPU time.
func (t cpuTime) advance(elapsed time.Duration, share float64) cpuTime {
	if elapsed < t.elapsed { // the counter has started over
		t = cpuTime{}
	}
	return cpuTime{elapsed, t.cpu + time.Duration(share*float64(elapsed-t.elapsed))}
}

// cpuTimes are the times of a node's consumers at one moment.
type cpuTimes struct {
	at                time.Time
	process           time.Duration            // 0 if it is unknown
	views             map[ids.StreamID]cpuTime // of the active views
	disk              map[ids.StreamID]int64   // bytes that those views occupy
	roles, statements map[uint64]cpuTime
}

// divide separates CPU time from waiting for the period since an earlier moment. Meters measure elapsed time, because Go has no clock per goroutine.
// If they have measured more than the process has used, its CPU time is divided in proportion to their measurements, and the rest is waiting.
// dormant has the last counters of the views that earlier lacks.
func (t cpuTimes) divide(earlier cpuTimes, dormant map[ids.StreamID]viewCounters) {
	var elapsed time.Duration
	for id, role := range t.roles { // they include their views and statements
		elapsed += max(0, role.elapsed-earlier.roles[id].elapsed)
	}
	share := 1.0
	if t.process > 0 && elapsed > 0 {
		share = min(1, float64(max(0, t.process-earlier.process))/float64(elapsed))
	}
	for id, v := range t.views {
		was, _ := earlier.view(id, dormant)
		t.views[id] = was.advance(v.elapsed, share)
	}
	advanceAll(t.roles, earlier.roles, share)
	advanceAll(t.statements, earlier.statements, share)
}

// viewCounters is what a view has used at one moment.
type viewCounters struct {
	cpuTime
	diskBytes int64
}

// view returns the counters that a view had at the moment of t, and whether it had any.
func (t cpuTimes) view(id ids.StreamID, dormant map[ids.StreamID]viewCounters) (viewCounters, bool) {
	if times, active := t.views[id]; active {
		return viewCounters{times, t.disk[id]}, true
	}
	counters, known := dormant[id]
	return counters, known
}

func advanceAll(times, earlier map[uint64]cpuTime, share float64) {
	for id, t := range times {
		times[id] = earlier[id].advance(t.elapsed, share)
	}
}

// cpuHistory has the times at the end of the last period.
type cpuHistory struct {
	mu      sync.Mutex
	last    cpuTimes                      // immutable
	dormant map[ids.StreamID]viewCounters // as they were when each view last left cpuTimes.views
}

// view is cpuTimes.view for a recent moment.
func (h *cpuHistory) view(t cpuTimes, id ids.StreamID) (viewCounters, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return t.view(id, h.dormant)
}

// forgetDropped deletes the counters of dropped views once they are the majority.
func (h *cpuHistory) forgetDropped(c *catalogcache.Snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.dormant) > 2*len(c.Views) {
		maps.DeleteFunc(h.dormant, func(id ids.StreamID, _ viewCounters) bool { return c.Views[id] == nil })
	}
}

// cpuTimes ends a period unless it is too short, and returns the times at the end of the last one.
func (s *Service) cpuTimes() cpuTimes {
	s.cpu.mu.Lock()
	defer s.cpu.mu.Unlock()
	if time.Since(s.cpu.last.at) < minCPUPeriod {
		return s.cpu.last
	}
	t := cpuTimes{at: time.Now(), process: s.ProcessCPU(), views: map[ids.StreamID]cpuTime{}, roles: map[uint64]cpuTime{}, statements: map[uint64]cpuTime{},
		disk: map[ids.StreamID]int64{}}
	for role, elapsed := range s.Resources.CPUByRole() {
		t.roles[role] = cpuTime{elapsed: elapsed}
	}
	for _, u := range s.Views.ActiveUsages() {
		t.views[u.View], t.disk[u.View] = cpuTime{elapsed: u.CPU}, u.DiskBytes
	}
	for id, times := range s.cpu.last.views {
		if _, active := t.views[id]; !active {
			s.cpu.dormant[id] = viewCounters{times, s.cpu.last.disk[id]}
		}
	}
	for _, c := range s.Resources.Notable() {
		if c.Kind() == resource.Statement && c.ID() != 0 {
			t.statements[c.ID()] = cpuTime{elapsed: t.statements[c.ID()].elapsed + c.Usage().CPU}
		}
	}
	t.divide(s.cpu.last, s.cpu.dormant)
	s.cpu.last = t
	return t
}
