package views

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/views/closedticks"
)

// A stage puts out nothing while its logs get nothing, and every node hears when they last did. So who has all of its output up to then has all of
// it as far as ticks are closed, without a word from the stage: views without new records cost nothing for each tick, however many stages they have.

// causes is all that can make a stage, or one before it, put out rows. It is immutable.
type causes struct {
	logs    []ids.StreamID
	created ids.Tick // of the youngest of their views, or of the partitions whose event times they use
	idle    ids.Tick // so long after the last record a watermark may still rise, as partitions become idle
	timed   bool     // the time alone changes rows
}

// causesOf returns those of a stage whose inputs and marks are known.
func causesOf(t *targetPlan) causes {
	c := causes{created: t.view.created, timed: slices.ContainsFunc(t.ops, func(op plan.Op) bool { return op.Timed() })}
	for _, in := range t.inputs {
		if l := in.source.log; l != nil {
			c.logs = append(c.logs, l.log())
			continue
		}
		up := &in.source.from.causes
		c.logs = append(c.logs, up.logs...)
		c.created, c.idle, c.timed = max(c.created, up.created), max(c.idle, up.idle), c.timed || up.timed
	}
	for _, m := range t.marks {
		c.idle = max(c.idle, ids.Tick(m.stream.stream.IdleUs))
		c.created = max(c.created, m.stream.layout.WidenedAfter()) // a new partition's idle time begins then
	}
	c.timed = c.timed || t.marksRiseByTime()
	slices.Sort(c.logs)
	c.logs = slices.Compact(c.logs)
	return c
}

// silence is what the board tells of the output that a source reads, in all partitions.
type silence struct {
	last           ids.Tick // of the logs' records
	after, through ids.Tick // there are no rows above after and up to through, which may be less
}

func (s *sourcePlan) silence(b *closedticks.Tracker) silence {
	c := &s.from.causes
	last, closed := b.LastData(c.logs)
	last = max(last, c.created, s.view.created)
	if c.timed {
		return silence{last, maxTick, closed}
	}
	return silence{last, last + c.idle, closed}
}
