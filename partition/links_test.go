package partition

import (
	"context"
	"math"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
)

// fakeLinks stands for the components above a test's host. A test replaces the functions that it cares about.
type fakeLinks struct {
	lowWater      func(ids.PartitionID, ids.StreamID) (ids.Offset, ids.StreamID)
	liveLowWater  func(ids.PartitionID, ids.StreamID) ids.Offset
	viewed, vital func(ids.StreamID) bool
	received      func(ids.StreamID, int64)
	closed        func(ticks.Closing)
	checkCaller   func(context.Context) error
}

func newFakeLinks(closed func(ticks.Closing)) *Links {
	l := &fakeLinks{closed: closed, received: func(ids.StreamID, int64) {}}
	l.lowWater = func(ids.PartitionID, ids.StreamID) (ids.Offset, ids.StreamID) { return math.MaxUint64, 1 }
	l.liveLowWater = l.QueuedFrom
	return &Links{Holds: l, Appends: l, Observer: l}
}

func linksOf(cfg *Config) *fakeLinks { return cfg.Links.Holds.(*fakeLinks) }

func (l *fakeLinks) LowWater(p ids.PartitionID, s ids.StreamID) (ids.Offset, ids.StreamID) {
	return l.lowWater(p, s)
}

func (l *fakeLinks) LiveLowWater(p ids.PartitionID, s ids.StreamID) ids.Offset {
	return l.liveLowWater(p, s)
}

func (l *fakeLinks) QueuedFrom(ids.PartitionID, ids.StreamID) ids.Offset { return math.MaxUint64 }

func (l *fakeLinks) Viewed(s ids.StreamID) bool            { return l.viewed != nil && l.viewed(s) }
func (l *fakeLinks) Vital(s ids.StreamID) bool             { return l.vital != nil && l.vital(s) }
func (l *fakeLinks) Received(s ids.StreamID, bytes int64)  { l.received(s, bytes) }
func (l *fakeLinks) MuchAppended()                         {}
func (l *fakeLinks) Closed(c ticks.Closing)                { l.closed(c) }
func (l *fakeLinks) CheckCaller(ctx context.Context) error { return l.checkCaller(ctx) }
