package graph

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/progress"
)

// A stage puts out nothing while its logs get nothing, and every node hears when they last did. So who has all of its output up to then has all of
// it as far as ticks are closed, without a word from the stage: views without new records cost nothing for each tick, however many stages they have.

// causes is all that can make a stage, or one before it, put out rows. It is immutable.
type causes struct {
	logs    []ids.StreamID
	parts   []ids.PartitionID // in which the logs can have records
	created ids.Tick          // of the youngest of their views or patches, or of the partitions and rules by which they use event times
	idle    ids.Tick          // so long after the last record a watermark may still rise, as partitions become idle
	timed   bool              // the time alone changes rows
}

// causesOf returns those of a stage whose inputs and marks are known.
func causesOf(t *Target) causes {
	c := causes{created: max(t.View.Created, t.View.Patched), timed: slices.ContainsFunc(t.Ops, func(op plan.Op) bool { return op.Timed() })}
	for _, in := range t.Inputs {
		if l := in.Source.Log; l != nil {
			c.logs = append(c.logs, l.StoredIn())
			for _, p := range in.partitions() {
				if l.Has(p) {
					c.parts = append(c.parts, p)
				}
			}
			continue
		}
		up := &in.Source.From.causes
		c.logs, c.parts = append(c.logs, up.logs...), append(c.parts, up.parts...)
		c.created, c.idle, c.timed = max(c.created, up.created), max(c.idle, up.idle), c.timed || up.timed
	}
	for _, m := range t.marks {
		c.idle = max(c.idle, ids.Tick(m.stream.Stream.IdleUs))
		for _, r := range m.stream.Stream.EarlierTimeRules {
			c.idle, c.created = max(c.idle, ids.Tick(r.IdleUs)), max(c.created, ids.Tick(r.LastTick+1))
		}
		c.created = max(c.created, m.stream.layout.WidenedAfter()) // a new partition's idle time begins then
	}
	c.timed = c.timed || t.MarksRiseByTime()
	slices.Sort(c.logs)
	slices.Sort(c.parts)
	c.logs, c.parts = slices.Compact(c.logs), slices.Clone(slices.Compact(c.parts))
	return c
}

// Silence is a range of ticks in which a stage is known to have no output in any partition.
type Silence struct {
	Last           ids.Tick // the last tick in which the stage's logs had records
	After, Through ids.Tick // there is no output in (After, Through], which may be empty
}

// Silence derives the silence of the stage that the source reads from the closed ticks.
func (s *Source) Silence(b *closedticks.Tracker) Silence {
	c := &s.From.causes
	closed := b.LowestOf(c.parts) // first, so that the last data covers it
	last := b.LastData(c.logs)
	last = max(last, c.created, s.View.Created)
	if c.timed {
		return Silence{last, progress.MaxTick, closed}
	}
	return Silence{last, last + c.idle, closed}
}

// Timed reports whether the passing of time alone can change the stage's output.
func (t *Target) Timed() bool { return t.causes.timed }

// Logs returns the logs whose records can change the stage's output, also through earlier stages. The caller must not modify the result.
func (t *Target) Logs() []ids.StreamID { return t.causes.logs }
