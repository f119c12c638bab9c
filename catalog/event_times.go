package catalog

import (
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// A record is late by the event times of its own partition. A partition that is added to a stream therefore inherits an event time from the earlier
// partitions. That time depends on the logs up to the tick of the widening, so the leader records it afterwards.

// UnrecordedWidening returns the tick of a stream's oldest widening whose partitions have not inherited their event times yet, or 0.
func UnrecordedWidening(s *streamv1.Stream) ids.Tick {
	if s.WatermarkColumn == "" || s.Topic.GetLaneOf() != 0 {
		return 0
	}
	for _, e := range s.Topic.GetExtents() {
		if e.AfterTick > s.EventTimesTick {
			return ids.Tick(e.AfterTick)
		}
	}
	return 0
}

// recordEventTimes lets the partitions of one widening inherit their event times. The first record stays in force, because readers may have used it.
func recordEventTimes(w *workingState, c *internalv1.RecordEventTimes) error {
	at := streamIndex(w.st, c.Stream)
	if at < 0 || c.AfterTick == 0 || UnrecordedWidening(w.st.Streams[at].Stream) != ids.Tick(c.AfterTick) {
		return nil
	}
	def := editStream(w.st.Streams[at])
	s, layout := def.Stream, ring.TopicOf(def.Stream.Topic)
	before, after := uint32(layout.WidthAt(ids.Tick(c.AfterTick))), uint32(layout.WidthAt(ids.Tick(c.AfterTick+1)))
	reached := map[uint32]int64{}
	lowest, some := int64(0), false
	for p := range before {
		t, ok := c.Highest[p]
		if inherited, has := s.InheritedEventTimes[p]; has && (!ok || inherited > t) {
			t, ok = inherited, true
		}
		if !ok {
			continue
		}
		if reached[p] = t; !some || t < lowest {
			lowest, some = t, true
		}
	}
	if s.InheritedEventTimes == nil {
		s.InheritedEventTimes = map[uint32]int64{}
	}
	for p := before; p < after; p++ {
		// With a multiple of the width, all keys of a new partition come from one earlier partition. Otherwise they may come from any.
		t, ok := lowest, some
		if after%before == 0 {
			t, ok = reached[p%before]
		}
		if ok {
			s.InheritedEventTimes[p] = t
		}
	}
	s.EventTimesTick = c.AfterTick
	setStream(w, at, def)
	return nil
}
