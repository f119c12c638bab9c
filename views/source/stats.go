package source

import (
	"fmt"

	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/progress"
)

// String describes the source's scans and readers, for debugging.
func (s *Source) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := fmt.Sprintf("epoch %d idle %v pause %v stopped %v\n", s.epoch, s.Idle(), s.pause, s.stopped)
	for _, sc := range s.scans {
		out += fmt.Sprintf("  scan readTo %d readers %d tail %v started %v\n", sc.readTo, len(sc.readers), sc.atTail, sc.started)
	}
	for _, r := range s.readers {
		out += fmt.Sprintf("  reader %v pos %+v outstanding %d window %d scan %v\n", r.targets, r.pos, r.outstanding.Load(), r.window, r.scan != nil)
	}
	return out
}

// AddStats adds the source's counters to the statistics of its stage, and to part if that is not nil.
func (s *Source) AddStats(stage *internalv1.StageStats, part *internalv1.StagePartition) {
	done := s.closed()
	s.mu.Lock()
	defer s.mu.Unlock()
	stage.RowsIn += s.rowsIn
	for i, n := range s.opRows {
		stage.OpRows[i] += n
		if i == len(s.opRows)-1 {
			stage.RowsOut += n
		}
	}
	if s.plan.Ops == nil {
		stage.RowsOut += s.rowsIn
		stage.OpRows[0] += s.rowsIn
	}
	if stage.OpNs != nil {
		reading := s.cpuTime
		for i, spent := range s.opTimes {
			stage.OpNs[i], reading = stage.OpNs[i]+spent, reading-min(reading, spent)
		}
		stage.OpNs[s.plan.Leaf] += reading
	}
	low := progress.MaxTick
	for _, r := range s.readers {
		low = min(low, r.pos.Through)
	}
	if low == progress.MaxTick {
		low = done // nobody reads it here now
	}
	if uint64(low) < stage.Tick {
		stage.Tick, stage.Slowest = uint64(low), uint32(s.p)
	}
	if part != nil {
		part.Tick, part.RowsIn = uint64(low), s.rowsIn
	}
	if s.up == nil && s.plan.Log.ID != 0 {
		_, end, err := s.host.deps.Logs.End(s.p, s.plan.Log.StoredIn())
		at := end
		for _, r := range s.readers {
			if r.pos.Through < done {
				at = min(at, r.pos.Offset)
			}
		}
		if err == nil && at < end {
			stage.Backlog += uint64(end - at)
		}
	}
}
